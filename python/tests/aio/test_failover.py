"""Which address a call uses, and when it leaves one."""

import socket
import threading

import pytest

from cluster import PATIENCE_SECONDS
from rdb_client import _addresses, _retries

from ..relay import disconnect, forward, hang, pose_as_restored, reject, report_stall, trickle
from ._adapter import rdb, together
from .support import LONG, fails, until


@pytest.fixture
def short_silence(monkeypatch):
    monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", 0.5)


def accepted(listener):
    """Returns the number of connections that wait at the listener."""
    listener.setblocking(False)
    count = 0
    while True:
        try:
            listener.accept()[0].close()
        except BlockingIOError:
            return count
        count += 1


async def test_a_failed_address_is_skipped_by_later_calls(relay, cluster, ca, name):
    relay.always("", reject(503, "no_leader"))
    async with rdb.connect([relay.url, cluster.url()], ca=ca, timeout=PATIENCE_SECONDS) as db:
        for _ in range(5):
            await db.collection(name).get("a")
    assert len(relay.requests) == 1


async def test_calls_leave_a_stalled_node(relay, cluster, ca, name):
    relay.always("", report_stall)
    async with rdb.connect([relay.url, cluster.url()], ca=ca, timeout=PATIENCE_SECONDS) as db:
        for _ in range(3):
            await db.collection(name).get("a")
    assert len(relay.requests) == 1


async def test_a_client_does_not_return_to_a_replaced_cluster(relay, cluster, ca, name):
    relay.plan("", pose_as_restored)
    async with rdb.connect([relay.url], ca=ca, timeout=2) as db:
        await db.collection(name).get("a")
        with pytest.raises(rdb.Unavailable, match="restart the client"):
            await db.collection(name).get("a")


async def test_calls_prefer_a_stalled_node_to_a_dead_one(relay, other_relay, ca, name):
    other_relay.always("", disconnect)
    relay.always("", report_stall)
    async with rdb.connect([other_relay.url, relay.url], ca=ca, timeout=LONG) as db:
        for _ in range(3):
            await db.collection(name).get("a")
    assert len(other_relay.requests) == 1


async def test_an_address_that_responds_again_beats_a_failing_one(relay, other_relay, ca, name):
    relay.always("", reject(503, "no_leader"))
    # A proxy also breaks its streams to a node that is cut off.
    other_relay.plan("", disconnect)
    async with rdb.connect([other_relay.url, relay.url], ca=ca, timeout=LONG) as db:
        await db.collection(name).get("a")
        relay.requests.clear()
        for _ in range(3):
            await db.collection(name).get("a")
    assert relay.requests == []


async def test_a_client_follows_a_name_to_its_new_address(relayed, dns):
    dns.ips = ["127.0.0.2"]

    async def move():
        await until(lambda: dns.lookups > 1)
        dns.ips = ["127.0.0.1"]

    assert await together(lambda: relayed.increment("n"), move) == [1, None]


@pytest.mark.parametrize("outage", ["fails", "hangs"])
async def test_the_last_addresses_outlast_a_resolver_outage(relayed, relay, dns, suspend, outage):
    await relayed.get("a")
    before = dns.lookups
    if outage == "fails":
        dns.ips = []
    else:
        dns.responds.clear()
    suspend(3600)

    relay.plan("", disconnect)
    assert await relayed.increment("n") == 1
    await until(lambda: dns.lookups > before)
    assert await relayed.increment("n") == 2


async def test_an_idle_client_waits_for_fresh_addresses(relayed, relay, dns, monkeypatch):
    await relayed.get("a")
    monkeypatch.setattr(_addresses, "REFRESH_SECONDS", 0)
    monkeypatch.setattr(_addresses, "AGE_SECONDS_MAX", 0)
    monkeypatch.setattr(_addresses, "FRESH_WAIT_SECONDS", PATIENCE_SECONDS)

    dns.ips = ["127.0.0.2"]
    with socket.create_server(("127.0.0.2", relay.server_port)) as moved:

        async def move_back():
            await until(lambda: accepted(moved))
            assert len(relay.requests) == 1
            dns.ips = ["127.0.0.1"]

        await together(lambda: relayed.get("a"), move_back)


async def test_a_hung_lookup_keeps_the_deadline(cluster, ca, dns):
    dns.responds.clear()
    async with rdb.connect(cluster.url(), ca=ca, timeout=1) as db:
        with fails(rdb.Unavailable, "unreachable", "cannot resolve"):
            await db.collection("c").put("a", "")
    await until(lambda: dns.lookups)
    assert dns.lookups == 1


async def test_a_hung_lookup_leaves_time_for_other_endpoints(cluster, ca, name, dns, short_silence):
    dns.responds.clear()
    endpoints = [cluster.url(), f"127.0.0.1:{cluster.port}"]
    async with rdb.connect(endpoints, ca=ca, timeout=PATIENCE_SECONDS) as db:
        assert await db.collection(name).increment("n") == 1


async def test_a_wrong_ca_is_named_although_an_address_is_closed(cluster, secured, dns):
    dns.ips = ["127.0.0.2", "127.0.0.1"]
    ca = secured.certs / "ca.crt"
    async with rdb.connect(cluster.url(), ca=ca, timeout=PATIENCE_SECONDS) as db:
        with fails(rdb.AuthError, "tls", "not trusted"):
            await db.collection("c").get("a")


async def test_silence_drops_the_idle_connections(relayed, relay, monkeypatch):
    everyone = threading.Barrier(8)
    relay.plan("", *[lambda exchange: (everyone.wait(), forward(exchange))] * 8)
    await together(*[lambda: relayed.get("a")] * 8)
    forgotten = {seen.port for seen in relay.requests}

    def firewall(exchange):
        (hang if exchange.client_address[1] in forgotten else forward)(exchange)

    relay.always("", firewall)
    monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", 0.5)
    assert await relayed.increment("n") == 1

    assert sum(seen.port in forgotten for seen in relay.seen("increment")) <= 1


async def test_a_response_that_keeps_arriving_is_not_cut(relayed, relay, monkeypatch):
    value = bytes(100_000)
    await relayed.put("a", value)
    # Each attempt is as short as the first, so a cut one could never be made up for.
    monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", 1)
    monkeypatch.setattr(_retries, "ATTEMPT_GROWTH", 1)
    relay.always("GET", trickle)

    assert (await relayed.get("a")).value == value


async def test_a_request_that_keeps_leaving_is_not_cut(relayed, relay, monkeypatch):
    monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", 1.5)
    monkeypatch.setattr(_retries, "ATTEMPT_GROWTH", 1)
    relay.limit_uploads(bytes_per_second=300_000)

    value = b"x" * 1_000_000
    await relayed.put("a", value)

    assert (await relayed.get("a")).value == value
