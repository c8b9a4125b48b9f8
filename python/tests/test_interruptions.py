"""Cancellation, Ctrl-C and event loops, in which the two APIs differ."""

import asyncio
import gc
import multiprocessing
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import rdb_client as rdb
from cluster import PATIENCE_SECONDS
from rdb_client import aio
from rdb_client._blocking._adapter import Transport

from .aio._adapter import elsewhere
from .aio.support import LONG, leases, until
from .relay import after, hang, reject


@pytest.fixture
async def shop(relay, ca, name):
    async with aio.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        yield db.collection(name)


async def hold_forever(shop):
    async with shop.lock("a", ttl=LONG) as lock:
        await lock.wait_lost()


async def cancel(task):
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_cancelled_write_may_apply_but_its_connection_is_not_used_again(
    shop, relay, cluster
):
    relay.plan("increment", after(relay.released.wait))
    write = asyncio.create_task(shop.increment("n"))
    await until(lambda: relay.requests)

    await cancel(write)
    relay.released.set()

    await until(lambda: cluster.get(shop.name, "n"))
    assert await shop.increment("n") == 2
    assert relay.requests[0].port != relay.requests[-1].port


async def test_cancellations_move_calls_only_off_a_node_that_stays_silent(
    relay, cluster, ca, name, suspend
):
    async def cancelled_read(key):
        read = asyncio.create_task(shop.get(key))
        await until(lambda: relay.seen(f"key={key}"))
        await cancel(read)

    relay.always("key=hung", hang)
    async with aio.connect([relay.url, cluster.url()], ca=ca, timeout=PATIENCE_SECONDS) as db:
        shop = db.collection(name)
        await cancelled_read("hung-1")
        suspend(PATIENCE_SECONDS)
        await shop.get("a")
        await cancelled_read("hung-2")
        suspend(PATIENCE_SECONDS)
        await cancelled_read("hung-3")

        await shop.get("b")
    assert relay.seen("key=a") and not relay.seen("key=b")


async def test_a_cancelled_wait_for_a_lock_blames_no_node(relay, cluster, ca, name, suspend):
    relay.always("/locks/", hang)
    async with aio.connect([relay.url, cluster.url()], ca=ca, timeout=LONG) as db:
        waiter = asyncio.create_task(hold_forever(db.collection(name)))
        await until(lambda: relay.seen("/locks/"))
        suspend(PATIENCE_SECONDS)
        await cancel(waiter)
    assert relay.seen("DELETE")


async def test_no_request_needs_the_default_executor(shop, relay, suspend):
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    loop.run_in_executor(None, relay.released.wait)
    try:
        async with shop.lease(ttl=LONG):
            suspend(LONG / 3)
            await until(lambda: relay.seen("/renew"))
    finally:
        relay.released.set()


async def test_calls_that_wait_for_their_turn_delay_no_renewal(shop, relay, suspend):
    relay.always("/kv/", hang)
    async with shop.lease(ttl=LONG):
        reads = [asyncio.create_task(shop.get("a")) for _ in range(200)]
        await until(lambda: len(relay.seen("/kv/")) >= 64)
        suspend(LONG / 3)
        await until(lambda: relay.seen("/renew"))

        assert len(relay.seen("/kv/")) < 200
        for read in reads:
            read.cancel()
        await asyncio.gather(*reads, return_exceptions=True)


async def test_a_burst_of_locks_shares_few_connections(shop, relay, monkeypatch):
    monkeypatch.setattr(aio._adapter, "START_SECONDS", PATIENCE_SECONDS)

    async def hold(name):
        async with shop.lock(name, ttl=LONG):
            pass

    await asyncio.gather(*(hold(str(number)) for number in range(100)))

    assert len({seen.port for seen in relay.seen("/locks/")}) <= 16


async def test_excess_waiters_take_no_lease_and_block_no_other_lock(shop, relay, cluster):
    cluster.contend(shop.name, "a")
    waiters = [asyncio.create_task(hold_forever(shop)) for _ in range(100)]
    await until(lambda: len(leases(cluster, shop.name)) >= 1 + 32)

    async with asyncio.timeout(PATIENCE_SECONDS), shop.lock("b", ttl=LONG):
        assert len(leases(cluster, shop.name)) == 1 + 32 + 1

    with pytest.raises(rdb.WaitTimeout):
        await shop.lock("a", ttl=LONG, wait=0.01).__aenter__()
    assert len(relay.seen("ttl_ms")) == 32 + 1
    await asyncio.gather(*map(cancel, waiters))


