"""Watches."""

import json

import pytest

from ..relay import after, problem, reject, stream
from ._adapter import rdb, together
from .support import compact, fails


def summary(batch):
    return batch.reset, [(event.key, event.row and event.row.value) for event in batch.events]


async def test_a_watch_has_the_rows_and_then_their_changes(either):
    large = b"\xff\n" * 300_000
    await either.put("cfg/a", "1")
    async with either.watch("cfg/") as watch:
        await either.put("other", "")
        await either.put("cfg/b", large)
        assert summary(await anext(watch)) == (True, [("cfg/a", b"1")])
        batch = await anext(watch)
        assert summary(batch) == (False, [("cfg/b", large)])
        assert await watch.poll(0.05) is None

    await either.delete("cfg/a")
    async with either.watch("cfg/", cursor=batch.cursor) as watch:
        while not (batch := await watch.poll(0)):
            pass
        assert (batch.reset, batch.events) == (False, [rdb.Event("delete", "cfg/a", None)])


async def test_a_watch_follows_a_collection_through_its_creation_and_drop(db, shop):
    async with shop.watch() as watch:
        for layout in ["ordered", "hashed", "ordered"]:
            assert summary(await anext(watch)) == (True, [])
            await db.create_collection(shop.name, layout)
            await shop.put("a", layout)
            assert summary(await anext(watch)) == (True, [("a", layout.encode())])
            await db.drop_collection(shop.name)


async def test_lost_history_resets_a_watch_unless_it_was_given_a_cursor(shop, cluster):
    version = await shop.put("a", "1")
    async with shop.watch("a") as watch:
        await anext(watch)
        await shop.put("a", "2")
        compact(cluster, shop.name)
        assert summary(await anext(watch)) == (True, [("a", b"2")])

    for cursor, code in [(version, "compacted"), (version + 99, "future_revision")]:
        with fails(rdb.Compacted, code):
            async with shop.watch(cursor=cursor) as watch:
                await anext(watch)


async def test_the_cursor_of_a_quiet_watch_outlasts_a_compaction(shop, cluster):
    await shop.put("a", "1")
    async with shop.watch("a") as watch:
        assert watch.cursor is None
        assert (await anext(watch)).cursor == watch.cursor

        revision = await shop.put("other", "")
        while int(watch.cursor) < revision:
            assert await watch.poll(0.1) is None
    cluster.json("POST", f"/v1/collections/{shop.name}/compact", {"revision": revision})

    await shop.put("a", "2")
    async with shop.watch("a", cursor=watch.cursor) as watch:
        assert summary(await anext(watch)) == (False, [("a", b"2")])


async def test_a_watch_resumes_after_errors_and_silence(relayed, relay, suspend):
    version = await relayed.put("a", "1")
    await relayed.put("a", "2")
    stopping = json.dumps({"error": problem(503, "stopping")})
    outage = after(lambda: suspend(3600), reject(503, "no_leader"))
    relay.plan("/watch/", stream(f"{stopping}\n"), outage, stream('{"cursor": "9'))

    async with relayed.watch(cursor=version) as watch:
        while len(relay.seen("/watch/")) < 3:
            assert await watch.poll(0.1) is None
        suspend(15)
        assert summary(await anext(watch)) == (False, [("a", b"2")])


async def test_a_hashed_watch_skips_changes_that_its_list_has(relayed, relay, cluster):
    cluster.create(relayed.name, "hashed")
    relay.plan("limit=1000", after(lambda: [cluster.put(relayed.name, "a", n) for n in "12"]))

    async with relayed.watch() as watch:
        await relayed.put("a", "3")
        assert summary(await anext(watch)) == (True, [("a", b"2")])
        assert summary(await anext(watch)) == (False, [("a", b"3")])


async def test_closing_a_client_ends_its_watches(db, shop):
    async with shop.watch(cursor=await shop.put("a", "")) as watch:
        assert await together(lambda: anext(watch, "ended"), db.close) == ["ended", None]
    with pytest.raises(rdb.Rejected, match="closed"):
        await shop.get("a")
