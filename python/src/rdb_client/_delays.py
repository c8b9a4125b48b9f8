"""The rows of a queue's delayed jobs, and the transaction that returns due ones to the queue.

A delayed job of the queue `mail` is the row `mail.delayed/at-TIME/ID`, so these rows sort by the
microsecond at which they are due. A job that has never been in the queue has a random name instead
of an id.
"""

import hashlib
import math
import os
import re
import time

from . import _writes
from ._arguments import as_header, as_key, as_seconds
from ._keys import KeyRange, entry_key
from ._rows import Json, Row, encode

TIME_DIGITS = 18
MICROSECONDS = 1_000_000

# One transaction moves at most this much, or else a single job.
MOVE_JOBS_MAX = 100
MOVE_BYTES_MAX = 1 << 18

# As long as a node remembers an idempotency key.
MARKER_TTL_MS = 600_000


class Delays:
    """The delayed jobs of one queue."""

    def __init__(self, queue: bytes) -> None:
        self._queue = queue
        self._prefix = queue + b".delayed/at-"
        self._pattern = re.compile(re.escape(self._prefix) + rb"(\d+)/(?:(\d+)|new-[\w-]+)")
        self.keys = KeyRange.of(self._prefix)

    def due_keys(self) -> KeyRange:
        return KeyRange(self._prefix, self._at(time.time()))

    def due_time(self, key: bytes) -> float:
        """Returns when the row's job is due, which is never for any other row."""
        match = self._pattern.fullmatch(key)
        return int(match[1]) / MICROSECONDS if match else math.inf

    def retry_key(self, job_id: str, after: float) -> bytes:
        return b"%s/%s" % (self._after(after, "after"), job_id.encode())

    def put_txn(self, values: list[bytes], delay: float, idempotency_key: str | None) -> Json:
        """Returns the transaction that adds new jobs."""
        stem = b"%s/new-%s" % (self._after(delay, "delay"), os.urandom(12).hex().encode())
        puts = [_writes.put(b"%s-%04d" % (stem, at), value, {}) for at, value in enumerate(values)]
        if idempotency_key is None:
            return {"then": [put.as_json() for put in puts]}

        # A node would reject the key of a repeated call, which has another time in its request.
        call = repr((as_header(idempotency_key, "idempotency_key"), values)).encode()
        marker = b"%s.keys/%s" % (self._queue, hashlib.sha256(call).hexdigest().encode())
        puts.append(_writes.put(marker, b"", {"ttl_ms": MARKER_TTL_MS}))
        is_first = encode(key=marker) | {"created": 0}
        return {"compare": [is_first], "then": [put.as_json() for put in puts]}

    def move_txn(self, due: list[Row]) -> Json:
        """Returns the transaction that moves the first of these jobs, unless another worker has."""
        compare: list[Json] = []
        operations = []
        new_values = []
        size = 0
        for row in due:
            key = as_key(row.key)
            match = self._pattern.fullmatch(key)
            size += len(row.value)
            if match is None or (compare and size > MOVE_BYTES_MAX):
                break

            compare.append(encode(key=key) | {"version": row.version})
            operations.append(_writes.delete(key).as_json())
            if match[2]:
                operations.append(self._return_job(match[1], int(match[2]), row.value))
            else:
                new_values.append(row.value)

        if new_values:
            operations.append(_writes.push(self._queue, tuple(new_values), {}).as_json())
        return {"compare": compare, "then": operations}

    def _return_job(self, due: bytes, number: int, value: bytes) -> Json:
        """After a restore, another job may have this id. The delayed one then becomes a new job."""
        entry = entry_key(self._queue, number)
        renamed = b"%s%s/new-%d" % (self._prefix, due, number)
        then, otherwise = ([_writes.put(key, value, {}).as_json()] for key in (entry, renamed))
        is_free = encode(key=entry) | {"created": 0}
        return {"txn": {"compare": [is_free], "then": then, "else": otherwise}}

    def _after(self, delay: float, name: str) -> bytes:
        due = time.time() + (0 if delay == 0 else as_seconds(delay, name))
        if due * MICROSECONDS >= 10**TIME_DIGITS:
            raise ValueError(f"{name} is too long: {delay} seconds")
        return self._at(due)

    def _at(self, seconds: float) -> bytes:
        return b"%s%0*d" % (self._prefix, TIME_DIGITS, round(seconds * MICROSECONDS))
