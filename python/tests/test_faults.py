"""Workers of both APIs make transfers, while they and the cluster's leaders fail."""

import contextlib
import itertools
import json
import os
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import rdb_client as rdb
from cluster import PATIENCE_SECONDS, Cluster, until
from proxy import proxy

JOBS = 2000
ROUNDS = 4
ACCOUNTS = [f"account/{number}" for number in range(30)]


def start(cleanup, command, **options):
    process = cleanup.enter_context(subprocess.Popen(command, **options))
    cleanup.callback(process.kill)
    return process


class Workers:
    """One process for each API and each way to the cluster."""

    def __init__(self, cleanup, ca, ways):
        self.cleanup = cleanup
        self.ca = ca
        self.kinds = list(itertools.product(["aio", "blocking"], ways))
        self.processes = [self.start(*kind) for kind in self.kinds]

    def start(self, api, endpoints):
        variables = os.environ | {"RDBCTL_ENDPOINTS": endpoints, "RDBCTL_CACERT": self.ca}
        command = [sys.executable, "-m", f"tests.{api}.worker"]
        return start(self.cleanup, command, env=variables, cwd=Path(__file__).parents[1])

    def replace(self):
        for process in self.processes:
            assert process.poll() is None
            process.kill()
        self.processes = [self.start(*kind) for kind in self.kinds]


def find_leader(cluster):
    def reported():
        with contextlib.suppress(OSError):
            return cluster.row("GET", "bank", "jobs").headers["Rdb-Leader"]

    return [node["name"] for node in cluster.nodes].index(until("a leader", reported))


def watch_completions(bank):
    """Returns the distinct keys among as many events as there are jobs."""
    with bank.watch("done/") as watch:
        return set(itertools.islice((event.key for batch in watch for event in batch.events), JOBS))


def wait_for_jobs(bank, count):
    """Checks the sum of the accounts until this many jobs are done."""

    def total(tx):
        return sum(int(tx.get(account).value) for account in ACCOUNTS)

    while (done := bank.count("done/")) < count:
        assert bank.transact(total) == 0
        until(f"more than {done} jobs", lambda: bank.count("done/") > done)
        time.sleep(0.1)


@pytest.mark.real_timeouts
def test_transfers_keep_their_sum_and_each_job_completes_once():
    generator = random.Random(1)
    jobs = [[*generator.sample(ACCOUNTS, 2), generator.randrange(1, 100)] for _ in range(JOBS)]
    expected = dict.fromkeys(ACCOUNTS, 0)
    for source, target, amount in jobs:
        expected[source] -= amount
        expected[target] += amount

    with Cluster(3) as cluster, proxy(cluster) as proxy_url, contextlib.ExitStack() as cleanup:
        ca = cluster.certs / "ca.crt"
        nodes = ",".join(map(cluster.url, range(3)))
        threads = cleanup.enter_context(ThreadPoolExecutor())
        db = cleanup.enter_context(rdb.connect(nodes, ca=ca, timeout=PATIENCE_SECONDS))
        bank = db.collection("bank")
        bank.transact(lambda tx: [tx.put(account, "0") for account in ACCOUNTS])
        watched = threads.submit(watch_completions, bank)
        workers = Workers(cleanup, ca, [nodes, proxy_url])

        share = JOBS // ROUNDS
        for number, first in enumerate(range(0, JOBS, share)):
            bank.queue("jobs").put(*map(json.dumps, jobs[first : first + share]))
            wait_for_jobs(bank, first + share // 5)

            leader = find_leader(cluster)
            cluster.signal(leader, signal.SIGSTOP if number % 2 else signal.SIGKILL)
            wait_for_jobs(bank, first + share // 2)
            workers.replace()
            if number % 2:
                cluster.signal(leader, signal.SIGCONT)
            else:
                node = cluster.nodes[leader]
                node["pid"] = start(cleanup, node["command"]).pid
        wait_for_jobs(bank, JOBS)

        assert {row.key: int(row.value) for row in bank.scan("account/")} == expected
        assert [row.value for row in bank.scan("done/")] == [b"1"] * JOBS
        assert [row.key for row in bank.scan("jobs")] == ["jobs"]
        assert int(bank.get("deliveries").value) > JOBS, "no fault has interrupted a job"
        assert len(watched.result(PATIENCE_SECONDS)) == JOBS
