"""The client of rdb. Start with `connect`."""

from .._errors import (
    AuthError,
    Compacted,
    ConditionFailed,
    Conflict,
    Error,
    LeaseLost,
    OutcomeUnknown,
    Rejected,
    Unavailable,
    WaitTimeout,
)
from .._rows import Batch, Event, Leader, Row
from ._client import Client, connect
from ._collection import Collection
from ._election import Election
from ._job import Job
from ._lease import Lease
from ._lock import Lock
from ._mirror import Mirror
from ._queue import Queue
from ._transaction import Transaction
from ._watch import Watch

__all__ = [
    "AuthError",
    "Batch",
    "Client",
    "Collection",
    "Compacted",
    "ConditionFailed",
    "Conflict",
    "Election",
    "Error",
    "Event",
    "Job",
    "Leader",
    "Lease",
    "LeaseLost",
    "Lock",
    "Mirror",
    "OutcomeUnknown",
    "Queue",
    "Rejected",
    "Row",
    "Transaction",
    "Unavailable",
    "WaitTimeout",
    "Watch",
    "connect",
]
