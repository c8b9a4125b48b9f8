"""Keeps a transaction function from writing past its transaction.

Such a write would stay if the transaction fails, and be repeated whenever the function runs again.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass


@dataclass
class _Run:
    # A task that the function starts inherits the variable, and may outlive the function.
    has_ended: bool = False


_current: ContextVar[_Run | None] = ContextVar("rdb_client.transaction", default=None)


@contextmanager
def inside_function() -> Iterator[None]:
    """Marks this thread or task as running a transaction function."""
    run = _Run()
    outer = _current.set(run)
    try:
        yield
    finally:
        run.has_ended = True
        _current.reset(outer)


def check_outside_function() -> None:
    """Raises if this thread or task is running a transaction function."""
    run = _current.get()
    if run and not run.has_ended:
        raise RuntimeError(
            "a write or a transaction inside a transaction function would commit on its own, and "
            "again with each run; write through tx, or after transact has returned"
        )
