"""Leases that renew themselves, and count as lost before the cluster can end them."""

import math
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from .. import _clock, _retries
from .._arguments import as_seconds, as_wait, milliseconds
from .._clock import Deadline
from .._errors import Error, LeaseLost, Unavailable
from .._http import Request, target
from .._rows import Json
from .._waiting import log
from ._adapter import Event, shield, spawn
from ._routes import Routes

TTL_MIN = 2

# The rest of the TTL allows for clocks that run at different rates.
TRUSTED_SHARE = 0.9

# Timers stand still while the machine is suspended, so a wait reads the clock this often.
CLOCK_CHECK_SECONDS = 1.0

RETRY_PAUSE = 0.05


class Lease:
    """A timer in the cluster. When it ends, the rows that are bound to it are deleted."""

    def __init__(self, routes: Routes, lease_id: str, ttl: float, requested_at: float) -> None:
        self.id = lease_id
        self.ttl = ttl
        self._routes = routes
        self._pid = os.getpid()
        # A response may be late, so the TTL counts from the first attempt of its request.
        self._renewed_at = requested_at
        self._loss: str | None = None
        self._ended = Event()
        # The comparisons that hold while the lock or claim of this lease exists.
        self._fence: list[Json] = []
        self._time_limit = Deadline(math.inf)

    def __repr__(self) -> str:
        return f"<Lease {self.id}{', lost' if self.lost else ''}>"

    @property
    def lost(self) -> bool:
        """Whether the lease may have ended. That is final."""
        if self._loss is None and os.getpid() != self._pid:
            self._loss = "it belongs to the parent process"
        if self._loss is None and self._time_limit.has_passed:
            self._loss = "its time limit has passed"
        if self._loss is None and self._time_left() == 0:
            self._loss = "no renewal succeeded in time"
        return self._loss is not None

    async def wait_lost(self, wait: float | None = None) -> bool:
        """Waits until the lease is lost or `wait` has passed, and returns whether it is lost."""
        deadline = Deadline(as_wait(wait))
        while not self.lost and not deadline.has_passed:
            time_left = min(self._time_left(), self._time_limit.remaining)
            await self._ended.wait(min(deadline.remaining, time_left, CLOCK_CHECK_SECONDS))
        return self.lost

    def _time_left(self, share: float = TRUSTED_SHARE) -> float:
        return max(self._renewed_at + share * self.ttl - _clock.now(), 0)

    def _check(self, subject: str) -> None:
        if self.lost:
            raise LeaseLost("lease_lost", f"{subject} is lost: {self._loss}")

    def _lose(self, cause: str) -> None:
        self._loss = self._loss or cause
        self._ended.set()

    async def _keep_alive(self) -> None:
        while not await self.wait_lost(self._time_left(share=1 / 3)):
            try:
                await self._renew()
                await self._verify_fence(self._time_left(share=1 / 3))
            except Unavailable as error:
                log.info("cannot renew or verify lease %s: %s", self.id, error)
                await self.wait_lost(RETRY_PAUSE)
            except Error as error:
                self._lose(error.message)

        # The block may hang, so its job must not wait for the block's end.
        if self._time_limit.has_passed:
            await self._revoke(min(self._routes.session.settings.timeout, self.ttl))

    async def _renew(self) -> None:
        requested_at = _clock.now()
        route = target("leases", self._routes.collection, self.id, "renew")
        session = self._routes.session
        timeout = min(self._time_left(), session.settings.timeout)
        await session.send(Request("POST", route, lane="renewals", timeout=timeout))
        if not self.lost:
            self._renewed_at = requested_at

    async def _verify_fence(self, timeout: float | None = None) -> None:
        """Notices if another client has deleted the row of the lock or claim."""
        if self._fence and not self.lost:
            txn = {"compare": self._fence}
            outcome = await self._routes.txn(txn, lane="renewals", timeout=timeout)
            if not outcome["succeeded"]:
                self._lose("its row was deleted")

    async def _revoke(self, timeout: float) -> None:
        session = self._routes.session
        # It is not listed after its revocation, or in a forked child.
        if self not in session.resources.leases:
            return

        self._lose("it was released")
        route = target("leases", self._routes.collection, self.id)
        ended = ("no_such_lease",)
        try:
            await session.send(
                Request("DELETE", route, results=ended, lane="renewals", timeout=timeout)
            )
        except Error as error:
            log.warning("cannot revoke lease %s, so it ends after its TTL: %s", self.id, error)
        session.resources.leases.discard(self)


@asynccontextmanager
async def hold(routes: Routes, ttl: float) -> AsyncIterator[Lease]:
    lease = await _grant(routes, as_ttl(ttl))
    timeout = min(routes.session.settings.timeout, lease.ttl)
    try:
        routes.session.resources.leases.add(lease)
        spawn(lease._keep_alive)
        yield lease
    except BaseException as error:
        # A cancellation or Ctrl-C does not wait for a failover.
        if not isinstance(error, Exception):
            timeout = _retries.CLEANUP_SECONDS
        raise
    finally:
        try:
            await shield(lambda: lease._revoke(timeout))
        except KeyboardInterrupt:
            # A loop of short blocks spends much of its time here. Another Ctrl-C gives up.
            await lease._revoke(_retries.CLEANUP_SECONDS)
            raise


async def _grant(routes: Routes, ttl: float) -> Lease:
    route = target("leases", routes.collection, ttl_ms=milliseconds(ttl))
    deadline = Deadline(routes.session.settings.timeout)
    while not deadline.has_passed:
        requested_at = _clock.now()
        response = await routes.session.send(Request("POST", route, writes=True))
        lease = Lease(routes, response.json()["lease"], ttl, requested_at)
        # A failover can use up a short TTL. That lease has no rows, and expires by itself.
        if not lease.lost:
            return lease
    raise Unavailable("timeout", f"granting a lease took longer than its ttl of {ttl:g} s")


def as_ttl(ttl: object) -> float:
    seconds = as_seconds(ttl, "ttl")
    if seconds < TTL_MIN:
        raise ValueError(f"the ttl of a lease must be at least {TTL_MIN} seconds, not {ttl}")
    return seconds


def lifetime(routes: Routes, ttl: float | None, lease: Lease | str | None) -> Json:
    """Returns the fields that give a written row its TTL or lease."""
    if lease is None:
        return {} if ttl is None else {"ttl_ms": milliseconds(as_seconds(ttl, "ttl"))}
    if ttl is not None:
        raise ValueError("give either ttl or lease")
    if isinstance(lease, str):
        return {"lease": lease}

    if not isinstance(lease, Lease):
        raise TypeError(f"lease must be a Lease from a with block, not {type(lease).__name__}")
    if lease._routes.collection != routes.collection:
        raise ValueError(f"the lease belongs to the collection {lease._routes.collection!r}")
    lease._check(f"lease {lease.id}")
    return {"lease": lease.id}
