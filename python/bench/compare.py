"""Compares this client on rdb with stock clients on etcd, and prints a table.

docs/internals/performance.md has the method. `rdb` and `etcd` must be in PATH.
"""

import base64
import multiprocessing
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import etcd3
import etcd3gw

import rdb_client as rdb

RDB_PORT = 19400
ETCD_PORT = 19420
ROUNDS = 3
SECONDS = 2
VALUE = "v" * 100

Step = Callable[[], object]


def text64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class EtcdQueue:
    """The recipe of this client's queue, with etcd3gw. It does not renew its leases."""

    def __init__(self, name: str) -> None:
        self.client = etcd3gw.client(port=ETCD_PORT)
        self.name = name

    def key(self, kind: str, job: str) -> dict[str, str]:
        return {"key": text64(f"{self.name}/{kind}/{job}")}

    def fill(self, jobs: int) -> None:
        for first in range(0, jobs, 100):
            keys = [self.key("jobs", f"{number:020}") for number in range(first, first + 100)]
            puts = [{"request_put": key | {"value": text64(VALUE)}} for key in keys]
            self.client.transaction({"success": puts})

    def complete_one(self) -> None:
        lease = self.client.lease(ttl=30)
        job = None
        while job is None:
            free = self.list_free()
            claims = (self.claim(free[at : at + 8], lease.id) for at in range(0, len(free), 8))
            job = next(filter(None, claims), None)

        fence = self.key("claims", job) | {"target": "LEASE", "lease": lease.id}
        deletes = [{"request_delete_range": self.key(kind, job)} for kind in ("jobs", "claims")]
        assert self.client.transaction({"compare": [fence], "success": deletes})["succeeded"]
        lease.revoke()

    def list_free(self) -> list[str]:
        reads = []
        for kind in ("jobs", "claims"):
            page = {"range_end": self.key(kind, "~")["key"], "limit": 32, "keys_only": True}
            reads.append({"request_range": self.key(kind, "") | page})
        responses = self.client.transaction({"success": reads})["responses"]

        pages = [response["response_range"].get("kvs", []) for response in responses]
        jobs, claims = ({base64.b64decode(row["key"])[-20:] for row in page} for page in pages)
        assert jobs, "the queue is too short for this machine"
        return [job.decode() for job in sorted(jobs - claims)]

    def claim(self, jobs: list[str], lease: int) -> str | None:
        txn: dict[str, Any] = {}
        created = {"target": "CREATE", "create_revision": 0}
        for job in reversed(jobs):
            row = self.key("jobs", job)
            claim = self.key("claims", job)
            txn = {
                "compare": [row | created | {"result": "GREATER"}, claim | created],
                "success": [{"request_put": claim | {"lease": lease}}, {"request_range": row}],
                "failure": [{"request_txn": txn}],
            }

        outcome = self.client.transaction(txn)
        for job in jobs:
            if outcome.get("succeeded"):
                return job
            outcome = outcome["responses"][0]["response_txn"]
        return None


def rdb_queue(name: str, jobs: int) -> Step:
    queue = rdb.connect().collection("bench").queue(name)
    for _ in range(0, jobs, 1000):
        queue.put(*[VALUE] * 1000)

    def complete_one() -> None:
        with queue.take(wait=0) as job:
            job.complete()

    return complete_one


def etcd_queue(name: str, jobs: int) -> Step:
    queue = EtcdQueue(name)
    queue.fill(jobs)
    # The workers must not share a connection.
    queue.client.session.close()
    return queue.complete_one


def rate(step: Step) -> float:
    steps = 0
    start = time.monotonic()
    while (elapsed := time.monotonic() - start) < SECONDS:
        step()
        steps += 1
    return steps / elapsed


def forked_rate(step: Step, workers: int) -> float:
    context = multiprocessing.get_context("fork")
    barrier = context.Barrier(workers, timeout=60)
    rates = context.Queue()

    def work() -> None:
        step()
        barrier.wait()
        rates.put(rate(step))

    for _ in range(workers):
        context.Process(target=work, daemon=True).start()
    return sum(rates.get(timeout=60) for _ in range(workers))


def print_row(label: str, steps: list[Step], workers: int | None = None) -> None:
    """Measures the steps in turn, and prints their medians."""
    rounds = [
        [forked_rate(step, workers) if workers else rate(step) for step in steps]
        for _ in range(ROUNDS)
    ]
    cells = [f"{statistics.median(rates):,.0f}" for rates in zip(*rounds, strict=True)]
    print("|", " | ".join([label, *cells, "-"][:4]), "|", flush=True)


@contextmanager
def servers() -> Iterator[None]:
    """Runs three nodes of each system in the working directory."""
    commands = [f"rdb dev --nodes=3 --https-port={RDB_PORT} --peer-port={RDB_PORT + 10}"]
    peers = [f"http://127.0.0.1:{ETCD_PORT + 10 + member}" for member in range(3)]
    cluster = ",".join(f"{member}={peer}" for member, peer in enumerate(peers))
    for member, peer in enumerate(peers):
        url = f"http://127.0.0.1:{ETCD_PORT + member}"
        commands.append(
            f"etcd --name={member} --initial-cluster={cluster} --log-level=fatal "
            f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} "
            f"--listen-client-urls={url} --advertise-client-urls={url} --snapshot-count=10000"
        )

    with ExitStack() as cleanup:
        processes = []
        for command in commands:
            process = subprocess.Popen(command.split(), stdout=subprocess.DEVNULL)
            processes.append(cleanup.enter_context(process))
            cleanup.callback(process.terminate)
        time.sleep(3)
        while not Path("rdb-dev/dev.json").exists() and processes[0].poll() is None:
            time.sleep(0.1)
        assert all(process.poll() is None for process in processes), "a server did not start"
        yield


def main() -> None:
    print("| per second | rdb-client | etcd3gw | etcd3 |\n|---|---|---|---|")
    for workers, jobs in [(1, 5_000), (16, 5_000), (1, 100_000)]:
        name = f"queue-{workers}-{jobs}"
        steps = [rdb_queue(name, jobs), etcd_queue(name, jobs)]
        print_row(f"jobs of {jobs:,}, workers: {workers}", steps, workers)

    # These come last, because a process that uses gRPC cannot fork.
    ours = rdb.connect().collection("bench")
    clients = [ours, etcd3gw.client(port=ETCD_PORT), etcd3.client(port=ETCD_PORT)]
    print_row("puts", [partial(client.put, "key", VALUE) for client in clients])
    print_row("gets", [partial(client.get, "key") for client in clients])


if __name__ == "__main__":
    # The user's settings must not lead to another cluster.
    for variable in [name for name in os.environ if name.startswith(("RDB", "ETCD"))]:
        del os.environ[variable]
    with tempfile.TemporaryDirectory() as folder, chdir(folder), servers():
        main()
