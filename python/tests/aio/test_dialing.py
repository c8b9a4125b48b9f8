"""How a call connects to a name that has several addresses."""

import contextlib
import socket
import threading
import time

import pytest

from cluster import PATIENCE_SECONDS
from proxy import certificate
from rdb_client import _addresses, _retries

from ..relay import Relay, after, reject
from ._adapter import rdb, together
from .support import LONG, fails, until

FIRST = "127.0.0.2"
SECOND = "127.0.0.1"
THIRD = "127.0.0.3"

# A relay gives this response by itself, so that no election sends a call back to a dead address.
no_row = reject(404, "not_found")


@pytest.fixture(autouse=True)
def two_addresses(dns, monkeypatch):
    """An attempt may take the whole timeout, so a call fails if it tries them in turn."""
    dns.ips = [FIRST, SECOND]
    monkeypatch.setattr(_retries, "FIRST_ATTEMPTS_PER_CALL", 1)


@pytest.fixture
def first(relay, cluster):
    """A relay at the first address. The fixture `relay` is at the second."""
    with Relay(cluster, certificate(cluster.certs), (FIRST, relay.server_port)) as first:
        yield first


@contextlib.contextmanager
def dropping_packets(ip, port):
    """Linux ignores new connections while a listener's queue is full."""
    with socket.create_server((ip, port), backlog=0), socket.create_connection((ip, port)):
        yield


def never_shaking_hands(ip, port):
    return socket.create_server((ip, port))


def refresh_for_each_call(monkeypatch):
    monkeypatch.setattr(_addresses, "REFRESH_SECONDS", 0)
    monkeypatch.setattr(_addresses, "AGE_SECONDS_MAX", 0)
    monkeypatch.setattr(_addresses, "FRESH_WAIT_SECONDS", PATIENCE_SECONDS)


@pytest.mark.parametrize("dead", [dropping_packets, never_shaking_hands])
async def test_a_call_does_not_wait_for_dead_addresses(relayed, relay, dns, dead):
    dns.ips = [FIRST, THIRD, SECOND]
    relay.always("", no_row)
    with dead(FIRST, relay.server_port), dead(THIRD, relay.server_port):
        assert await relayed.get("a") is None
    assert {seen.host for seen in relay.requests} == {f"localhost:{relay.server_port}"}


async def test_a_watch_does_not_wait_for_a_dead_address(relayed, relay, cluster):
    cluster.create(relayed.name, "ordered")
    version = cluster.put(relayed.name, "a", "1")
    cluster.put(relayed.name, "a", "2")
    with never_shaking_hands(FIRST, relay.server_port):
        async with relayed.watch(cursor=version) as watch:
            assert (await anext(watch)).events[0].row.value == b"2"


async def test_a_refusal_starts_the_next_address_at_once(relayed, relay, monkeypatch):
    monkeypatch.setattr(_addresses, "STAGGER_SECONDS", LONG)
    relay.always("", no_row)
    assert await relayed.get("a") is None


async def test_a_prompt_address_is_the_only_one_to_get_a_connection(
    relayed, relay, first, monkeypatch
):
    first.always("", no_row)
    monkeypatch.setattr(_addresses, "STAGGER_SECONDS", LONG)
    await relayed.get("a")
    monkeypatch.setattr(_addresses, "STAGGER_SECONDS", 0)
    await relayed.get("a")

    assert len(first.requests) == 2
    assert len(first.connections) == 1
    assert not relay.connections


async def test_the_loser_is_closed_and_gets_no_request(relayed, relay):
    relay.always("", no_row)
    with never_shaking_hands(FIRST, relay.server_port) as listener:
        await relayed.get("a")
        listener.setblocking(False)
        with listener.accept()[0] as loser:
            loser.setblocking(False)

            def has_ended():
                with contextlib.suppress(BlockingIOError):
                    return not loser.recv(1 << 16)

            await until(has_ended)
    assert len(relay.requests) == 1


async def test_a_tie_sends_the_request_once(relay, first, ca, name, monkeypatch):
    monkeypatch.setattr(_addresses, "STAGGER_SECONDS", 0)
    first.always("", no_row)
    relay.always("", no_row)
    for calls in range(1, 11):
        async with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
            await db.collection(name).get("a")
            await until(lambda: len(first.connections) + len(relay.connections) == 1)
        assert len(first.requests) + len(relay.requests) == calls


