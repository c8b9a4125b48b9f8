"""Reads and writes of single rows, and scans."""

import sys

import pytest

from ..relay import forward, reject
from ._adapter import rdb, together
from .support import LONG, contents, fails


async def test_a_missing_collection_is_empty_and_becomes_ordered(shop, cluster):
    assert await shop.get("a") is None
    assert await shop.get_many(["a", "b"]) == [None, None]
    assert await contents(shop) == {}
    assert await shop.count() == 0
    assert await shop.tail("a", 3) == []

    version = await shop.put("a", "1")

    assert await shop.get("a") == rdb.Row("a", b"1", version, created=version)
    assert cluster.json("GET", f"/v1/collections/{shop.name}")["layout"] == "ordered"


async def test_any_bytes_return_unchanged(either):
    rows = {"..": b"", "a b+c%2F?#&/": b'"\\\n\0', "grüße": b"\xff", "\udcff\0": "ü".encode()}
    rows["\udcff" * 1536] = bytes(range(256)) * 4096
    for key, value in rows.items():
        await either.put(key, value)
        assert (await either.get(key)).value == value

    assert await contents(either) == rows
    assert [row.value for row in await either.get_many(rows)] == list(rows.values())
    assert await either.count(b"\xff") == 2


@pytest.mark.parametrize("odd", ["..", "a/b c?ü%2F"])
async def test_any_text_names_a_collection_and_a_lock(db, odd):
    async with db.collection(odd).lock(odd, ttl=LONG) as lock:
        assert (await db.collection(odd).get(lock.key)).key == f"{odd}/{lock.lease.id}"


async def test_conditions_decide_a_write(either):
    with fails(rdb.ConditionFailed, "mismatch"):
        await either.delete("a", if_version=1)
    assert await either.delete("a", if_version=0) is False
    first = await either.put("a", "1", if_absent=True)
    second = await either.put("a", "2", if_version=first)

    for condition in [{"if_absent": True}, {"if_version": 0}, {"if_version": first}]:
        with fails(rdb.ConditionFailed, "mismatch", "the row 'a'"):
            await either.put("a", "3", **condition)
    with fails(rdb.ConditionFailed, "mismatch"):
        await either.delete("a", if_version=first)
    assert await either.delete("a", if_version=second) is True
    assert await either.delete("a") is False


async def test_concurrent_callers_share_a_collection(either):
    sums = await together(*[lambda: either.increment("n", ttl=LONG)] * 120)

    assert sorted(sums) == list(range(1, 121))
    assert 0 < (await either.get("n")).ttl <= LONG
    assert await either.increment("n", -120) == 0


async def test_an_idempotency_key_repeats_the_first_result(either, name):
    assert [await either.increment("n", idempotency_key=name) for _ in range(2)] == [1, 1]
    with fails(rdb.Rejected, "idempotency_key_reused"):
        await either.increment("n", 2, idempotency_key=name)


async def test_a_scan_meets_all_its_bounds_across_pages(either, cluster):
    keys = [f"k/{number:04}" for number in range(1200)]
    cluster.load(either.name, [(key, "") for key in ["a", *keys, "z"]])

    assert list(await contents(either, "k/")) == keys
    assert list(await contents(either, "k/", start=keys[5], limit=1001)) == keys[5:1006]
    assert list(await contents(either, end=keys[1])) == ["a", keys[0]]
    assert await contents(either, end="") == await contents(either, limit=0) == {}
    assert await either.count("k/", start="a", end=keys[7]) == 7


async def test_an_update_keeps_what_it_omits(shop):
    await shop.put("a", "1", ttl=LONG)
    await shop.update("a", "")
    assert (await shop.get("a")).ttl <= LONG
    await shop.update("a", ttl=3 * LONG)

    row = await shop.get("a")
    assert row.value == b"" and row.ttl > LONG
    with fails(rdb.Rejected, "no_such_key"):
        await shop.update("b", "1")


async def test_a_feed_has_consecutive_keys(shop):
    assert await shop.push("feed", "a") == "feed/00000000000000000001"
    last = await shop.push("feed", *["b"] * 999, b"\xff")
    await shop.put(f"{last}/note", "")

    assert [row.value for row in await shop.tail("feed", 2)] == [b"\xff", b"b"]
    rows = await shop.tail("feed", 2000)
    assert len(rows) == 1001
    assert await shop.get_many(row.key for row in rows) == rows


