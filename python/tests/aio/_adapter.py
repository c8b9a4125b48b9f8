"""What the tests need for the asyncio API. Those of the blocking API are generated from them."""

import asyncio
from asyncio import sleep
from contextvars import Context

from rdb_client import aio as rdb

__all__ = ["elsewhere", "rdb", "run", "sleep", "together"]

run = asyncio.run


async def together(*functions):
    return await asyncio.gather(*(function() for function in functions))


async def elsewhere(function):
    """Calls the function as another task would, outside of any transaction function."""
    return await asyncio.create_task(function(), context=Context())
