"""A client that a forked child has inherited."""

import multiprocessing
import random

import pytest

from ._adapter import rdb, run
from .support import LONG, leases


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
async def test_a_child_shares_no_connection_key_or_lease(db, shop, cluster):
    async def child():
        assert lease.lost
        with pytest.raises(rdb.LeaseLost):
            await shop.put("a", "", lease=lease)
        random.seed(0)
        await shop.increment("n")
        assert (await anext(watch)).events[0].row.value == b"1"
        await block.__aexit__(None, None, None)
        await db.close()

    block = shop.lease(ttl=LONG)
    async with block as lease, shop.watch(cursor=await shop.put("n", "0")) as watch:
        for _ in range(2):
            process = multiprocessing.get_context("fork").Process(target=lambda: run(child()))
            process.start()
            process.join()
            assert process.exitcode == 0

        assert await shop.increment("n") == 3
        assert (await anext(watch)).events[0].row.value == b"1"
        assert not lease.lost
        assert len(leases(cluster, shop.name)) == 1
