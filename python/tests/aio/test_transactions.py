"""Transaction functions."""

import contextlib
import random

import pytest

from cluster import PATIENCE_SECONDS

from ._adapter import elsewhere, rdb, together
from .support import LONG, compact, contents, fails


async def test_guarded_decrements_neither_conflict_nor_oversell(shop):
    await shop.put("stock", "12")
    runs = []

    def buy(tx, user):
        runs.append(user)
        tx.ensure("stock", ">=", 1)
        tx.increment("stock", -1)
        tx.push("orders", user)
        return user

    async def try_to_buy():
        with contextlib.suppress(rdb.ConditionFailed):
            return await shop.transact(buy, "ann")

    assert (await together(*[try_to_buy] * 20)).count("ann") == 12
    assert len(runs) == 20
    assert (await shop.get("stock")).value == b"0"
    assert await shop.count("orders/") == 12


async def test_ensure_counts_earlier_lines_without_a_read(relayed, relay):
    def buy_twice(tx):
        for _ in range(2):
            tx.ensure("stock", ">=", 3)
            tx.increment("stock", -3)

    await relayed.put("stock", "11")
    await relayed.transact(buy_twice)
    assert not relay.seen('"get"')

    with fails(rdb.ConditionFailed, "mismatch", "'stock' must be >= 3, but is 2"):
        await relayed.transact(buy_twice)
    assert await contents(relayed) == {"stock": b"5"}


@pytest.mark.parametrize(
    ("by", "op", "number", "holds"),
    [
        (1, ">", -(2**63), True),
        (1, "!=", -(2**63), True),
        (1, "<=", -(2**63), False),
        (-1, "<", 2**63 - 1, True),
        (-1, "=", 2**63 - 1, False),
    ],
)
async def test_ensure_accepts_bounds_at_the_ends_of_the_range(shop, by, op, number, holds):
    with contextlib.suppress(rdb.ConditionFailed):
        await shop.transact(lambda tx: [tx.increment("n", by), tx.ensure("n", op, number)])
    assert bool(await shop.get("n")) == holds


async def test_ensure_fails_for_a_written_value_that_is_no_number(shop):
    with fails(rdb.ConditionFailed, "mismatch", "is not a number"):
        await shop.transact(lambda tx: [tx.put("n", "x"), tx.ensure("n", "!=", 0)])
    assert await shop.get("n") is None


@pytest.mark.parametrize("reads", [False, True])
async def test_a_failed_ensure_precedes_the_errors_of_later_lines(shop, reads):
    async def function(tx):
        tx.ensure("n", ">", 0)
        tx.update("n", ttl=LONG)
        tx.increment("n")
        if reads:
            await tx.get("n")

    with fails(rdb.ConditionFailed, "mismatch"):
        await shop.transact(function)


async def test_an_update_of_the_lifetime_leaves_the_number_to_ensure(shop):
    await shop.put("n", "4")
    await shop.transact(lambda tx: [tx.update("n", ttl=LONG), tx.ensure("n", "=", 4)])
    assert (await shop.get("n")).ttl


@pytest.mark.parametrize(
    "write",
    [
        lambda target: target.transact(lambda inner: inner.increment("n")),
        lambda target: target.increment("n"),
        lambda target: target.put("n", "1"),
        lambda target: target.queue("n").put("1", delay=LONG),
    ],
)
async def test_a_write_past_the_transaction_raises_before_it_is_sent(shop, either, write):
    await either.put("a", "")

    async def outer(tx):
        tx.put("b", "")
        await write(either)

    with pytest.raises(RuntimeError, match="commit on its own"):
        await shop.transact(outer)
    assert await contents(either) == {"a": b""} and await shop.get("b") is None


async def test_concurrent_transactions_are_not_nested(shop):
    await together(*[lambda: shop.transact(lambda tx: tx.increment("n"))] * 4)
    assert await contents(shop) == {"n": b"4"}


async def test_get_many_is_one_request_and_conflicts_like_get(relayed, relay):
    await relayed.put("a", "1")
    seen = []

    async def function(tx):
        seen.append([row and row.value for row in await tx.get_many(["a", "b", "a"])])
        if len(seen) == 1:
            await elsewhere(lambda: relayed.put("b", "2"))
        tx.put("c", "")

    await relayed.transact(function)

    assert seen == [[b"1", None, b"1"], [b"1", b"2", b"1"]]
    assert len(relay.seen('"get"')) == 2
    with pytest.raises(TypeError, match="list of keys"):
        await relayed.transact(lambda tx: tx.get_many("ab"))


async def test_reads_are_a_snapshot_and_a_change_reruns_the_function(shop):
    seen = []

    async def function(tx):
        first = await tx.get("a")
        if len(seen) < 2:
            await elsewhere(lambda: shop.txn({"then": [{"increment": {"key": k}} for k in "ab"]}))
        second = await tx.get("b")
        seen.append([row and row.value for row in (first, second)])
        tx.put("c", "")

    await shop.transact(function)

    assert seen == [[None, None], [b"1", b"1"], [b"2", b"2"]]