async def test_new_connections_prefer_the_winner(relayed, relay, first, monkeypatch):
    relay.always("", no_row)
    first.before_handshake = first.released.wait
    await relayed.get("a")
    first.released.set()

    monkeypatch.setattr(_addresses, "STAGGER_SECONDS", LONG)
    everyone = threading.Barrier(3, timeout=PATIENCE_SECONDS)
    relay.plan("", *[after(everyone.wait, no_row)] * 3)
    await together(*[lambda: relayed.get("a")] * 3)
    assert not first.requests


async def test_a_slow_address_still_beats_a_prompt_one_that_fails(relayed, relay, first):
    first.before_handshake = lambda: time.sleep(2 * _addresses.STAGGER_SECONDS)
    relay.always("", reject(503, "no_leader"))
    assert await relayed.increment("n") == 1


async def test_an_earlier_address_can_still_win(relayed, relay, first):
    has_started = threading.Event()
    first.before_handshake = lambda: has_started.wait(PATIENCE_SECONDS)
    relay.before_handshake = lambda: (has_started.set(), relay.released.wait())
    first.always("", no_row)

    assert await relayed.get("a") is None
    assert not relay.requests


async def test_the_error_says_what_failed_at_each_address(
    relayed, relay, dns, monkeypatch, suspend
):
    monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", 1)
    dns.ips = [THIRD, FIRST, SECOND]
    # The call's time runs out once it has reached the last address.
    relay.before_handshake = lambda: (suspend(PATIENCE_SECONDS), relay.released.wait())
    with dropping_packets(FIRST, relay.server_port), pytest.raises(rdb.Unavailable) as raised:
        await relayed.put("a", "1")

    url = relay.url
    assert raised.value.code == "unreachable"
    assert raised.value.applied == "no"
    assert f"{url} at {THIRD}: cannot connect: Connection refused" in raised.value.message
    assert f"{url} at {FIRST}: cannot connect: timed out" in raised.value.message
    assert f"{url} at {SECOND}: the TLS handshake failed: timed out" in raised.value.message


async def test_the_error_names_an_address_that_was_too_slow(relayed, relay, monkeypatch, suspend):
    # The call's time runs out in its first pause, when the response has been read to its end.
    monkeypatch.setattr(_retries, "backoff", lambda _rounds: suspend(PATIENCE_SECONDS) or 0)
    relay.always("", reject(503, "no_leader"))
    with (
        never_shaking_hands(FIRST, relay.server_port),
        fails(rdb.Unavailable, "no_leader", f"{FIRST}: the TLS handshake failed.*{SECOND}: "),
    ):
        await relayed.put("a", "1")


async def test_a_client_that_closes_while_it_connects_sends_nothing(relay, ca, dns):
    dns.ips = [SECOND]
    relay.before_handshake = relay.released.wait
    db = rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS)

    async def write():
        with fails(rdb.Rejected, "closed"):
            await db.collection("c").put("a", "1")

    async def close():
        await until(lambda: relay.connections)
        await db.close()
        relay.released.set()

    await together(write, close)
    await until(lambda: not relay.connections)
    assert not relay.requests


async def test_a_busy_connection_to_a_lost_address_is_closed_after_its_call(
    relayed, relay, first, dns, monkeypatch
):
    refresh_for_each_call(monkeypatch)
    dns.ips = [FIRST]
    first.plan("", after(first.released.wait))

    async def move():
        await until(lambda: first.requests)
        dns.ips = [SECOND]
        await relayed.get("a")
        first.released.set()

    await together(lambda: relayed.get("a"), move)
    await until(lambda: not first.connections)


async def test_watches_and_renewals_wait_for_fresh_addresses(
    relayed, relay, first, dns, monkeypatch, suspend
):
    refresh_for_each_call(monkeypatch)
    dns.ips = [FIRST]
    version = await relayed.put("a", "1")
    await relayed.put("a", "2")
    async with relayed.lease(ttl=LONG):
        dns.ips = [SECOND]
        suspend(LONG / 3)
        await until(lambda: relay.seen("/renew"))
    assert not first.seen("/renew")

    dns.ips = [FIRST]
    async with relayed.watch(cursor=version) as watch:
        await anext(watch)
    assert not relay.seen("/watch/")
