"""Runs the node behind the pytest fixtures."""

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

from ._settings import Settings, read_dev_cluster

# `rdb dev` rejects the ports of outgoing connections, which the system would pick.
PORTS = range(10_000, 20_000)

POLL_SECONDS = 0.05


@contextmanager
def run(binary: str, folder: Path) -> Iterator[Settings | None]:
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