async def test_excess_waiters_do_not_try_a_silent_cluster_in_turn(closed_port, ca):
    async with aio.connect(closed_port, ca=ca, timeout=0.5) as db:
        waiters = [hold_forever(db.collection("c")) for _ in range(200)]
        errors = await asyncio.gather(*waiters, return_exceptions=True)

    assert all(isinstance(error, rdb.Unavailable) for error in errors)
    assert 0 < sum("cannot connect" in error.message for error in errors) <= 2 * 32


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
async def test_a_child_that_discards_a_client_leaves_its_connections_open(relay, ca, name):
    def discard():
        clients.clear()
        gc.collect()

    clients = [aio.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS)]
    await clients[0].collection(name).get("a")
    child = multiprocessing.get_context("fork").Process(target=discard)
    child.start()
    child.join()

    async with clients[0] as db:
        await db.collection(name).get("a")
    assert len({seen.port for seen in relay.requests}) == 1


async def test_a_second_cancellation_does_not_stop_the_revocation(shop, relay, cluster):
    other = cluster.contend(shop.name, "a")
    waiter = asyncio.create_task(hold_forever(shop))
    await until(lambda: relay.seen("/locks/"))
    loop = asyncio.get_running_loop()
    # This attempt fails, so only the client's next one can revoke the lease.
    relay.plan(
        "DELETE", after(lambda: loop.call_soon_threadsafe(waiter.cancel), reject(503, "no_leader"))
    )

    await cancel(waiter)

    await until(lambda: [lease["lease"] for lease in leases(cluster, shop.name)] == [other])


@pytest.mark.real_timeouts
async def test_a_cancellation_waits_only_two_seconds_for_the_cluster(shop, relay, caplog):
    holder = asyncio.create_task(hold_forever(shop))
    await until(lambda: relay.seen("/locks/"))
    relay.always("DELETE", hang)

    await cancel(holder)

    assert "ends after its TTL: no endpoint succeeded within 2 s" in caplog.text


def test_ctrl_c_propagates_and_withdraws_a_waiter(relay, cluster, ca, name, request):
    # A shell ignores the signal in its background jobs.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))
    main = threading.get_ident()
    cluster.contend(name, "a")
    relay.plan("/locks/", after(lambda: signal.pthread_kill(main, signal.SIGINT)))

    with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        with pytest.raises(KeyboardInterrupt):
            db.collection(name).lock("a", ttl=LONG).__enter__()
        asyncio.run(until(lambda: len(leases(cluster, name)) == 1))

        with db.collection(name).lock("b", ttl=LONG) as lock:
            assert lock.key.startswith("b/")
    assert relay.seen("/locks/")[0].port != relay.seen("/locks/")[-1].port


def test_ctrl_c_during_a_release_still_frees_the_lock(cluster, ca, name, monkeypatch):
    interrupts = [KeyboardInterrupt()]
    send = Transport.send

    def interrupted_send(transport, attempt):
        if attempt.request.method == "DELETE" and interrupts:
            raise interrupts.pop()
        return send(transport, attempt)

    monkeypatch.setattr(Transport, "send", interrupted_send)
    with rdb.connect(cluster.url(), ca=ca, timeout=PATIENCE_SECONDS) as db:
        with pytest.raises(KeyboardInterrupt), db.collection(name).lock("a", ttl=LONG):
            pass
        assert leases(cluster, name) == []


async def test_a_blocked_loop_loses_its_leases(shop):
    async with shop.lease(ttl=2) as lease:
        time.sleep(2)
        assert lease.lost


async def test_a_stream_whose_connection_was_closed_locally_has_ended(shop):
    async with shop.watch(cursor=await shop.put("a", "1")) as watch:
        assert await watch.poll(0.1) is None
        # A stream can open just as its client closes the pools.
        await shop._routes.session.resources.transport.close()
        assert await watch.poll(0.1) is None


async def test_a_client_belongs_to_one_loop(shop):
    await shop.get("a")
    with pytest.raises(RuntimeError, match="another event loop"):
        await asyncio.to_thread(asyncio.run, shop.get("a"))


async def test_concurrent_first_reads_share_a_snapshot(shop, relay):
    await shop.put("a", "1")
    relay.always('{"get":{"key":"b"', after(relay.released.wait))

    async def function(tx):
        slow = asyncio.create_task(tx.get("b"))
        await tx.get("a")
        await elsewhere(lambda: shop.put("b", "1"))
        relay.released.set()
        return await slow

    assert await shop.transact(function) is None


def test_the_blocking_client_rejects_an_async_function(closed_port):
    async def function(tx):
        tx.put("a", "")

    with pytest.raises(TypeError, match=r"rdb_client\.aio"):
        rdb.connect(closed_port).collection("c").transact(function)
