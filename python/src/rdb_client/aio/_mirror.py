"""A local copy of a prefix, which a watch keeps current."""

import math
import os
from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from types import MappingProxyType

from .._arguments import as_seconds
from .._clock import backoff, now
from .._errors import AuthError, Error, Rejected, Unavailable
from .._keys import KeyRange
from .._values import Values
from .._waiting import log
from ._adapter import Event, block_until, sleep, spawn
from ._routes import Routes
from ._stream import SILENCE_SECONDS_MAX
from ._watch import Watch

# How soon the background work notices that the mirror is closed.
POLL_SECONDS = 1.0

# A rejection usually lasts until someone changes a token or a role.
RETRY_PAUSE_MAX = 5.0

# How long reads outlast rejected credentials. That leaves time to replace a token or a role.
REJECTION_SECONDS_MAX = 60.0


class Mirror(Mapping[str, bytes]):
    """The values of a prefix by their keys. A read sends no request."""

    def __init__(self, routes: Routes, keys: KeyRange, max_age: float | None) -> None:
        self._routes = routes
        self._keys = keys
        is_unlimited = max_age is None or max_age == math.inf
        self._max_age = math.inf if is_unlimited else as_seconds(max_age, "max_age")
        self._rejection_max = math.inf if max_age == math.inf else REJECTION_SECONDS_MAX
        # The first rejection of the credentials since the last confirmation, and its time.
        self._rejection: tuple[AuthError, float] | None = None
        self._values = Values({})
        self._confirmed_at = -math.inf
        self._is_closed = False
        # A fork does not copy the background work, so each process starts its own.
        self._ready_by_pid: dict[int, Event] = {}
        self._stopped_in_pid: int | None = None
        # The watch that has read the first rows, which the same process continues.
        self._first_watch_by_pid: dict[int, Watch] = {}

    def __repr__(self) -> str:
        return f"<Mirror of {self._values.size} rows in {self._routes.collection!r}>"

    def __getitem__(self, key: str) -> bytes:
        value = self._current().get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return self._current().size

    def items(self) -> ItemsView[str, bytes]:
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        return self.snapshot().values()

    @property
    def age(self) -> float:
        """The seconds since a node last confirmed the values, which it does every five seconds."""
        if not self._has_ended():
            block_until(self._follow_in_this_process(), self._routes.session.settings.timeout)
        return now() - self._confirmed_at

    def snapshot(self) -> Mapping[str, bytes]:
        """Returns the current values, which later changes leave alone."""
        return MappingProxyType(self._current().as_dict())

    def _current(self) -> Values:
        if self._has_ended():
            raise Rejected("closed", "the mirror is closed, or its client or event loop is")
        if (age := self.age) > self._max_age:
            raise Unavailable("stale", f"the mirror was last confirmed {age:.0f} s ago")
        if rejection := self._rejection:
            error, rejected_at = rejection
            if now() - rejected_at > self._rejection_max:
                raise AuthError(error.code, f"the mirror cannot be updated: {error.message}")
        return self._values

    def close(self) -> None:
        """Ends its watch. Closing the client does so too."""
        self._is_closed = True

    def _has_ended(self) -> bool:
        has_stopped = self._stopped_in_pid == os.getpid()
        return self._is_closed or self._routes.session.is_closed or has_stopped

    async def _load(self) -> None:
        async with Watch(self._routes, self._keys, None) as watch:
            await self._update(watch, wait=0)
        self._first_watch_by_pid[os.getpid()] = watch

        # Servers fork right after they have loaded their application. A child that is forked during
        # another thread's TLS handshake can deadlock in OpenSSL, so the watch connects first.
        try:
            await self._follow_in_this_process().wait(self._routes.session.settings.timeout)
        except BaseException:
            self.close()
            raise

    def _follow_in_this_process(self) -> Event:
        """Returns an event that is set once this process has tried to start its watch."""
        pid = os.getpid()
        if pid not in self._ready_by_pid:
            ready = Event()
            # Of two threads, only the first adds its entry.
            if self._ready_by_pid.setdefault(pid, ready) is ready:
                try:
                    spawn(lambda: self._follow(pid, ready))
                except BaseException:
                    del self._ready_by_pid[pid]
                    raise
        return self._ready_by_pid[pid]

    def _is_followed_in(self, pid: int) -> bool:
        # Under gevent, a forked child inherits its parent's background work, and starts its own.
        return pid == os.getpid() and not self._has_ended()

    async def _follow(self, pid: int, ready: Event) -> None:
        failures = 0
        try:
            while self._is_followed_in(pid):
                try:
                    await self._watch(pid, ready)
                except Error as error:
                    if isinstance(error, AuthError) and not self._rejection:
                        self._rejection = (error, now())
                    ready.set()
                    if self._is_followed_in(pid):
                        log.warning("cannot update %r: %s", self, error)
                        failures += 1
                        await sleep(backoff(failures, RETRY_PAUSE_MAX))
        finally:
            self._stopped_in_pid = pid
            ready.set()

    async def _watch(self, pid: int, ready: Event) -> None:
        was_old = False
        first_watch = self._first_watch_by_pid.pop(pid, None)
        async with first_watch or Watch(self._routes, self._keys, None) as watch:
            # A new watch has the rows in its first update, and opens the stream in the second.
            if first_watch is None:
                await self._update(watch, wait=0)
                await self._update(watch, wait=0)
            ready.set()

            while self._is_followed_in(pid):
                await self._update(watch, POLL_SECONDS)
                is_old = self.age > SILENCE_SECONDS_MAX
                if is_old and not was_old:
                    log.warning("%r keeps its last values, because no node confirms them", self)
                was_old = is_old

    async def _update(self, watch: Watch, wait: float) -> None:
        pid = os.getpid()
        batch = await watch.poll(wait)
        # After a fork, the child's own watch may be further ahead.
        if pid != os.getpid():
            return

        if batch and batch.reset:
            self._values = Values({it.key: it.row.value for it in batch.events if it.row})
        elif batch:
            self._values = self._values.after(batch.events)
        if watch._confirmed_at > self._confirmed_at:
            self._rejection = None
        self._confirmed_at = watch._confirmed_at
