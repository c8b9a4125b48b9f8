"""Mirrors."""

import math
import multiprocessing
import os

import pytest

from cluster import PATIENCE_SECONDS

from ..relay import reject
from ._adapter import rdb, run
from .support import LONG, fails, until


async def test_a_mirror_follows_its_prefix(db, either):
    await either.put("cfg/a", "1")
    config = await either.mirror("cfg/")
    before = config.snapshot()
    assert config == {"cfg/a": b"1"}

    await either.put("other", "")
    await either.put("cfg/b", "2")
    await either.delete("cfg/a")
    await until(lambda: config == {"cfg/b": b"2"})
    assert (config["cfg/b"], config.get("cfg/a"), len(config)) == (b"2", None, 1)
    assert before == {"cfg/a": b"1"}

    await db.drop_collection(either.name)
    await until(lambda: not config)


async def test_a_mirror_that_cannot_load_raises(closed_port, ca):
    async with rdb.connect(closed_port, ca=ca, timeout=0.3) as db:
        with pytest.raises(rdb.Unavailable):
            await db.collection("c").mirror()


async def test_a_mirror_reports_its_age_and_outlasts_rejections(relayed, relay, suspend, caplog):
    await relayed.put("a", "1")
    relay.always("/watch/", reject(403, "forbidden"))
    config = await relayed.mirror(max_age=math.inf)
    bounded = await relayed.mirror(max_age=LONG)
    await until(lambda: "forbidden" in caplog.text)
    relay.always("/kv/", reject(403, "forbidden"))

    suspend(LONG + 1)
    with fails(rdb.Unavailable, "stale"):
        bounded.get("a")
    assert config.age >= LONG and config["a"] == b"1"

    relay.faults.clear()
    await relayed.put("a", "2")
    await until(lambda: config["a"] == b"2" and bounded.age < LONG and bounded["a"] == b"2")


async def test_a_mirror_raises_while_its_credentials_stay_rejected(relayed, relay, suspend, caplog):
    await relayed.put("a", "1")
    relay.always("/watch/", reject(401, "unknown_token"))
    config = await relayed.mirror()
    relay.always("/kv/", reject(403, "forbidden"))
    await until(lambda: "forbidden" in caplog.text)
    assert config["a"] == b"1"

    suspend(LONG)
    with pytest.raises(rdb.AuthError, match="cannot be updated"):
        config.get("a")

    relay.faults.clear()
    await until(lambda: config.age < LONG)
    assert config["a"] == b"1"


async def test_a_new_mirror_has_no_handshake_left_for_a_fork_to_interrupt(relayed, relay):
    await relayed.put("a", "1")
    await relayed.mirror()
    assert relay.seen("/watch/")


async def test_a_quiet_mirror_stays_young(relayed, relay, suspend):
    await relayed.put("a", "1")
    config = await relayed.mirror()
    suspend(LONG)
    await until(lambda: config.age < LONG)


async def test_a_mirror_cannot_be_read_after_it_or_its_client_is_closed(db, shop):
    first, second = [await shop.mirror() for _ in range(2)]
    first.close()
    with fails(rdb.Rejected, "closed"):
        first.get("a")

    assert second == {}
    await db.close()
    with fails(rdb.Rejected, "closed"):
        second.get("a")


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
async def test_a_mirror_continues_in_a_forked_child(db, shop):
    async def child():
        await shop.put("a", "2")
        # Only the blocking API can wait for the current rows in its first read.
        assert config["a"] == b"2" or rdb.__name__.endswith("aio")
        await shop.put("a", "3")
        await until(lambda: config["a"] == b"3")
        await db.close()

    await shop.put("a", "1")
    config = await shop.mirror()
    process = multiprocessing.get_context("fork").Process(target=lambda: run(child()))
    process.start()
    process.join(2 * PATIENCE_SECONDS)
    process.kill()

    assert process.exitcode == 0
    await until(lambda: config["a"] == b"3")


async def test_a_mirror_has_one_watch_in_a_child_that_inherits_its_thread(db, shop, monkeypatch):
    await shop.put("a", "1")
    config = await shop.mirror()

    # Under gevent, a fork changes the pid, but ends no thread.
    with monkeypatch.context() as child:
        child.setattr(os, "getpid", lambda: 0)
        for value in [b"2", b"3", b"4"]:
            await shop.put("a", value)
            await until(lambda value=value: config["a"] == value)

        await until(lambda: len(db._session.resources.streams) == 1)
        await db.close()
