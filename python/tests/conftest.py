"""The servers that tests share."""

import os
import socket
import threading
import time
from types import SimpleNamespace

import pytest

from cluster import PATIENCE_SECONDS, Cluster
from proxy import certificate, proxy
from rdb_client import _addresses, _retries

from .relay import Relay


@pytest.fixture(autouse=True)
def isolated(monkeypatch, tmp_path):
    """Hides the user's own cluster."""
    monkeypatch.chdir(tmp_path)
    for variable in [variable for variable in os.environ if variable.startswith("RDBCTL_")]:
        monkeypatch.delenv(variable)


@pytest.fixture(autouse=True)
def patient(request, monkeypatch):
    """Keeps a busy machine from adding retries and failed cleanups to those that a test plans."""
    if not request.node.get_closest_marker("real_timeouts"):
        monkeypatch.setattr(_retries, "FIRST_ATTEMPT_SECONDS", PATIENCE_SECONDS)
        monkeypatch.setattr(_retries, "CLEANUP_SECONDS", PATIENCE_SECONDS)
        monkeypatch.setattr(_addresses, "SLOW_SECONDS", PATIENCE_SECONDS)
        monkeypatch.setattr(_addresses, "SKIP_SECONDS", PATIENCE_SECONDS)


@pytest.fixture(scope="session")
def cluster():
    with Cluster(3) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def proxy_url(cluster):
    with proxy(cluster) as url:
        yield url


@pytest.fixture(scope="session")
def secured():
    """Another cluster, which has access control."""
    with Cluster(1) as cluster:
        cluster.enable_auth()
        yield cluster


@pytest.fixture
def ca(cluster):
    return cluster.certs / "ca.crt"


@pytest.fixture
def name():
    """The name of a missing collection."""
    return os.urandom(8).hex()


@pytest.fixture
def relay(cluster):
    with Relay(cluster, certificate(cluster.certs)) as relay:
        yield relay


@pytest.fixture
def other_relay(cluster):
    with Relay(cluster, certificate(cluster.certs)) as relay:
        yield relay


@pytest.fixture
def closed_port():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"https://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def silent_port():
    """Accepts connections but never reads them, like a paused node."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"https://127.0.0.1:{listener.getsockname()[1]}"


@pytest.fixture
def dns(monkeypatch):
    """Decides what `localhost` resolves to for the client. Without `ips`, its lookups fail."""
    dns = SimpleNamespace(ips=["127.0.0.1"], responds=threading.Event(), lookups=0)
    real = socket.getaddrinfo

    def getaddrinfo(host, port, *arguments, **options):
        if host != "localhost":
            return real(host, port, *arguments, **options)
        dns.lookups += 1
        dns.responds.wait()
        if not dns.ips:
            raise socket.gaierror("no such name")
        return [entry for ip in dns.ips for entry in real(ip, port, type=socket.SOCK_STREAM)]

    dns.responds.set()
    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield dns
    dns.responds.set()


@pytest.fixture
def suspend(monkeypatch):
    """Returns a function that advances only the clock that counts a suspension of the machine."""
    suspensions = []
    real = time.clock_gettime

    def clock_gettime(clock):
        return real(clock) + (sum(suspensions) if clock == time.CLOCK_BOOTTIME else 0)

    monkeypatch.setattr(time, "clock_gettime", clock_gettime)
    return suspensions.append
