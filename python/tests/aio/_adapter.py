"""What the tests need for the asyncio API. Those of the blocking API are generated from them."""

import asyncio
from asyncio import sleep

from rdb_client import aio as rdb

__all__ = ["rdb", "run", "sleep", "together"]

run = asyncio.run


async def together(*functions):
    return await asyncio.gather(*(function() for function in functions))
