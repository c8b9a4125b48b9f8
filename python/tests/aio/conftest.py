"""Clients and collections."""

import pytest

from cluster import PATIENCE_SECONDS

from ._adapter import rdb


@pytest.fixture(params=["nodes", "proxy"])
async def db(request, cluster, proxy_url, ca):
    endpoints = proxy_url if request.param == "proxy" else map(cluster.url, range(3))
    async with rdb.connect(endpoints, ca=ca, timeout=PATIENCE_SECONDS) as db:
        yield db


@pytest.fixture
def shop(db, name):
    return db.collection(name)


@pytest.fixture(params=["ordered", "hashed"])
async def either(request, db, name):
    return await db.create_collection(name, layout=request.param)


@pytest.fixture
async def relayed(relay, ca, name):
    async with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        yield db.collection(name)
