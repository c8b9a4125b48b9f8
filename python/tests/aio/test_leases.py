"""Leases, locks and elections."""

from contextlib import aclosing

import pytest

from cluster import PATIENCE_SECONDS

from ..relay import after, hang, lose_response, reject
from ._adapter import rdb, together
from .support import LONG, fails, leases, until


async def test_the_rows_of_a_lease_end_with_its_block_or_client(db, shop, cluster):
    async with shop.lease(ttl=LONG) as lease:
        await shop.put("a", "", lease=lease)
        assert (await shop.get("a")).lease == lease.id
        assert not await lease.wait_lost(0)
    assert await shop.get("a") is None
    for ended in [lease, lease.id]:
        with pytest.raises(rdb.LeaseLost):
            await shop.put("a", "", lease=ended)

    async with shop.lease(ttl=LONG) as lease:
        await db.close()
        assert lease.lost
        assert leases(cluster, shop.name) == []


async def test_a_lease_is_renewed_each_third_on_its_own_connection(relayed, relay, suspend):
    async with relayed.lease(ttl=LONG) as lease:
        for _ in range(3):
            suspend(LONG / 3)
            await until(lambda: lease._time_left() > 0.7 * LONG)
            await relayed.get("a")
        assert not lease.lost

    renewals, calls = ({seen.port for seen in relay.seen(text)} for text in ["/renew", "/kv/"])
    assert renewals and renewals.isdisjoint(calls)


async def test_a_lease_counts_from_the_first_send_and_its_loss_is_final(relay, ca, name, suspend):
    relay.plan("ttl_ms", after(lambda: suspend(0.3 * LONG), lose_response))
    relay.always("/renew", hang)
    async with (
        rdb.connect(relay.url, ca=ca, timeout=LONG) as db,
        db.collection(name).lease(ttl=LONG) as lease,
    ):
        suspend(0.5 * LONG)
        assert not lease.lost
        suspend(0.1 * LONG)
        assert lease.lost
        suspend(-0.5 * LONG)
        assert lease.lost


async def test_a_late_renewal_does_not_revive_a_lock(relayed, relay, suspend):
    relay.plan("/renew", after(lambda: suspend(0.6 * LONG)))
    with fails(rdb.LeaseLost, "lease_lost", "the lock 'a' is lost: no renewal succeeded"):
        async with relayed.lock("a", ttl=LONG) as lock:
            suspend(LONG / 3)
            assert await lock.wait_lost(PATIENCE_SECONDS)


async def test_a_lock_has_one_holder_at_a_time(shop):
    steps = []

    async def contend():
        async with shop.lock("a", ttl=LONG) as lock:
            steps.append(lock.token)
            await shop.transact(lambda tx: tx.increment("n"), fence=lock)
            steps.append(lock.token)

    await together(*[contend] * 8)

    assert steps == sorted(steps) and len(set(steps)) == 8


async def test_one_lock_object_serves_many_blocks_at_once(shop, cluster):
    shared = shop.lock("a", ttl=LONG)
    steps = []

    async def contend():
        for _ in range(2):
            async with shared as lock:
                steps.append(lock.token)
                await shop.transact(lambda tx: tx.increment("n"), fence=lock)
                steps.append(lock.token)

    await together(*[contend] * 4)

    assert steps == sorted(steps) and len(set(steps)) == 8
    assert leases(cluster, shop.name) == []


async def test_each_block_of_a_shared_object_ends_its_own_lease(shop):
    shared = shop.lease(ttl=LONG)
    held = []

    async def first():
        async with shared as lease:
            held.append(lease)
            await until(lambda: len(held) == 2)
        held.append(None)

    async def second():
        await until(lambda: held)
        async with shared as lease:
            held.append(lease)
            await until(lambda: len(held) == 3)
            assert held[0].lost and not lease.lost

    await together(first, second)


async def test_campaigns_and_takes_can_be_entered_again(shop):
    await shop.queue("mail").put("a")
    for block in [shop.election("e").campaign("", ttl=LONG), shop.queue("mail").take(ttl=LONG)]:
        async with block as first:
            pass
        async with block as second:
            assert second.token > first.token


async def test_a_lock_object_decorates_a_function(shop):
    @shop.lock("a", ttl=LONG)
    async def holders():
        return await shop.count("a/")

    assert [await holders(), await holders(), await shop.count("a/")] == [1, 1, 0]


@pytest.mark.parametrize("wait", [0, 0.6])
async def test_a_lock_is_not_reentrant_and_a_waiter_withdraws(shop, wait):
    async with shop.lock("a", ttl=LONG, wait=0):
        with fails(rdb.WaitTimeout, "wait_timeout", "the lock 'a'"):
            await shop.lock("a", ttl=LONG, wait=wait).__aenter__()
        assert await shop.count("a/") == 1


async def test_closing_a_client_withdraws_all_its_waiters(db, shop, cluster):
    holders = []

    def contenders():
        return cluster.json("GET", f"/v1/kv/{shop.name}", count="true")["count"]

    async def contend():
        with pytest.raises(rdb.Error, match="closed"):
            async with shop.lock("a", ttl=LONG) as lock:
                holders.append(lock)
                await lock.wait_lost()

    async def close():
        await until(lambda: holders and contenders() == 8)
        await db.close()

    await together(*[contend] * 8, close)

    assert (len(holders), contenders()) == (1, 0)


async def test_a_waiter_outlasts_an_outage_and_leaves_no_row(relayed, relay, suspend):
    outage = after(lambda: suspend(PATIENCE_SECONDS), lose_response)
    relay.plan("/locks/", outage, reject(404, "no_such_lease"))
    async with relayed.lock("a", ttl=LONG):
        assert await relayed.count("a/") == 1


async def test_a_wait_fails_if_the_cluster_has_never_responded(closed_port, ca):
    async with rdb.connect(closed_port, ca=ca, timeout=0.3) as db:
        shop = db.collection("c")
        for block in [shop.lock("a"), shop.queue("a").take(), shop.watch()]:
            with pytest.raises(rdb.Unavailable):
                await block.__aenter__()


@pytest.mark.parametrize("notices_at", ["commit", "renewal", "exit"])
async def test_a_lock_is_lost_with_its_row(shop, suspend, notices_at):
    with fails(rdb.LeaseLost, "lease_lost", "its row was deleted"):
        async with shop.lock("a", ttl=LONG) as lock:
            await shop.delete(lock.key)
            if notices_at == "commit":
                await shop.transact(lambda tx: tx.put("b", ""), fence=lock)
            elif notices_at == "renewal":
                suspend(LONG / 3)
                assert await lock.wait_lost(PATIENCE_SECONDS)
    assert await shop.count() == 0


async def test_a_fence_works_only_in_its_collection(db, shop):
    async with shop.lock("a", ttl=LONG) as lock:
        with pytest.raises(ValueError, match="collection"):
            await db.collection("other").transact(lambda tx: None, fence=lock)


async def test_an_observer_sees_each_term(shop):
    election = shop.election("leader")
    async with aclosing(election.observe()) as leaders:
        for value in [b"a", b"\xff"]:
            assert await anext(leaders) is None
            async with election.campaign(value, ttl=LONG) as term:
                expected = rdb.Leader(value, term.token)
                assert await anext(leaders) == await election.leader() == expected
