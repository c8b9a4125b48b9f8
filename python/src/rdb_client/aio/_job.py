"""A job that a worker has claimed, and the ways in which the worker ends that claim."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple, TypeVar, overload

from .._delays import Delays
from .._keys import ENTRY_DIGITS
from .._rows import Row, encode
from . import _transaction
from ._adapter import resolve
from ._lease import Lease
from ._lock import Lock
from ._transaction import Transaction

T = TypeVar("T")


class JobKeys(NamedTuple):
    queue: bytes
    job: bytes
    claim: bytes
    attempts: bytes


class Job(Lock):
    """A job that this worker has claimed. `attempts` is 1 at its first delivery."""

    def __init__(self, lease: Lease, keys: JobKeys, token: int, row: Row, attempts: int) -> None:
        # A claim may have replaced an imported one. A cleared queue gives out its numbers again.
        fence = [
            encode(key=keys.claim) | {"version": token},
            encode(key=keys.job) | {"created": row.created},
        ]
        super().__init__(f"the claim on {row.key!r}", lease, keys.claim, token, fence)
        self.id = row.key[-ENTRY_DIGITS:]
        self.value = row.value
        self.attempts = attempts
        self._keys = keys
        # The application may replace `value`, for example by its parsed form.
        self._stored_value = row.value

    @overload
    async def complete(self, fn: None = None) -> None: ...

    @overload
    async def complete(self, fn: Callable[[Transaction], Awaitable[T]]) -> T: ...

    @overload
    async def complete(self, fn: Callable[[Transaction], T]) -> T: ...

    async def complete(self, fn: Callable[[Transaction], object] | None = None) -> object:
        """Removes the job in one transaction with the writes of `fn`, and returns its result.

        Only those writes happen exactly once. Raises `LeaseLost` if the claim has ended.
        """

        async def finish(tx: Transaction) -> object:
            for key in (self._keys.job, self._keys.claim, self._keys.attempts):
                tx.delete(key)
            return None if fn is None else await resolve(fn(tx))

        self._check()
        result = await _transaction.run(self.lease._routes, finish, fence=self)
        self.lease._lose("the job is complete")
        return result

    async def retry(self, *, after: float) -> None:
        """Ends the claim, and delivers the job again in `after` seconds, with the same id.

        Raises `LeaseLost` if the claim has ended.
        """
        delayed = Delays(self._keys.queue).retry_key(self.id, after)

        def postpone(tx: Transaction) -> None:
            tx.delete(self._keys.job)
            tx.delete(self._keys.claim)
            tx.put(delayed, self._stored_value)

        self._check()
        await _transaction.run(self.lease._routes, postpone, fence=self)
        self.lease._lose("the job will be retried")
