"""A work queue.

A job of the queue `mail` is the pushed row `mail/ID`. Its worker has the leased row
`mail.claims/ID`, and `mail.attempts/ID` counts its deliveries.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, NamedTuple, TypeVar, overload

from .. import _writes
from .._arguments import INT64, Data, as_key, as_text
from .._errors import Compacted, Unavailable
from .._keys import ENTRY_DIGITS, KeyRange, entry_key, entry_number, successor
from .._rows import Batch, Json, Row, decode, decode_row, encode
from .._waiting import INTERRUPTIONS, Wait
from . import _lease, _single_write, _transaction
from ._adapter import resolve, sleep
from ._lease import Lease
from ._lock import Lock
from ._routes import Routes
from ._transaction import Transaction
from ._watch import MISSING_POLL_SECONDS, Watch

T = TypeVar("T")

# The longest key, less `.attempts/ID`.
NAME_BYTES_MAX = 1506

# The jobs that one transaction tries to claim, which is as deep as transactions nest.
CANDIDATES_MAX = 8

# Claimed jobs are at the head of the queue, so pages grow until they reach past all workers.
FIRST_PAGE_JOBS = 32
PAGE_JOBS_MAX = 1024


class JobKeys(NamedTuple):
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
            for key in self._keys:
                tx.delete(key)
            return None if fn is None else await resolve(fn(tx))

        self._check()
        result = await _transaction.run(self.lease._routes, finish, fence=self)
        self.lease._lose("the job is complete")
        return result


class Queue:
    """Delivers each job to one worker at a time, oldest first, until one completes it."""

    def __init__(self, routes: Routes, name: bytes) -> None:
        if len(name) > NAME_BYTES_MAX:
            raise ValueError(f"the name of a queue has at most {NAME_BYTES_MAX} bytes")
        self._routes = routes
        self._name = name
        self._claims = name + b".claims"
        self._attempts = name + b".attempts"

    async def put(self, value: Data, *more: Data, idempotency_key: str | None = None) -> str | Any:
        """Adds jobs. Returns the last one's id, or `None` if this client may not read the queue."""
        push = _writes.push(self._name, (value, *more), {})
        result = await _single_write.run(self._routes, push, idempotency_key)
        return str(int(result["value"])).zfill(ENTRY_DIGITS) if "value" in result else None

    @asynccontextmanager
    async def take(self, *, ttl: float = 30, wait: float | None = None) -> AsyncIterator[Job]:
        """Waits for a job, and keeps it claimed during the block.

        The job is delivered again unless the block completes it: at once, or after `ttl` if this
        process dies. Raises `WaitTimeout` after `wait`.
        """
        ttl = _lease.as_ttl(ttl)
        deadline = Wait(wait, f"a job in {as_text(self._name)!r}")
        while True:
            try:
                async with AsyncExitStack() as cleanup:
                    job, revision = await self._claim_oldest(cleanup, ttl, deadline)
                    if job:
                        release = cleanup.pop_all()
                        break
                deadline.check()
                await self._wait_for_work(revision, deadline)
            except INTERRUPTIONS as error:
                await sleep(deadline.pause_after(error))
                deadline.check()

        async with release:
            yield job

    async def _claim_oldest(
        self, cleanup: AsyncExitStack, ttl: float, deadline: Wait
    ) -> tuple[Job | None, int]:
        """Returns a job if one is free, and the revision at which the search began."""
        limit = FIRST_PAGE_JOBS
        free, rest, revision = await self._list_free(self._entries(self._name).start, limit)
        deadline.record_contact()

        lease: Lease | None = None
        while True:
            for first in range(0, len(free), CANDIDATES_MAX):
                lease = lease or await cleanup.enter_async_context(_lease.hold(self._routes, ttl))
                if job := await self._claim(free[first : first + CANDIDATES_MAX], lease):
                    return job, revision
            if rest is None:
                return None, revision

            limit = min(2 * limit, PAGE_JOBS_MAX)
            free, rest, _ = await self._list_free(rest, limit)

    async def _list_free(self, start: bytes, limit: int) -> tuple[list[int], bytes | None, int]:
        """Returns a page's unclaimed jobs, where the next page starts, and the revision."""
        position = start.removeprefix(self._name)
        reads = []
        for counter in (self._name, self._claims):
            keys = KeyRange(counter + position, self._entries(counter).end)
            reads.append({"range": keys.as_json() | {"limit": limit, "keys_only": True}})
        (jobs, claims), revision = await self._routes.read(reads)

        # An import drops leases, so such a claim would never end.
        live = [row for row in claims["rows"] if "lease" in row]
        claimed = {entry_number(self._claims, decode(row, "key")) for row in live}
        numbers = [entry_number(self._name, decode(row, "key")) for row in jobs["rows"]]
        free = [number for number in numbers if number and number not in claimed]
        rest = successor(decode(jobs["rows"][-1], "key")) if jobs["more"] else None
        return free, rest, revision

    async def _claim(self, numbers: list[int], lease: Lease) -> Job | None:
        """Claims the first of these jobs that is still free."""
        counters = (self._name, self._claims, self._attempts)
        candidates = [JobKeys(*(entry_key(key, number) for key in counters)) for number in numbers]
        outcome = await self._routes.txn(_claim_txn(candidates, lease), writes=True)
        # After an error, the end of the lease frees the job.
        lease._check("the lease for a job")
        if "results" not in outcome:
            raise Unavailable("results_omitted", "the node did not say which job was claimed")

        for keys in candidates:
            if outcome["succeeded"]:
                claim, attempts, job = outcome["results"]
                row = decode_row(job["row"])
                return Job(lease, keys, claim["version"], row, int(attempts["value"]))
            outcome = next(iter(outcome["results"]), {})
        return None

    async def _wait_for_work(self, revision: int, deadline: Wait) -> None:
        """Returns once a job may have become free after this revision, or at the deadline."""
        if revision == 0:
            await sleep(min(MISSING_POLL_SECONDS, deadline.remaining))
            return

        # The claims sort just before the jobs, so one watch covers both.
        keys = KeyRange(self._entries(self._claims).start, self._entries(self._name).end)
        with suppress(Compacted):
            async with Watch(self._routes, keys, revision) as watch:
                while batch := await watch.poll(deadline.remaining):
                    if self._frees_job(batch) or deadline.has_passed:
                        return

    def _frees_job(self, batch: Batch) -> bool:
        def numbers(counter: bytes, kind: str) -> set[int]:
            keys = [as_key(event.key) for event in batch.events if event.type == kind]
            return {number for key in keys if (number := entry_number(counter, key))}

        abandoned = numbers(self._claims, "delete") - numbers(self._name, "delete")
        return bool(abandoned or numbers(self._name, "put"))

    @staticmethod
    def _entries(counter: bytes) -> KeyRange:
        return KeyRange(entry_key(counter, 1), entry_key(counter, INT64.stop))


def _claim_txn(candidates: list[JobKeys], lease: Lease) -> Json:
    keys, *others = candidates
    exists = encode(key=keys.job) | {"created": 0, "op": ">"}
    is_unclaimed = encode(key=keys.claim) | {"lease": None}
    claim = [
        {"put": encode(key=keys.claim, value=b"") | {"lease": lease.id}},
        {"increment": encode(key=keys.attempts)},
        {"get": encode(key=keys.job)},
    ]
    otherwise = [{"txn": _claim_txn(others, lease)}] if others else []
    return {"compare": [exists, is_unclaimed], "then": claim, "else": otherwise}
