"""mypy checks this file, to show which types an application sees. It is never run."""

from typing import assert_type

import rdb_client as rdb
from rdb_client import aio


def blocking(shop: rdb.Collection, job: rdb.Job) -> None:
    def read(tx: rdb.Transaction, key: str) -> rdb.Row | None:
        return tx.get(key)

    assert_type(shop.transact(read, "a"), rdb.Row | None)
    assert_type(job.complete(lambda tx: tx.get("a")), rdb.Row | None)
    shop.transact(read, 1)  # type: ignore[arg-type]
    with shop.lock("a") as lock, shop.watch() as watch:
        assert_type(lock.token, int)
        assert_type(next(watch), rdb.Batch)


async def with_asyncio(shop: aio.Collection) -> None:
    async def read(tx: aio.Transaction, key: str) -> aio.Row | None:
        return await tx.get(key)

    assert_type(await shop.transact(read, "a"), aio.Row | None)
    async with shop.queue("a").take() as job:
        assert_type(await job.complete(lambda tx: tx.increment("a")), None)
