"""The handle of a collection."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from typing import Any, TypeAlias, TypeVar, TypeVarTuple, overload

from .. import _writes
from .._arguments import Data, as_integer, as_key, as_keys, as_limit, as_text
from .._errors import Rejected
from .._keys import KeyRange, entry_key, entry_number
from .._rows import Json, Row, decode_row
from . import _deletion, _lease, _lock, _single_write, _transaction
from ._block import Block
from ._election import Election
from ._lease import Lease, lifetime
from ._lock import Lock
from ._mirror import Mirror
from ._queue import Queue
from ._routes import Routes
from ._transaction import Transaction
from ._watch import Watch

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

NoneIfUnreadable: TypeAlias = Any
"""`None` for a client that may write a row but not read it. Others need not check for that."""


class Collection:
    """A named set of rows. Times are in seconds.

    A write takes effect once, although the client retries it. With an `idempotency_key`, the
    application can also repeat it for ten minutes, and gets the first result.
    """

    def __init__(self, routes: Routes) -> None:
        self._routes = routes

    def __repr__(self) -> str:
        return f"<Collection {self.name!r}>"

    @property
    def name(self) -> str:
        return self._routes.collection

    async def get(self, key: Data, *, revision: int | None = None) -> Row | None:
        """Returns the row, if it exists now, or existed at a revision of an ordered collection."""
        if revision is not None:
            revision = as_integer(revision, "revision", least=1)
        return await self._routes.get(as_key(key), revision)

    async def get_many(self, keys: Iterable[Data]) -> list[Row | None]:
        """Returns one result for each key. In an ordered collection, they are a snapshot."""
        encoded = as_keys(keys)
        try:
            rows, _ = await self._routes.get_many(encoded, None)
            return rows
        except Rejected as error:
            if error.code != "needs_ordered":
                raise
        return await self._routes.get_each(encoded)

    async def scan(
        self,
        prefix: Data = "",
        *,
        start: Data | None = None,
        end: Data | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[Row]:
        """Yields rows in key order, without `end`. An ordered collection gives a snapshot."""
        async for page in self._routes.pages(KeyRange.of(prefix, start, end), as_limit(limit)):
            for row in page["rows"]:
                yield decode_row(row)

    async def count(
        self, prefix: Data = "", *, start: Data | None = None, end: Data | None = None
    ) -> int:
        """Returns the number of rows that `scan` would yield."""
        keys = KeyRange.of(prefix, start, end)
        if keys.is_empty:
            return 0
        response = await self._routes.list_page(keys, count="true")
        return int(response["count"])

    async def tail(self, key: Data, count: int) -> list[Row]:
        """Returns those of the last `count` pushed entries that still exist, newest first."""
        key = as_key(key)
        count = as_integer(count, "count", least=0)
        counter = await self.get(key)
        end = _writes.expect_number(key, counter.value if counter else None) + 1

        rows = self.scan(start=entry_key(key, max(end - count, 1)), end=entry_key(key, end))
        entries = [row async for row in rows if entry_number(key, as_key(row.key))]
        return entries[::-1]

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: float | None = None,
        lease: Lease | str | None = None,
        if_absent: bool = False,
        if_version: int | None = None,
        idempotency_key: str | None = None,
    ) -> int:
        """Replaces the row, including its TTL or lease, and returns its version.

        Raises `ConditionFailed` unless `if_absent` or `if_version` holds.
        """
        if if_absent and if_version is not None:
            raise ValueError("give either if_absent or if_version")
        write = _writes.put(key, value, lifetime(self._routes, ttl, lease))
        result = await self._write(write, idempotency_key, 0 if if_absent else if_version)
        return int(result["version"])

    async def update(
        self,
        key: Data,
        value: Data | None = None,
        *,
        ttl: float | None = None,
        lease: Lease | str | None = None,
        idempotency_key: str | None = None,
    ) -> int:
        """Changes an existing row's value or lifetime, keeps the other, and returns its version."""
        write = _writes.update(key, value, lifetime(self._routes, ttl, lease))
        result = await self._write(write, idempotency_key)
        return int(result["version"])

    async def delete(
        self, key: Data, *, if_version: int | None = None, idempotency_key: str | None = None
    ) -> bool:
        """Deletes the row, and returns whether it existed."""
        result = await self._write(_writes.delete(key), idempotency_key, if_version)
        return bool(result["deleted"])

    async def delete_prefix(self, prefix: Data) -> int:
        """Deletes the rows with this prefix, and returns their number.

        It is not atomic, so rows that are written meanwhile may stay.
        """
        return await _deletion.Deletion(self._routes).run(KeyRange.of(as_key(prefix, "prefix")))

    async def increment(
        self,
        key: Data,
        by: int = 1,
        *,
        ttl: float | None = None,
        lease: Lease | str | None = None,
        idempotency_key: str | None = None,
    ) -> int | NoneIfUnreadable:
        """Adds to the row's number, and returns the sum. Only a new row gets `ttl` or `lease`."""
        write = _writes.increment(key, by, lifetime(self._routes, ttl, lease))
        result = await self._write(write, idempotency_key)
        return int(result["value"]) if result.get("value") else None

    async def push(
        self,
        key: Data,
        value: Data,
        *more: Data,
        ttl: float | None = None,
        lease: Lease | str | None = None,
        idempotency_key: str | None = None,
    ) -> str | NoneIfUnreadable:
        """Creates rows under the next numbers of the counter `key`, and returns the last key."""
        write = _writes.push(key, (value, *more), lifetime(self._routes, ttl, lease))
        result = await self._write(write, idempotency_key)
        return as_text(entry_key(write.key, int(result["value"]))) if "value" in result else None

    @overload
    async def transact(
        self,
        function: Callable[[Transaction, *Arguments], Awaitable[T]],
        *arguments: *Arguments,
        fence: Lock | None = None,
    ) -> T: ...

    @overload
    async def transact(
        self,
        function: Callable[[Transaction, *Arguments], T],
        *arguments: *Arguments,
        fence: Lock | None = None,
    ) -> T: ...

    async def transact(
        self,
        function: Callable[[Transaction, *Arguments], object],
        *arguments: *Arguments,
        fence: Lock | None = None,
    ) -> object:
        """Runs `function(tx, *arguments)` as one transaction, and returns its result.

        After a conflict, the function runs again, so it must have no side effects.
        With a `fence`, the transaction commits only while that lock is held.
        """
        return await _transaction.run(self._routes, lambda tx: function(tx, *arguments), fence)

    async def txn(self, txn: Json, *, idempotency_key: str | None = None) -> Json:
        """Runs a transaction in the JSON form of `POST /v1/txn`, and returns the response."""
        if not isinstance(txn, dict):
            raise TypeError(f"txn must be a dict, not {type(txn).__name__}; see also transact")
        return await self._routes.txn(txn, writes=True, idempotency_key=idempotency_key)

    def watch(self, prefix: Data = "", *, cursor: str | int | None = None) -> Watch:
        """Yields the current rows and then their changes, or only the changes after `cursor`."""
        return Watch(self._routes, KeyRange.of(prefix), cursor, origins=True)

    async def mirror(self, prefix: Data = "", *, max_age: float | None = None) -> Mirror:
        """Loads the values of a prefix, and keeps them current in the background.

        During an outage, reads return the last values, or raise `Unavailable` after `max_age`.
        Once the credentials have been rejected for a minute, they raise `AuthError`.
        """
        mirror = Mirror(self._routes, KeyRange.of(prefix), max_age)
        await mirror._load()
        return mirror

    def lease(self, ttl: float = 10) -> AbstractAsyncContextManager[Lease]:
        """Grants a lease, renews it in the background, and revokes it after the block."""
        return Block(lambda: _lease.hold(self._routes, ttl))

    def lock(
        self, name: Data, *, ttl: float = 10, wait: float | None = None
    ) -> AbstractAsyncContextManager[Lock]:
        """Waits for a lock, and holds it during the block. It is not reentrant.

        Raises `WaitTimeout` after `wait`, and `LeaseLost` after a block that has lost the lock.
        """
        key = as_key(name, "name")
        return Block(lambda: _lock.hold(self._routes, key, b"", ttl, wait))

    def election(self, name: Data) -> Election:
        """Returns the handle of an election."""
        return Election(self._routes, as_key(name, "name"))

    def queue(self, name: Data) -> Queue:
        """Returns the handle of the work queue whose jobs are pushed to `name`."""
        return Queue(self._routes, as_key(name, "name"))

    async def _write(
        self, write: _writes.Write, idempotency_key: str | None, if_version: int | None = None
    ) -> Json:
        if if_version is not None:
            if_version = as_integer(if_version, "if_version", least=0)
        return await _single_write.run(self._routes, write, idempotency_key, if_version)
