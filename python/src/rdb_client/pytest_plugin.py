"""pytest fixtures that run an application's tests against a real node."""

import os
import random
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

import pytest

from . import Client, Collection
from ._settings import Settings, read_dev_cluster

# `rdb dev` rejects the ports of outgoing connections, which the system would pick.
PORTS = range(10_000, 20_000)

# Another process may take a free port before the node does.
START_ATTEMPTS = 3
POLL_SECONDS = 0.05


def pytest_addoption(parser: pytest.Parser) -> None:
    description = "the rdb program that the fixture rdb_db starts (default: the one in PATH)"
    parser.addoption("--rdb-binary", default="rdb", metavar="FILE", help=description)


@pytest.fixture(scope="session")
def rdb_db(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Client]:
    """A client of a one-node cluster that all tests share."""
    name = os.path.expanduser(pytestconfig.getoption("--rdb-binary"))
    # A test may have changed the working directory.
    path = pytestconfig.invocation_params.dir / name if os.sep in name else name
    binary = shutil.which(str(path))
    if binary is None:
        advice = "add rdb to PATH, or pass --rdb-binary=FILE"
        pytest.fail(f"cannot find the program {name}; {advice}", pytrace=False)

    for _ in range(START_ATTEMPTS):
        folder = tmp_path_factory.mktemp("rdb")
        with _dev_cluster(binary, folder) as settings:
            if settings:
                with Client(settings) as client:
                    yield client
                return
    pytest.fail(f"rdb dev did not start:\n{(folder / 'log').read_text()}", pytrace=False)


@pytest.fixture
def rdb_collection(rdb_db: Client) -> Iterator[Collection]:
    """An empty ordered collection, which is dropped after the test."""
    collection = rdb_db.create_collection(f"test-{os.urandom(8).hex()}")
    yield collection
    rdb_db.drop_collection(collection.name)


@contextmanager
def _dev_cluster(binary: str, folder: Path) -> Iterator[Settings | None]:
    """Runs `rdb dev`, and yields its settings, or `None` if it has given up."""
    data = folder / "data"
    command = [binary, "dev", "--nodes=1", f"--data-dir={data}", *_port_flags()]
    # The settings of a real cluster, such as its backup destination, must not apply.
    variables = {name: value for name, value in os.environ.items() if not name.startswith("RDB_")}

    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
    try:
        while not (settings := read_dev_cluster(data / "dev.json")) and process.poll() is None:
            time.sleep(POLL_SECONDS)
        yield settings
    finally:
        process.terminate()
        process.wait()
        shutil.rmtree(data, ignore_errors=True)


def _port_flags() -> list[str]:
    # The tests may have given the global generator the same seed in all their processes.
    https, peer = islice(filter(_is_free, random.SystemRandom().sample(PORTS, 1000)), 2)
    return [f"--https-port={https}", f"--peer-port={peer}"]


def _is_free(port: int) -> bool:
    with suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False