async def test_a_hashed_collection_names_what_it_lacks(db, name):
    hashed = await db.create_collection(name, layout="hashed")
    await hashed.put("a", "1")
    for call in [hashed.update, hashed.push]:
        with fails(rdb.Rejected, "needs_ordered"):
            await call("a", "2")


async def test_a_wrong_argument_is_named_before_anything_is_sent(relayed, relay):
    for call, kind, text in [
        (lambda: relayed.put("a", 1), TypeError, "value must be str or bytes, not int"),
        (lambda: relayed.get(""), ValueError, "key must not be empty"),
        (lambda: relayed.get_many("ab"), TypeError, "list of keys"),
        (lambda: relayed.put("a", "", ttl=0), ValueError, "ttl must be a positive"),
        (lambda: relayed.put("a", "", ttl="1"), TypeError, "ttl must be a number"),
        (lambda: relayed.put("a", "", ttl=1, lease="1"), ValueError, "either ttl or lease"),
        (lambda: relayed.put("a", "", lease=relayed.lease()), TypeError, "with block"),
        (lambda: relayed.put("a", "", idempotency_key="\n"), ValueError, "idempotency_key"),
        (lambda: relayed.increment("a", 0.5), TypeError, "by must be an int"),
        (lambda: relayed.update("a"), ValueError, "needs a value"),
        (lambda: relayed.transact(lambda tx: tx.ensure("a", "<", "9")), TypeError, "an int"),
        (lambda: relayed.transact(lambda tx: tx.ensure("a", "=>", 9)), ValueError, "op must"),
        (lambda: relayed.transact(lambda tx: tx.scan()), TypeError, "generator"),
        (lambda: relayed.lease(ttl=1).__aenter__(), ValueError, "at least 2 seconds"),
        (lambda: relayed.lock("a", wait=-1).__aenter__(), ValueError, "wait must"),
        (lambda: anext(relayed.watch()), RuntimeError, "with block"),
    ]:
        with pytest.raises(kind, match=text):
            await call()
    assert relay.requests == []


async def test_a_prefix_is_deleted_in_steps(either, monkeypatch):
    monkeypatch.setattr(sys.modules[type(either).__module__]._deletion, "STEP_ROWS", 2)
    for key in ["a", "b/", "b/1", "b/2", b"b/\xff", "b/4", "b0"]:
        await either.put(key, "")

    assert await either.delete_prefix("b/") == 5
    assert await either.delete_prefix("b/") == 0
    assert [row.key async for row in either.scan()] == ["a", "b0"]
    with pytest.raises(ValueError, match="prefix must not be empty"):
        await either.delete_prefix("")


async def test_many_hashed_rows_share_their_requests(db, relayed, relay):
    hashed = await db.create_collection(relayed.name, layout="hashed")
    keys = [f"a/{n}" for n in range(50)]
    for key in keys:
        await hashed.put(key, key)

    rows = await relayed.get_many([*keys, "missing"])
    assert [row and row.key for row in rows] == [*keys, None]
    assert await relayed.delete_prefix("a/") == len(keys)
    assert len(relay.requests) < 10


async def test_a_batch_that_is_too_large_is_sent_row_by_row(db, relayed, relay):
    hashed = await db.create_collection(relayed.name, layout="hashed")
    await hashed.put("a", "1")
    relay.plan('"ops"', reject(413, "too_large"))

    assert [row and row.value for row in await relayed.get_many(["a", "b"])] == [b"1", None]


async def test_a_deletion_takes_smaller_steps_for_large_rows(relayed, relay):
    await relayed.push("a", *"1234")
    relay.plan('"delete"', reject(413, "too_large"))

    assert await relayed.delete_prefix("a/") == 4
    assert len(relay.seen('"delete"')) == 3


async def test_an_interrupted_deletion_does_not_claim_to_have_had_no_effect(relayed, relay):
    await relayed.push("a", *[""] * 1000)
    forbidden = reject(403, "forbidden")
    relay.plan('"delete"', forbidden, forward, forbidden)

    with fails(rdb.AuthError, "forbidden"):
        await relayed.delete_prefix("a")
    with fails(rdb.OutcomeUnknown, "forbidden", "1000 rows"):
        await relayed.delete_prefix("a")
    assert await relayed.delete_prefix("a") == 1


async def test_collections_are_listed_with_their_layouts(db, name):
    assert await db.collection(name).delete_prefix("a") == 0
    assert name not in await db.list_collections()

    for layout in ["ordered", "hashed"]:
        await db.create_collection(f"{name}-{layout}", layout)
        assert (await db.list_collections())[f"{name}-{layout}"] == layout