@pytest.mark.parametrize(
    ("key", "deletes", "limit", "runs"),
    [
        ("k/1", False, 1, 2),
        ("k/2", True, 1, 2),
        ("k/3", False, 1, 1),
        ("k/9", False, None, 2),
        ("l", False, None, 1),
    ],
)
async def test_a_scan_conflicts_with_changes_in_what_it_covered(shop, key, deletes, limit, runs):
    await shop.transact(lambda tx: [tx.put("k/2", ""), tx.put("k/4", "")])
    scans = []

    async def function(tx):
        scans.append(await contents(tx, "k/", limit=limit))
        if len(scans) == 1:
            await elsewhere(lambda: shop.delete(key) if deletes else shop.put(key, ""))
        tx.put("result", "")

    await shop.transact(function)

    assert len(scans) == runs


async def test_buffered_writes_act_like_writes_in_order(shop):
    generator = random.Random(1)

    def describe(row):
        return int(row.value), row.ttl is not None

    async def function(tx, model):
        for _ in range(generator.randrange(8)):
            key = generator.choice("abc")
            ttl = generator.choice([None, LONG])
            value, expires = model.get(key, (0, ttl is not None))
            match generator.randrange(6):
                case 0:
                    tx.put(key, "7", ttl=ttl)
                    model[key] = (7, ttl is not None)
                case 1:
                    tx.delete(key)
                    model.pop(key, None)
                case 2 if key in model:
                    tx.update(key, None if ttl else "3", ttl=ttl)
                    model[key] = (value, True) if ttl else (3, expires)
                case 3:
                    found = [(row.key, describe(row)) async for row in tx.scan(limit=2)]
                    assert found == sorted(model.items())[:2]
                case _:
                    tx.increment(key, 2, ttl=ttl)
                    model[key] = (value + 2, expires)

    model = {}
    for _ in range(80):
        await shop.transact(function, model)
        assert {row.key: describe(row) async for row in shop.scan()} == model


async def test_pushes_merge_and_their_entries_stay_invisible(shop):
    async def function(tx):
        tx.push("feed", "a")
        tx.push("feed", "b")
        with fails(rdb.Rejected, "duplicate_key"):
            tx.delete("feed")
        return await contents(tx)

    assert await shop.transact(function) == {"feed": b"2"}
    assert [row.value for row in await shop.tail("feed", 9)] == [b"b", b"a"]


async def test_a_condition_that_follows_from_an_outdated_read_is_a_conflict(shop):
    await shop.put("n", "1")

    async def function(tx):
        number = int((await tx.get("n")).value)
        if number == 1:
            await elsewhere(lambda: shop.put("n", "2"))
        tx.ensure("n", "==", number)
        return number

    assert await shop.transact(function) == 2
    await shop.put("n", "1_0")
    with fails(rdb.ConditionFailed, "mismatch", "'n' must be != 0, but is not a number"):
        await shop.transact(lambda tx: tx.ensure("n", "!=", 0))


async def test_a_compaction_reruns_a_function_that_catches_it(shop, cluster):
    await shop.put("b", "1")
    runs = []

    async def function(tx):
        runs.append(await tx.get("a"))
        if len(runs) == 1:
            compact(cluster, shop.name)
        with contextlib.suppress(rdb.Error):
            return (await tx.get("b")).value

    assert await shop.transact(function) == b"1"
    assert len(runs) == 2


async def test_conflicts_end_at_the_timeout(shop, suspend):
    async def function(tx):
        await tx.get("n")
        await elsewhere(lambda: shop.increment("n"))
        suspend(PATIENCE_SECONDS / 2)
        tx.put("a", "")

    with fails(rdb.Conflict, "conflict"):
        await shop.transact(function)
    assert await shop.get("a") is None


async def test_only_a_function_that_writes_is_limited_to_a_thousand_reads(shop):
    await shop.push("feed", *[""] * 1000)

    async def count(tx, limit):
        tx.put("count", str(len(await contents(tx, "feed", limit=limit))))

    assert len(await shop.transact(contents)) == 1001
    await shop.transact(count, 999)
    with fails(rdb.Rejected, "too_large", "1000 comparisons"):
        await shop.transact(count, 1000)


async def test_no_write_is_made_after_an_exception_or_a_return(shop):
    with pytest.raises(ZeroDivisionError):
        await shop.transact(lambda tx: [tx.put("a", ""), 1 / 0])
    leaked = await shop.transact(lambda tx: tx)
    with pytest.raises(RuntimeError, match="until its function returns"):
        leaked.put("a", "")

    assert await shop.get("a") is None
