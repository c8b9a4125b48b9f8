"""A work queue.

A job of the queue `mail` is the pushed row `mail/ID`. Its worker has the leased row
`mail.claims/ID`, and `mail.attempts/ID` counts its deliveries. Jobs that are not due yet
wait elsewhere, as `_delays` describes.
"""

import math
import time
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from typing import Any, NamedTuple

from .. import _writes
from .._arguments import INT64, Data, as_key, as_seconds, as_text
from .._clock import Deadline
from .._delays import MOVE_JOBS_MAX, Delays
from .._errors import Compacted, Rejected, Unavailable
from .._http import target
from .._keys import ENTRY_DIGITS, KeyRange, entry_key, entry_number, successor
from .._rows import Batch, Json, decode, decode_row, encode
from .._waiting import INTERRUPTIONS, Wait
from . import _lease, _single_write
from ._adapter import sleep
from ._block import Block
from ._job import Job, JobKeys
from ._lease import CLOCK_CHECK_SECONDS, Lease
from ._routes import Routes
from ._watch import MISSING_POLL_SECONDS, Watch

# The longest key, less `.attempts/ID`.
NAME_BYTES_MAX = 1506

# The jobs that one transaction tries to claim, which is as deep as transactions nest.
CANDIDATES_MAX = 8

# Claimed jobs are at the head of the queue, so pages grow until they reach past all workers.
FIRST_PAGE_JOBS = 32
PAGE_JOBS_MAX = 1024


class Page(NamedTuple):
    """What a search has read."""

    free: list[int]
    rest: bytes | None
    """Where the next page starts."""
    revision: int
    next_due: float
    """When the first delayed job is due."""


