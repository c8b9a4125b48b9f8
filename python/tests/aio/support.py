"""Assertions and waits."""

import contextlib
import time

import pytest

from cluster import PATIENCE_SECONDS

from ._adapter import sleep

# A TTL that outlasts any test.
LONG = 600


@contextlib.contextmanager
def fails(kind, code, text=None):
    with pytest.raises(kind, match=text) as raised:
        yield
    assert raised.value.code == code


async def until(condition):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        await sleep(0.02)


async def contents(reader, *arguments, **options):
    return {row.key: row.value async for row in reader.scan(*arguments, **options)}


def leases(cluster, name):
    return cluster.json("GET", f"/v1/leases/{name}")["leases"]


def compact(cluster, name):
    cluster.put(name, "~", "")
    revision = int(cluster.put(name, "~", ""))
    cluster.json("POST", f"/v1/collections/{name}/compact", {"revision": revision})
