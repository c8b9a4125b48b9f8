"""Failover, retries, and what an error says about a write."""

import pickle

import pytest

from cluster import PATIENCE_SECONDS

from ..relay import after, cut_response, hang, lose_response, omit_results, reject
from ._adapter import rdb
from .support import fails


@pytest.mark.parametrize("layout", ["ordered", "hashed"])
async def test_a_retry_has_the_same_bytes_and_key(relayed, relay, cluster, layout):
    cluster.create(relayed.name, layout)
    for route in ["/txn/", "/kv/"]:
        relay.plan(
            route, lose_response, reject(503, "no_leader"), cut_response, reject(429, "busy")
        )

    assert await relayed.increment("n", 10) == 10

    attempts = relay.seen("/kv/" if layout == "hashed" else "/txn/")
    assert len(attempts) >= 5
    assert len({(attempt.text, attempt.key) for attempt in attempts}) == 1
    assert await relayed.increment("n") == 11


@pytest.mark.real_timeouts
async def test_dead_and_hung_nodes_leave_time(closed_port, silent_port, relay, cluster, ca, name):
    relay.always("", hang)
    endpoints = [closed_port, relay.url, silent_port, cluster.url()]
    async with rdb.connect(endpoints, ca=ca, timeout=PATIENCE_SECONDS) as db:
        assert await db.collection(name).increment("n") == 1
    assert relay.requests


async def test_an_unreachable_cluster_has_not_applied_a_write(closed_port, silent_port, ca):
    async with rdb.connect([closed_port, silent_port], ca=ca, timeout=3) as db:
        with pytest.raises(rdb.Unavailable, match=f"{closed_port}: cannot connect") as raised:
            await db.collection("c").put("a", "1")

    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.code, copy.applied, str(copy)) == ("unreachable", "no", str(raised.value))


async def test_a_later_rejection_does_not_resolve_an_unknown_attempt(relayed, relay, cluster):
    cluster.create(relayed.name, "hashed")
    # HTTP libraries repeat a PUT by themselves if it fails on a connection that was used before.
    await relayed.put("a", "1")
    relay.plan("PUT", lose_response, reject(403, "forbidden"))
    with fails(rdb.OutcomeUnknown, "forbidden"):
        await relayed.put("a", "2")

    relay.plan("GET", lose_response, reject(403, "forbidden"))
    with fails(rdb.AuthError, "forbidden"):
        await relayed.get("a")


async def test_no_retry_outlives_the_memory_of_its_key(relay, ca, name, suspend):
    relay.always("", after(lambda: suspend(590), lose_response))
    async with rdb.connect(relay.url, ca=ca, timeout=3600) as db:
        with pytest.raises(rdb.OutcomeUnknown) as raised:
            await db.collection(name).increment("n")

    assert raised.value.applied == "unknown"
    assert len(relay.requests) == 1


async def test_a_function_does_not_run_again_after_an_unknown_commit(relayed, relay, suspend):
    runs = []
    relay.always("increment", after(lambda: suspend(PATIENCE_SECONDS), lose_response))

    with pytest.raises(rdb.OutcomeUnknown):
        await relayed.transact(lambda tx: runs.append(tx.increment("n")))

    assert len(runs) == 1


async def test_omitted_results_do_not_hide_the_outcome(relayed, relay):
    def sell(tx):
        tx.ensure("n", ">=", 7)
        tx.increment("n", -7)

    relay.always("increment", omit_results)

    assert await relayed.increment("n", 7) == 7
    await relayed.transact(sell)
    with fails(rdb.ConditionFailed, "mismatch", "but is 0"):
        await relayed.transact(sell)


async def test_a_page_of_another_server_is_no_success(relayed, relay):
    relay.plan("", lambda exchange: exchange.reply(502, b"Bad Gateway", "text/html"))
    assert await relayed.increment("n") == 1

    for status in [200, 404]:
        relay.always("", lambda exchange, status=status: exchange.reply(status, b"", "text/html"))
        with fails(rdb.Rejected, "bad_response"):
            await relayed.get("n")


async def test_a_wrong_ca_or_certificate_is_named(cluster, secured, ca):
    foreign = {"cert": secured.certs / "admin.crt", "key": secured.certs / "admin.key"}
    for settings, text in [
        ({"ca": secured.certs / "ca.crt"}, "certificate is not trusted.*`ca`"),
        ({"ca": ca, **foreign}, "handshake failed.*`cert`"),
    ]:
        endpoints = [cluster.url(0), cluster.url(1)]
        async with rdb.connect(endpoints, timeout=PATIENCE_SECONDS, **settings) as db:
            with fails(rdb.AuthError, "tls", text):
                await db.collection("c").get("a")


async def test_a_role_needs_only_the_prefix_of_its_queue(secured, name):
    def connect(*permissions):
        role = "-".join([name, *permissions])
        rules = ["--on", name, "--prefix=mail", "--allow", ",".join(permissions)]
        secured.rdbctl("auth", "role", "put", role, *rules)
        token = secured.rdbctl("auth", "token", "create", "--role", role)
        ca = secured.certs / "ca.crt"
        return rdb.connect(secured.url(), ca=ca, token=token, timeout=PATIENCE_SECONDS)

    async with connect("write") as producer, connect("read", "write") as worker:
        assert await producer.collection(name).queue("mail").put("hello") is None
        await producer.collection(name).queue("mail").put("later", delay=3600)
        with fails(rdb.AuthError, "forbidden"):
            await producer.collection(name).get("mail")

        async with worker.collection(name).queue("mail").take() as job:
            await job.complete()
        with fails(rdb.WaitTimeout, "wait_timeout"):
            await worker.collection(name).queue("mail").take(wait=0.3).__aenter__()