class Queue:
    """Delivers each job to one worker at a time, oldest first, until one completes it."""

    def __init__(self, routes: Routes, name: bytes) -> None:
        if len(name) > NAME_BYTES_MAX:
            raise ValueError(f"the name of a queue has at most {NAME_BYTES_MAX} bytes")
        self._routes = routes
        self._name = name
        self._claims = name + b".claims"
        self._attempts = name + b".attempts"
        self._delays = Delays(name)

    async def put(
        self, value: Data, *more: Data, delay: float = 0, idempotency_key: str | None = None
    ) -> str | Any:
        """Adds jobs, which are due after `delay`.

        Returns the last one's id, or `None` if it is delayed or this client may not read the queue.
        """
        push = _writes.push(self._name, (value, *more), {})
        if delay != 0:
            txn = self._delays.put_txn(push.values, delay, idempotency_key)
            await self._routes.txn(txn, writes=True)
            return None

        result = await _single_write.run(self._routes, push, idempotency_key)
        return str(int(result["value"])).zfill(ENTRY_DIGITS) if "value" in result else None

    def take(
        self, *, ttl: float = 30, wait: float | None = None, time_limit: float | None = None
    ) -> AbstractAsyncContextManager[Job]:
        """Waits for a job, and keeps it claimed during the block, for at most `time_limit`.

        The job is delivered again unless the block completes it: at once, or after `ttl` if this
        process dies. Raises `WaitTimeout` after `wait`.
        """
        return Block(lambda: self._hold(ttl, wait, time_limit))

    @asynccontextmanager
    async def _hold(
        self, ttl: float, wait: float | None, time_limit: float | None
    ) -> AsyncIterator[Job]:
        ttl = _lease.as_ttl(ttl)
        seconds = math.inf if time_limit is None else as_seconds(time_limit, "time_limit")
        deadline = Wait(wait, f"a job in {as_text(self._name)!r}")

        async with AsyncExitStack() as release:
            job = await self._next_job(release, ttl, deadline)
            job.lease._time_limit = Deadline(seconds)
            yield job

    async def _next_job(self, release: AsyncExitStack, ttl: float, deadline: Wait) -> Job:
        """Searches once, and then waits behind the client's other idle workers.

        Busy workers thus search in parallel, while a new job wakes only one idle worker.
        """
        transport = self._routes.session.resources.transport
        async with AsyncExitStack() as turn:
            has_turn = False
            while True:
                try:
                    job, page = await self._search(release, ttl, deadline)
                    if job:
                        return job
                    deadline.check()

                    if has_turn:
                        await self._wait_for_work(page, deadline)
                    else:
                        queue = target(self._routes.collection, self._name)
                        await turn.enter_async_context(transport.queue_turn(queue, deadline))
                        has_turn = True
                except INTERRUPTIONS as error:
                    await sleep(deadline.pause_after(error))
                    deadline.check()

    async def _search(
        self, release: AsyncExitStack, ttl: float, deadline: Wait
    ) -> tuple[Job | None, Page]:
        """Returns the first page, and the oldest free job, whose lease it adds to `release`."""
        start = self._entries(self._name).start
        limit = FIRST_PAGE_JOBS
        first = await self._read_page(start, limit)
        deadline.record_contact()
        if first.next_due < time.time():
            try:
                await self._move_due_jobs()
            except Rejected:
                # If a restore has set the counter back, the queue's jobs must leave first.
                if not first.free:
                    raise
            first = await self._read_page(start, limit)

        page = first
        lease: Lease | None = None
        async with AsyncExitStack() as cleanup:
            while True:
                for at in range(0, len(page.free), CANDIDATES_MAX):
                    if lease is None:
                        lease = await cleanup.enter_async_context(_lease.hold(self._routes, ttl))
                    if job := await self._claim(page.free[at : at + CANDIDATES_MAX], lease):
                        await release.enter_async_context(cleanup.pop_all())
                        return job, first
                if page.rest is None:
                    return None, first

                limit = min(2 * limit, PAGE_JOBS_MAX)
                page = await self._read_page(page.rest, limit)

    async def _move_due_jobs(self) -> None:
        due = self._delays.due_keys().as_json() | {"limit": MOVE_JOBS_MAX}
        (page,), _ = await self._routes.read([{"range": due}])
        if rows := [decode_row(row) for row in page["rows"]]:
            try:
                await self._routes.txn(self._delays.move_txn(rows), writes=True)
            except Rejected as error:
                # After a restore, two of these jobs may need the same id.
                if error.code not in ("duplicate_key", "key_taken"):
                    raise
                await self._routes.txn(self._delays.move_txn(rows[:1]), writes=True)

    async def _read_page(self, start: bytes, limit: int) -> Page:
        position = start.removeprefix(self._name)
        reads = []
        for counter in (self._name, self._claims):
            keys = KeyRange(counter + position, self._entries(counter).end)
            reads.append({"range": keys.as_json() | {"limit": limit, "keys_only": True}})
        reads.append({"range": self._delays.keys.as_json() | {"limit": 1, "keys_only": True}})
        (jobs, claims, delayed), revision = await self._routes.read(reads)

        # An import drops leases, so such a claim would never end.
        live = [row for row in claims["rows"] if "lease" in row]
        claimed = {entry_number(self._claims, decode(row, "key")) for row in live}
        numbers = [entry_number(self._name, decode(row, "key")) for row in jobs["rows"]]
        free = [number for number in numbers if number and number not in claimed]
        rest = successor(decode(jobs["rows"][-1], "key")) if jobs["more"] else None
        due_times = [self._delays.due_time(decode(row, "key")) for row in delayed["rows"]]
        return Page(free, rest, revision, min(due_times, default=math.inf))

    async def _claim(self, numbers: list[int], lease: Lease) -> Job | None:
        """Claims the first of these jobs that is still free."""
        counters = (self._name, self._claims, self._attempts)
        candidates = [
            JobKeys(self._name, *(entry_key(key, number) for key in counters)) for number in numbers
        ]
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

    async def _wait_for_work(self, page: Page, deadline: Wait) -> None:
        """Returns once a job may have become free or due since this page, or at the deadline."""
        if page.revision == 0:
            await sleep(min(MISSING_POLL_SECONDS, deadline.remaining))
            return

        # The claims and the delayed jobs sort just before the jobs, so one watch covers all three.
        keys = KeyRange(self._entries(self._claims).start, self._entries(self._name).end)
        next_due = page.next_due
        with suppress(Compacted):
            async with Watch(self._routes, keys, page.revision) as watch:
                while not deadline.has_passed and (until_due := next_due - time.time()) > 0:
                    # The wall clock may jump while a job is delayed.
                    longest = math.inf if next_due == math.inf else CLOCK_CHECK_SECONDS
                    if batch := await watch.poll(min(until_due, longest, deadline.remaining)):
                        if self._frees_job(batch):
                            return
                        next_due = min(next_due, self._first_due_time(batch))

    def _first_due_time(self, batch: Batch) -> float:
        keys = [as_key(event.key) for event in batch.events if event.type == "put"]
        return min(map(self._delays.due_time, keys), default=math.inf)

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
