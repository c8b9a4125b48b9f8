"""Sends a client's requests, and retries them on its other addresses."""

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol, TypeVar

from .. import _retries
from .._addresses import Address, Addresses
from .._clock import Deadline, now
from .._errors import Error, Rejected
from .._http import Attempt, AttemptFailed, NotConnected, Request, Response
from .._settings import Settings
from .._timeline import HEADER, Timeline
from ._adapter import Body, Returned, Transport, resolve, sleep, wait_for
from ._dial import Dial, DialFailed

T = TypeVar("T")


class Revocable(Protocol):
    def _lose(self, cause: str) -> None: ...

    async def _revoke(self, timeout: float) -> None: ...


@dataclass
class Resources:
    """What a client holds in one process."""

    transport: Transport
    addresses: Addresses
    leases: set[Revocable] = field(default_factory=set)
    streams: set[Body] = field(default_factory=set)


class Session:
    """The state that all handles of one client share."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.is_closed = False
        self.responses = 0
        self.timeline = Timeline()
        self._has_disconnected = False
        self.hashed_collections: set[str] = set()
        # A forked child leaves the entry of its parent alone, which still uses those connections.
        self._resources_by_pid: dict[int, Resources] = {}

    @property
    def resources(self) -> Resources:
        pid = os.getpid()
        if pid not in self._resources_by_pid:
            resources = Resources(Transport(), Addresses(self.settings.endpoints))
            # Of two threads, only the first adds its entry.
            self._resources_by_pid.setdefault(pid, resources)
        return self._resources_by_pid[pid]

    async def send(self, request: Request) -> Response:
        """Returns a response that is a success, or has one of the codes in `request.results`."""
        return await self.retry(request, self._send_once)

    async def retry(self, request: Request, run: Callable[[Attempt], Returned[T]]) -> T:
        """Runs attempts until one does not raise `AttemptFailed`, or the call fails."""
        retries = _retries.Retries(request, self.settings, self.timeline)
        addresses = self.resources.addresses
        while True:
            # The wait for a turn is not the node's fault, so it is no part of the attempt.
            async with self.resources.transport.turn(request.lane, retries.deadline):
                self._check_open(request, retries)
                attempt = retries.begin(await self._choose(retries))
                started_at = now()
                try:
                    if not attempt.address.ip:
                        await self._look_up(attempt)
                        continue
                    with suppress(NotConnected):
                        return await resolve(run(attempt))
                    attempt = await self._connect(attempt, retries)
                    started_at = now()
                    return await resolve(run(attempt))
                except AttemptFailed as error:
                    failures = {attempt.address: error}
                except DialFailed as error:
                    failures = error.failures
                except Error:
                    raise
                except BaseException:
                    self._record_cancellation(attempt, started_at)
                    raise

            is_rejected = any(failure.rejects_credentials for failure in failures.values())
            if is_rejected and retries.switch_to(self.reload_credentials()):
                continue
            self._record_failures(failures, retries)
            await sleep(retries.pause_after(next(reversed(failures.values())), addresses.all()))

    def avoid(self, address: Address, code: str) -> None:
        """Sends new calls to other addresses, after a failure with this code."""
        resources = self.resources
        if code in ("unreachable", "no_response", "tls"):
            resources.addresses.record_silence(address)
        else:
            resources.addresses.record_error(address)

        # A firewall that has forgotten this connection has probably forgotten the others too.
        if code == "no_response":
            resources.transport.drop_idle_connections()

    def reload_credentials(self) -> Settings:
        """Returns the settings, which are a new object if a token or certificate has changed."""
        before = self.settings
        after = before.reloaded()
        if after is not before:
            self.settings = after
            self.resources.transport.drop_idle_connections()
        return after

    async def close(self) -> None:
        # This comes first, or a waiter would get the lock that a revocation frees, or a new lease.
        self.is_closed = True
        resources = self.resources
        leases = list(resources.leases)
        for lease in leases:
            lease._lose("the client is closed")

        deadline = Deadline(self.settings.timeout)
        try:
            for lease in leases:
                await lease._revoke(min(deadline.remaining, _retries.CLEANUP_SECONDS))
        finally:
            self._has_disconnected = True
            for stream in list(resources.streams):
                stream.close()
            await resources.transport.close()

    def _check_open(self, request: Request, retries: _retries.Retries) -> None:
        # A closing client still revokes its leases.
        if self._has_disconnected or (self.is_closed and request.lane != "renewals"):
            raise retries.final(Rejected("closed", "the client is closed"))

    async def _choose(self, retries: _retries.Retries) -> Address:
        """Returns the best address. If its name's addresses are old, it first waits briefly."""
        addresses = self.resources.addresses
        address = addresses.choose(retries.failure_counts)
        name = addresses.names[address.endpoint]
        if address.ip and (overdue := name.overdue_lookup()):
            lookup, seconds = overdue
            with suppress(TimeoutError):
                await wait_for(lookup, min(seconds, retries.deadline.remaining))

        if addresses.take_losses():
            self.resources.transport.drop_idle_connections()
        return address if address in name.addresses else addresses.choose(retries.failure_counts)

    async def _look_up(self, attempt: Attempt) -> None:
        lookup = self.resources.addresses.names[attempt.address.endpoint].look_up()
        try:
            error = await wait_for(lookup, attempt.timeout)
        except TimeoutError:
            error = TimeoutError("timed out")
        if error:
            message = f"cannot resolve the name: {error}"
            raise AttemptFailed("unreachable", message, may_have_applied=False)

    async def _connect(self, attempt: Attempt, retries: _retries.Retries) -> Attempt:
        """Returns an attempt with a new connection, to this address or another of its name."""
        rivals = self.resources.addresses.rivals(attempt.address, retries.failure_counts)
        dial = Dial(attempt, [attempt.address, *rivals])
        address, connection = await dial.run()
        try:
            # This ranks the winner before the addresses that were ahead of it.
            self._record_failures(dial.failures, retries)
            self._check_open(attempt.request, retries)
            return retries.begin(address)._replace(connection=connection)
        except BaseException:
            connection.close()
            raise

    def _record_failures(
        self, failures: dict[Address, AttemptFailed], retries: _retries.Retries
    ) -> None:
        for address, failure in failures.items():
            retries.record(address, failure)
            if failure.is_temporary:
                self.avoid(address, failure.code)

    def _record_cancellation(self, attempt: Attempt, started_at: float) -> None:
        """Lets callers with a short deadline of their own leave a hung node."""
        # A node is silent on purpose while a request waits for a lock.
        if attempt.request.lane == "waits":
            return
        if self.resources.addresses.record_cancellation(attempt.address, started_at):
            self.avoid(attempt.address, "no_response")

    async def _send_once(self, attempt: Attempt) -> Response:
        response = await self.resources.transport.send(attempt)
        self.timeline.learn(response.headers.get(HEADER))
        self.resources.addresses.record_response(attempt.address)
        if "Rdb-Stalled" in response.headers:
            self.resources.addresses.record_error(attempt.address)

        # A web server at the wrong port must not acknowledge a write.
        is_page = response.headers.get("Content-Type", "").startswith("text/html")
        if response.status >= 300 or is_page:
            failure = AttemptFailed.from_response(response)
            if failure.code not in attempt.request.results:
                raise failure

        self.responses += 1
        return response
