"""Transaction functions, with optimistic concurrency control.

A function reads one snapshot and buffers its writes. The commit checks that all that it has read is
unchanged, so the function appears to run at that instant.
"""

import inspect
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

from .. import _writes
from .._arguments import Data, as_keys, as_limit
from .._clock import Deadline, backoff
from .._conditions import Condition, Relation
from .._errors import Compacted, Conflict, OutcomeUnknown, Rejected, Unavailable
from .._keys import KeyRange, successor
from .._rows import Json, Row, decode, decode_row, encode
from .._writes import Write
from ._adapter import resolve, sleep
from ._lease import Lease, lifetime
from ._lock import Lock
from ._nesting import check_outside_function, inside_function
from ._routes import PAGE_ROWS, TXN_PARTS_MAX, Routes

# With longer pauses, a function that has lost a few times would rarely get another chance.
CONFLICT_PAUSE_MAX = 0.2


class Transaction:
    """The argument of a transaction function. Its writes take effect when the function returns."""

    def __init__(self, routes: Routes) -> None:
        self._routes = routes
        self._revision: int | None = None
        self._reads: dict[bytes, Row | None] = {}
        self._scanned: list[KeyRange] = []
        self._writes: dict[bytes, list[Write]] = {}
        self._conditions: list[Condition] = []
        self._has_returned = False
        self._has_lost_snapshot = False

    async def get(self, key: Data) -> Row | None:
        """Returns the row. A row with a buffered write has the new value, and version 0."""
        (row,) = await self.get_many([key])
        return row

    async def get_many(self, keys: Iterable[Data]) -> list[Row | None]:
        """Returns what `get` would for each key, with one request."""
        self._check_running()
        encoded = as_keys(keys)
        await self._load(encoded)

        rows = []
        for key in encoded:
            stored = self._reads.get(key)
            rows.append(
                _writes.overlay(self._writes[key], stored) if key in self._writes else stored
            )
        return rows

    async def scan(
        self,
        prefix: Data = "",
        *,
        start: Data | None = None,
        end: Data | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[Row]:
        """Yields rows in key order, as `get` returns them. Buffered pushes add no entries."""
        keys = KeyRange.of(prefix, start, end)
        wanted = as_limit(limit)
        # Only the part that the function consumes can conflict.
        slot = len(self._scanned)
        self._scanned.append(KeyRange(keys.start, keys.start))
        written = [key for key in self._writes if key in keys]

        rest = keys
        while wanted > 0 and not rest.is_empty:
            self._check_running()
            stored, covered = await self._read_page(rest, min(wanted + len(written), PAGE_ROWS))
            for key in sorted(stored.keys() | {key for key in written if key in covered}):
                self._reads[key] = stored.get(key)
                self._scanned[slot] = KeyRange(keys.start, successor(key))
                if row := await self.get(key):
                    yield row
                    wanted -= 1
                if wanted == 0:
                    return

            self._scanned[slot] = KeyRange(keys.start, covered.end)
            if covered.end is None:
                return
            rest = KeyRange(covered.end, keys.end)

    def put(
        self, key: Data, value: Data, *, ttl: float | None = None, lease: Lease | str | None = None
    ) -> None:
        """Replaces the row, including its TTL or lease."""
        self._add(_writes.put(key, value, lifetime(self._routes, ttl, lease)))

    def update(
        self,
        key: Data,
        value: Data | None = None,
        *,
        ttl: float | None = None,
        lease: Lease | str | None = None,
    ) -> None:
        """Changes an existing row's value or lifetime, and keeps the other."""
        self._add(_writes.update(key, value, lifetime(self._routes, ttl, lease)))

    def delete(self, key: Data) -> None:
        """Deletes the row, if it exists."""
        self._add(_writes.delete(key))

    def increment(
        self, key: Data, by: int = 1, *, ttl: float | None = None, lease: Lease | str | None = None
    ) -> None:
        """Adds to the row's number. That does not read it, and so causes no conflict."""
        self._add(_writes.increment(key, by, lifetime(self._routes, ttl, lease)))

    def push(
        self,
        key: Data,
        value: Data,
        *more: Data,
        ttl: float | None = None,
        lease: Lease | str | None = None,
    ) -> None:
        """Creates rows under the next numbers of the counter `key`, without a conflict."""
        self._add(_writes.push(key, (value, *more), lifetime(self._routes, ttl, lease)))

    def ensure(self, key: Data, op: Relation, number: int) -> None:
        """Makes the transaction raise `ConditionFailed` unless the row's number compares like this.

        It sees the function's earlier writes, as `get` does, but reads nothing, and so causes no
        conflict. The error comes after the function has ended. A missing row counts as 0.
        """
        self._check_running()
        condition = Condition.of(key, op, number)
        self._conditions.append(condition.after(self._writes.get(condition.key, [])))

    def _check_running(self) -> None:
        if self._has_returned:
            raise RuntimeError("a transaction can only be used until its function returns")

    def _add(self, write: Write) -> None:
        self._check_running()
        _writes.add(self._writes.setdefault(write.key, []), write)

    @contextmanager
    def _reading_snapshot(self) -> Iterator[None]:
        """Records a compaction, because the function may catch the error."""
        try:
            yield
        except Compacted:
            self._has_lost_snapshot = True
            raise

    async def _load(self, keys: list[bytes]) -> None:
        """Reads these rows of the snapshot, except those that a write has replaced."""
        replaced = {
            key for key in keys if key in self._writes and self._writes[key][0].replaces_row
        }
        needed = [key for key in dict.fromkeys(keys) if key not in replaced]

        while missing := [key for key in needed if key not in self._reads]:
            with self._reading_snapshot():
                rows, revision = await self._routes.get_many(missing, self._revision)
            if self._pin(revision):
                self._reads.update(zip(missing, rows, strict=True))

    async def _read_page(self, keys: KeyRange, limit: int) -> tuple[dict[bytes, Row], KeyRange]:
        """Returns the first rows in the snapshot, and the range in which it has no others."""
        # At revision 0, the collection did not exist.
        while (revision := self._revision) != 0:
            read = {"range": keys.as_json() | {"limit": limit, "revision": revision}}
            with self._reading_snapshot():
                (page,), current = await self._routes.read([read])
            if self._pin(revision or current):
                rows = {decode(row, "key"): decode_row(row) for row in page["rows"]}
                return rows, KeyRange(keys.start, successor(max(rows))) if page["more"] else keys
        return {}, keys

    def _pin(self, revision: int | None) -> bool:
        """Returns whether a read is part of the snapshot. Concurrent first reads may differ."""
        if self._revision is None:
            self._revision = revision
        return self._revision == revision

    async def _call(self, function: Callable[["Transaction"], object]) -> object:
        try:
            with inside_function():
                return await resolve(function(self))
        except (Compacted, OutcomeUnknown, Unavailable):
            raise
        except Exception:
            await self._prefer_failed_ensure()
            raise
        finally:
            self._has_returned = True

    async def _prefer_failed_ensure(self) -> None:
        """Raises the error of an `ensure` that would have ended the function before another one."""
        if self._conditions:
            with suppress(Unavailable):
                await self._check_conditions()

    async def _commit(self, fence: Lock | None) -> bool:
        """Returns false after a conflict."""
        if self._has_lost_snapshot:
            return False
        # The snapshot was current during the call, so reads alone need no check.
        if not (self._writes or self._conditions or fence):
            return True

        if any(condition.always_fails for condition in self._conditions):
            await self._check_conditions()

        _check_size(len(self._writes), "writes")
        try:
            operations = [await self._merged(key) for key in self._writes]
        except Rejected:
            await self._prefer_failed_ensure()
            raise

        compare = self._comparisons() + (fence.lease._fence if fence else [])
        _check_size(len(compare), "comparisons, one for each row that it reads")
        if fence:
            fence._check()

        txn = {"compare": compare, "then": operations}
        outcome = await self._routes.txn(txn, writes=bool(operations))
        if not outcome["succeeded"]:
            await self._raise_unless_conflict(fence, outcome["revision"])
        return bool(outcome["succeeded"])

    async def _merged(self, key: bytes) -> Json:
        pending = self._writes[key]
        if len(pending) == 1:
            return pending[0].as_json()
        await self._load([key])
        return _writes.merge(pending, self._reads.get(key)).as_json()

    def _comparisons(self) -> list[Json]:
        # A range finds new and changed rows. A deleted one needs the comparison of its key.
        unchanged = {"version": self._revision, "op": "<="}
        ranges = [keys.as_json() | unchanged for keys in self._scanned if not keys.is_empty]
        versions = {key: row.version if row else 0 for key, row in self._reads.items()}
        rows = [encode(key=key) | {"version": version} for key, version in versions.items()]
        numbers = [part for condition in self._conditions for part in condition.comparisons()]
        return rows + ranges + numbers

    async def _raise_unless_conflict(self, fence: Lock | None, failed_at: int) -> None:
        if fence:
            await fence.lease._verify_fence()
            fence._check()

        self._pin(failed_at)
        await self._check_conditions()

    async def _check_conditions(self) -> None:
        """Raises the error of the first condition that fails.

        A condition may follow from the function's reads, so it must fail in their snapshot.
        """
        keys = [condition.key for condition in self._conditions if condition.written is None]
        with self._reading_snapshot():
            rows, _ = await self._routes.get_many(keys, self._revision)

        stored = dict(zip(keys, rows, strict=True))
        for condition in self._conditions:
            if failure := condition.failure(stored.get(condition.key)):
                raise failure


async def run(
    routes: Routes, function: Callable[[Transaction], object], fence: Lock | None
) -> object:
    """Runs the function until it commits. An unknown commit raises, and is never run again."""
    if not isinstance(fence, Lock | None):
        raise TypeError(f"fence must be a Lock from a with block, not {type(fence).__name__}")
    if fence and fence.lease._routes.collection != routes.collection:
        raise ValueError("a fence must be in the transaction's collection; use its token elsewhere")

    check_outside_function()

    deadline = Deadline(routes.session.settings.timeout)
    conflicts = 0
    while True:
        tx = Transaction(routes)
        try:
            result = await tx._call(function)
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError("a transaction function must not return a generator; use a list")
            if await tx._commit(fence):
                return result
        except Compacted:
            if not tx._has_lost_snapshot:
                raise

        await sleep(min(backoff(conflicts, CONFLICT_PAUSE_MAX), deadline.remaining))
        conflicts += 1
        if deadline.has_passed:
            advice = "read fewer rows, or use ensure and increment"
            raise Conflict("conflict", f"the transaction conflicted {conflicts} times; {advice}")


def _check_size(count: int, parts: str) -> None:
    if count > TXN_PARTS_MAX:
        limit = f"a transaction has at most {TXN_PARTS_MAX} {parts}"
        raise Rejected("too_large", f"{limit}; this one needs {count}")
