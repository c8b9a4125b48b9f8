"""Runs programs, and waits for conditions."""

import shlex
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Only a failing test waits this long.
TIMEOUT_SECONDS = 300


class CommandError(AssertionError):
    """A program has failed. `output` is what it printed."""

    def __init__(self, command, output):
        super().__init__(f"`{shlex.join(command)}` failed:\n{output}")
        self.output = output


def run(*command, stdin="", env=None):
    """Runs a program in the repository's root, and returns its standard output."""
    command = [str(argument) for argument in command]
    # The program's own timeout expires first, because its message says more.
    timeout = 2 * TIMEOUT_SECONDS
    result = subprocess.run(
        command, input=stdin, env=env, cwd=ROOT, text=True, capture_output=True, timeout=timeout
    )
    if result.returncode != 0:
        raise CommandError(command, result.stdout + result.stderr)
    return result.stdout


def eventually(check, interval=1):
    """Calls `check` until it passes its assertions and has no I/O error. Returns its result."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(interval)
