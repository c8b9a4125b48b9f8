"""What the generated tests need for the blocking API."""

from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from time import sleep

import rdb_client as rdb

__all__ = ["elsewhere", "rdb", "run", "sleep", "together"]


def run(result):
    return result


def together(*functions):
    with ThreadPoolExecutor(len(functions)) as threads:
        return list(threads.map(lambda function: function(), functions))


def elsewhere(function):
    return Context().run(function)
