"""The guide's recipes for several collections, under the conditions that they are meant for."""

import logging
import os
import re
import subprocess
import time

import pytest

import rdb_client as rdb
from cluster import BIN, PATIENCE_SECONDS, ROOT, Cluster

from .aio.support import LONG
from .relay import after, lose_response, reject


def recipe(heading, language):
    guide = (ROOT / "docs/guides/applications.md").read_text()
    return re.search(rf"(?s)# {heading}\n.*?```{language}\n(.*?)```", guide)[1]


def transfers(db):
    program = {"rdb": rdb, "db": db, "logging": logging}
    exec(recipe("A transfer between collections", "python"), program)
    return program


def test_a_transfer_arrives_once_although_every_step_is_interrupted(relay, ca, name, suspend):
    with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        program = transfers(db)
        source = db.collection(name)
        target = db.collection(f"{name}-2")
        source.put("balance/ann", "100")

        def send():
            source.transact(program["send"], "t-1", "ann", target.name, "bob", 30)

        def deliver():
            with source.queue("outbox").take(ttl=LONG, wait=PATIENCE_SECONDS) as job:
                program["deliver"](job)

        # Each of these commits takes effect, but its client never learns that.
        outage = after(lambda: suspend(PATIENCE_SECONDS), lose_response)
        relay.plan('"increment":{"key":"balance/', outage, outage)
        with pytest.raises(rdb.OutcomeUnknown):
            send()
        send()
        deliver()
        assert target.get("balance/bob").value == b"30"
        deliver()

        assert source.get("balance/ann").value == b"70"
        assert target.get("balance/bob").value == b"30"
        assert source.count("outbox/") == 0


def test_a_target_that_rejects_a_transfer_holds_up_no_others(relay, ca, name, monkeypatch):
    with rdb.connect(relay.url, ca=ca, timeout=PATIENCE_SECONDS) as db:
        program = transfers(db)
        source = db.collection(name)
        source.put("balance/ann", "100")
        relay.always(f"/txn/{name}-full", reject(507, "quota_exceeded"))
        # The first transfer must not become due again on a slow machine.
        now = time.time()
        monkeypatch.setattr(time, "time", lambda: now)

        for target in ["full", "free"]:
            source.transact(program["send"], target, "ann", f"{name}-{target}", "bob", 30)
        for _ in range(2):
            with source.queue("outbox").take(ttl=LONG, wait=0) as job:
                program["deliver"](job)

        assert db.collection(f"{name}-free").get("balance/bob").value == b"30"
        assert source.count("outbox.delayed/") == 1


def test_a_transfer_arrives_once_although_its_outbox_moves(cluster, ca, name):
    with rdb.connect(cluster.url(), ca=ca, timeout=PATIENCE_SECONDS) as db:
        program = transfers(db)
        source, moved, target = (db.collection(f"{name}-{number}") for number in range(3))
        source.put("balance/ann", "100")
        source.transact(program["send"], "t-1", "ann", target.name, "bob", 30)
        for row in source.scan():
            moved.put(row.key, row.value)

        for collection in [source, moved]:
            with collection.queue("outbox").take(ttl=LONG, wait=0) as job:
                program["deliver"](job)

        assert target.get("balance/bob").value == b"30"


def test_a_moved_prefix_keeps_its_rows_and_raises_its_fencing_tokens():
    with Cluster(1) as cluster:
        ca = cluster.certs / "ca.crt"
        with rdb.connect(cluster.url(), ca=ca, timeout=PATIENCE_SECONDS) as db:
            shop = db.collection("shop")
            shop.put("acme/session", "s", ttl=LONG)
            shop.queue("acme/mail").put("letter")
            for _ in range(20):
                shop.increment("other")
            with shop.lock("acme/locks/report", ttl=LONG) as old:
                pass

            variables = {
                "PATH": f"{BIN}:{os.environ['PATH']}",
                "RDBCTL_ENDPOINTS": cluster.url(),
                "RDBCTL_CACERT": str(ca),
                "RDBCTL_TIMEOUT": f"{PATIENCE_SECONDS}s",
            }
            script = recipe("Moving a prefix into a new collection", "sh")
            subprocess.run(["sh", "-ec", script], env=variables, check=True)

            acme = db.collection("acme")
            assert [row.key for row in shop.scan()] == ["other"]
            assert 0 < acme.get("acme/session").ttl <= LONG
            with acme.lock("acme/locks/report", ttl=LONG, wait=0) as new:
                assert new.token > old.token
            with acme.queue("acme/mail").take(ttl=LONG, wait=0) as job:
                assert job.value == b"letter"
