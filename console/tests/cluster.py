"""Runs a real cluster with `rdb dev`, and talks to it as a client other than the console."""

import contextlib
import http.client
import json
import os
import random
import signal
import socket
import ssl
import subprocess
import tempfile
import time
from pathlib import Path
from urllib.parse import quote, urlencode

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("BIN", ROOT / "target/debug")).resolve()

# Only a failing test waits this long.
PATIENCE_SECONDS = 60

# Below the ports of tests/cluster and the ephemeral ones.
PORTS = range(9100, 9900, 20)


def until(what, condition):
    """Returns the first true result of `condition`. `what` may be a function."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"waited in vain for {what() if callable(what) else what}")
        time.sleep(0.05)
    return result


def free_ports():
    """Returns the first of a block of unused ports."""
    for first in random.sample(PORTS, len(PORTS)):
        with contextlib.suppress(OSError), contextlib.ExitStack() as sockets:
            for port in range(first, first + PORTS.step):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise AssertionError("no ports are free")


class Cluster:
    """A context manager. `token` authenticates its requests."""

    def __init__(self, nodes, *flags):
        self.flags = [f"--nodes={nodes}", *flags]
        self.token = None

    def __enter__(self):
        with contextlib.ExitStack() as cleanup:
            self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
            self.data = self.folder / "dev"
            self.port = free_ports()
            log = self.folder / "dev.log"
            ports = [f"--https-port={self.port}", f"--peer-port={self.port + 10}"]
            command = [BIN / "rdb", "dev", "--data-dir", self.data, *ports, *self.flags]
            with log.open("w") as output:
                dev = subprocess.Popen(command, stdout=output, stderr=output)
            self.nodes = []
            cleanup.callback(self._stop, dev)
            report = self.data / "dev.json"
            until(log.read_text, lambda: report.exists() or dev.poll() is not None)
            assert report.exists(), log.read_text()
            self.nodes = json.loads(report.read_text())["nodes"]
            self.certs = self.data / "certs"
            self.tls = ssl.create_default_context(cafile=self.certs / "ca.crt")
            self.cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *_):
        self.cleanup.close()

    def _stop(self, dev):
        # The data is discarded, so an orderly stop would only take time.
        for node in range(len(self.nodes)):
            self.signal(node, signal.SIGKILL)
        dev.terminate()
        dev.wait()

    def url(self, node=0):
        return f"https://localhost:{self.port + node}"

    def signal(self, node, number):
        if pid := self.nodes[node]["pid"]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        if number == signal.SIGKILL:
            self.nodes[node]["pid"] = None

    def rdbctl(self, *arguments, node=0, stdin=None):
        environment = {"RDBCTL_TOKEN": self.token} if self.token else {}
        endpoint = ["--endpoints", self.url(node), "--cacert", self.certs / "ca.crt"]
        command = [BIN / "rdbctl", *endpoint, *arguments]
        done = subprocess.run(command, env=environment, input=stdin, capture_output=True, text=True)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        return done.stdout.strip()

    def enable_auth(self):
        operator = ["--cert", self.certs / "admin.crt", "--key", self.certs / "admin.key"]
        self.token = self.rdbctl("auth", "enable", "--closed", *operator)

    def request(self, method, path, body=None, **query):
        """Returns the response, with its body in `data`. It retries server errors."""
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        headers["Idempotency-Key"] = os.urandom(8).hex()

        def attempt():
            connection = http.client.HTTPSConnection("localhost", self.port, context=self.tls)
            with contextlib.closing(connection):
                connection.request(method, f"{path}?{urlencode(query)}", body, headers)
                response = connection.getresponse()
                response.data = response.read()
            return response.status < 500 and response

        return until(f"{method} {path} to be served", attempt)

    def json(self, method, path, body=None, **query):
        response = self.request(method, path, body and json.dumps(body), **query)
        assert response.status < 300, response.data
        return json.loads(response.data or "null")

    def create(self, collection, layout="hashed"):
        self.json("PUT", f"/v1/collections/{quote(collection, safe='')}", {"layout": layout})

    def row(self, method, collection, key, value=None, **query):
        body = value.encode() if isinstance(value, str) else value
        return self.request(method, f"/v1/kv/{quote(collection, safe='')}", body, key=key, **query)

    def put(self, collection, key, value, **lifetime):
        """Returns the row's version."""
        response = self.row("PUT", collection, key, value, **lifetime)
        assert response.status == 204, response.data
        return response.headers["Rdb-Version"]

    def get(self, collection, key):
        response = self.row("GET", collection, key)
        return None if response.status == 404 else response.data

    def load(self, collection, rows):
        lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in rows)
        self.rdbctl("import", "--format=jsonl", "--into", collection, stdin=lines)

    def grant(self, collection, ttl_ms=600_000):
        return self.json("POST", f"/v1/leases/{quote(collection, safe='')}", ttl_ms=ttl_ms)["lease"]

    def contend(self, collection, lock, value=""):
        """Joins a lock's queue without waiting for the lock, and returns the lease."""
        lease = self.grant(collection)
        self.put(collection, f"{lock}/{lease}", value, lease=lease)
        return lease
