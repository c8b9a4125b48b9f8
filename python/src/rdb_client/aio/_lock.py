"""Fair locks with fencing tokens."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from .. import _retries
from .._arguments import as_text
from .._clock import Deadline
from .._errors import Unavailable
from .._http import Request, target
from .._rows import Json, decode, encode
from .._waiting import INTERRUPTIONS, Wait
from . import _lease
from ._adapter import sleep
from ._lease import Lease
from ._routes import Routes

# The longest first attempt of a request that waits. A node responds within half of it. With less
# margin, hundreds of waiters in one process time out while it is busy reconnecting the others.
POLL_SECONDS = 10.0


class Lock:
    """A lock that this client has acquired. Each later holder gets a higher `token`."""

    def __init__(
        self, subject: str, lease: Lease, key: bytes, token: int, fence: list[Json]
    ) -> None:
        self.lease = lease
        self.key = as_text(key)
        self.token = token
        self._subject = subject
        lease._fence = fence

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r}, token {self.token}>"

    @property
    def lost(self) -> bool:
        """Whether another client may hold it by now. That is final."""
        return self.lease.lost

    async def wait_lost(self, wait: float | None = None) -> bool:
        """Waits until it is lost or `wait` has passed, and returns whether it is lost."""
        return await self.lease.wait_lost(wait)

    def _check(self) -> None:
        self.lease._check(self._subject)


@asynccontextmanager
async def hold(
    routes: Routes, name: bytes, value: bytes, ttl: float, seconds: float | None
) -> AsyncIterator[Lock]:
    wait = Wait(seconds, _subject(name))
    session = routes.session
    earlier_responses = session.responses
    first_contact = Deadline(session.settings.timeout)
    async with session.resources.transport.lock_turn(target(routes.collection, name), wait):
        # A task that has waited for its turn outlasts an outage, or fails, like those before it.
        if session.responses > earlier_responses:
            wait.record_contact()
        elif first_contact.has_passed:
            message = f"no endpoint succeeded within {session.settings.timeout:g} s"
            raise Unavailable("timeout", f"{message}, while other tasks requested locks")

        lock, release = await _contend(routes, name, value, ttl, wait)

    async with release:
        yield lock

        lock._check()
        # If the cluster does not respond, the lease's time was enough for the block.
        with suppress(Unavailable):
            await lock.lease._verify_fence(_retries.CLEANUP_SECONDS)
            lock._check()


async def _contend(
    routes: Routes, name: bytes, value: bytes, ttl: float, wait: Wait
) -> tuple[Lock, AsyncExitStack]:
    """Returns the lock and what releases it. After an outage, it starts again with a new lease."""
    while True:
        try:
            # The lease comes first, so that revoking it withdraws any request that is in flight.
            async with AsyncExitStack() as cleanup:
                lease = await cleanup.enter_async_context(_lease.hold(routes, ttl))
                wait.record_contact()
                lock = await _acquire(routes, name, value, lease, wait)
                return lock, cleanup.pop_all()
        except INTERRUPTIONS as error:
            await sleep(wait.pause_after(error))
            wait.check()


async def _acquire(routes: Routes, name: bytes, value: bytes, lease: Lease, wait: Wait) -> Lock:
    while True:
        queues = None if wait.has_passed else "true"
        poll = min(wait.remaining, POLL_SECONDS)
        with_failover = min(wait.remaining, _retries.FIRST_ATTEMPTS_PER_CALL * poll)
        request = Request(
            "POST",
            target("locks", routes.collection, name, lease=lease.id, wait=queues),
            value,
            writes=True,
            results=("locked",),
            lane="waits" if queues else "calls",
            timeout=max(routes.session.settings.timeout, with_failover),
            first_attempt_timeout=poll,
        )
        response = await routes.session.send(request)
        lease._check("the place in the lock's queue")

        # The status 202 means that the request is still queued.
        if response.status == 200:
            held = response.json()
            key = decode(held, "key")
            fence = [encode(key=key) | {"created": held["token"]}]
            return Lock(_subject(name), lease, key, held["token"], fence)
        wait.check()


def _subject(name: bytes) -> str:
    return f"the lock {as_text(name)!r}"
