"""Sends a client's requests, and retries them on its other endpoints."""

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol, TypeVar

from .. import _retries
from .._clock import Deadline
from .._errors import Rejected
from .._http import Attempt, AttemptFailed, Request, Response
from .._settings import Endpoint, Settings
from ._adapter import Body, Returned, Transport, resolve, sleep

T = TypeVar("T")


class Revocable(Protocol):
    def _lose(self, cause: str) -> None: ...

    async def _revoke(self, timeout: float) -> None: ...


@dataclass
class Resources:
    """What a client holds in one process."""

    transport: Transport
    leases: set[Revocable] = field(default_factory=set)
    streams: set[Body] = field(default_factory=set)


class Session:
    """The state that all handles of one client share."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.is_closed = False
        self.responses = 0
        self._has_disconnected = False
        self.hashed_collections: set[str] = set()
        self._preferred = settings.endpoints[0]
        # A forked child leaves the entry of its parent alone, which still uses those connections.
        self._resources_by_pid: dict[int, Resources] = {}

    @property
    def resources(self) -> Resources:
        pid = os.getpid()
        if pid not in self._resources_by_pid:
            # Of two threads, only the first adds its entry.
            self._resources_by_pid.setdefault(pid, Resources(Transport(self.settings.tls)))
        return self._resources_by_pid[pid]

    async def send(self, request: Request) -> Response:
        """Returns a response that is a success, or has one of the codes in `request.results`."""
        return await self.retry(request, self._send_once)

    async def retry(self, request: Request, run: Callable[[Attempt], Returned[T]]) -> T:
        """Runs attempts until one does not raise `AttemptFailed`, or the call fails."""
        retries = _retries.Retries(request, self.settings)
        following = None
        while True:
            # The wait for a turn is not the node's fault, so it is no part of the attempt.
            async with self.resources.transport.turn(request.lane, retries.deadline):
                # A closing client still revokes its leases.
                if self._has_disconnected or (self.is_closed and request.lane != "renewals"):
                    raise retries.final(Rejected("closed", "the client is closed"))

                endpoint = following or self._preferred
                attempt = retries.begin(endpoint)
                try:
                    return await resolve(run(attempt))
                except AttemptFailed as error:
                    failure = error
                except BaseException:
                    # Callers with a short deadline of their own would never leave a hung node.
                    self.avoid(endpoint)
                    raise

            following = self.avoid(endpoint) if failure.is_temporary else endpoint
            await sleep(retries.pause_after(endpoint, failure))

    def avoid(self, endpoint: Endpoint) -> Endpoint:
        """Returns the next endpoint, at which new calls start if they would have started here."""
        endpoints = self.settings.endpoints
        following = endpoints[(endpoints.index(endpoint) + 1) % len(endpoints)]
        if self._preferred == endpoint:
            self._preferred = following
        return following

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

    async def _send_once(self, attempt: Attempt) -> Response:
        response = await self.resources.transport.send(attempt)
        if "Rdb-Stalled" in response.headers:
            self.avoid(attempt.endpoint)

        # A web server at the wrong port must not acknowledge a write.
        is_page = response.headers.get("Content-Type", "").startswith("text/html")
        if response.status >= 300 or is_page:
            failure = AttemptFailed.from_response(response)
            if failure.code not in attempt.request.results:
                raise failure

        self.responses += 1
        return response
