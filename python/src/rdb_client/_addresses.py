"""Resolves a client's endpoints, and decides which of their addresses an attempt uses."""

import ipaddress
import math
import socket
import threading
from collections import Counter
from concurrent.futures import Future
from contextlib import suppress
from itertools import chain, zip_longest
from typing import NamedTuple

from ._clock import now
from ._settings import Endpoint

# The age of a name's addresses at which a call starts a new lookup, and at which a failure does.
REFRESH_SECONDS = 8.0
REFRESH_SECONDS_MIN = 1.0

# The age at which a call waits for that lookup, and for how long. A busy client refreshes earlier.
AGE_SECONDS_MAX = 10.0
FRESH_WAIT_SECONDS = 0.25

# How long a connection may take before the name's next address is tried beside it.
STAGGER_SECONDS = 0.25

# For this long, an address that did not respond ranks behind those that responded with an error.
SKIP_SECONDS = 30.0

# A cancellation counts as a failure only if the address has not responded for this long.
SLOW_SECONDS = 0.5


class Address(NamedTuple):
    """Where an attempt goes. `ip` is `None` until the endpoint's name has been resolved."""

    endpoint: Endpoint
    ip: str | None

    def __str__(self) -> str:
        if self.ip in (None, self.endpoint.host):
            return str(self.endpoint)
        return f"{self.endpoint} at {self.ip}"


class Name:
    """The last known addresses of an endpoint.

    Each lookup has its own thread, because it cannot be interrupted, and the application may have
    filled any pool of threads.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self.addresses = [Address(endpoint, None)]
        self._lookup: Future[Exception | None] | None = None
        self._looked_up_at = -math.inf
        self._lookup_ended_at = -math.inf
        self._fresh_by = -math.inf
        # Whether a lookup has dropped an address, whose connections are still to be closed.
        self.has_lost_address = False
        # Threads must not start several lookups at once.
        self._lock = threading.Lock()

        with suppress(ValueError):
            ipaddress.ip_address(endpoint.host)
            self.addresses = [Address(endpoint, endpoint.host)]
            self._looked_up_at = math.inf

    def refresh(self, age_max: float) -> None:
        """Starts a lookup in the background, unless the last one is recent."""
        if now() - self._looked_up_at > age_max:
            self.look_up()

    def overdue_lookup(self) -> tuple[Future[Exception | None], float] | None:
        """Returns the lookup that is to replace old addresses, and how long to wait for it."""
        seconds = self._fresh_by - now()
        return (self._lookup, seconds) if self._lookup and seconds > 0 else None

    def look_up(self) -> Future[Exception | None]:
        """Returns the running lookup, or starts one. Its result is the error, if it fails."""
        with self._lock:
            if self._lookup and not self._lookup.done():
                return self._lookup
            lookup = self._lookup = Future()
            # A caller that stops waiting must not cancel it for the others.
            lookup.set_running_or_notify_cancel()
            self._looked_up_at = now()
            if now() - self._lookup_ended_at > AGE_SECONDS_MAX:
                self._fresh_by = now() + FRESH_WAIT_SECONDS

            try:
                threading.Thread(
                    target=self._run, args=[lookup], name="rdb-dns", daemon=True
                ).start()
            except RuntimeError:
                # Python starts no threads while it exits.
                self._run(lookup)
            return lookup

    def _run(self, lookup: Future[Exception | None]) -> None:
        try:
            found = [Address(self._endpoint, ip) for ip in _resolve(self._endpoint)]
        except Exception as error:
            self._end(lookup, error)
            return

        # Known addresses keep their order, so that a rotating resolver does not move the client.
        kept = [address for address in self.addresses if address in found]
        self.has_lost_address |= any(it.ip and it not in found for it in self.addresses)
        self.addresses = list(dict.fromkeys(kept + found))
        self._end(lookup, None)

    def _end(self, lookup: Future[Exception | None], error: Exception | None) -> None:
        self._lookup_ended_at = now()
        self._fresh_by = -math.inf
        lookup.set_result(error)


class Addresses:
    """What one process knows about the addresses of its endpoints."""

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self.names = {endpoint: Name(endpoint) for endpoint in endpoints}
        # Calls prefer the lowest rank, which is about the time of the last failure.
        self._ranks: dict[Address, float] = {}
        self._silent_since: dict[Address, float] = {}

    def all(self) -> list[Address]:
        return [address for name in self.names.values() for address in name.addresses]

    def choose(self, failures: Counter[Address]) -> Address:
        """Returns the best of the addresses at which a call has failed least often."""
        best = min(self.all(), key=lambda it: (failures[it], self._rank(it)))
        if best.ip:
            self.names[best.endpoint].refresh(REFRESH_SECONDS)
        return best

    def rivals(self, address: Address, failures: Counter[Address]) -> list[Address]:
        """Returns the other addresses of its name that a new connection may use, best first.

        Those at which the call has failed more often are left out. Otherwise a near node that
        rejects every request would always win against a distant one that works.
        """
        known = self.names[address.endpoint].addresses
        others = [it for it in known if it != address and failures[it] <= failures[address]]
        return sorted(others, key=self._rank)

    def take_losses(self) -> bool:
        """Returns whether a name has lost an address since the last call."""
        losers = [name for name in self.names.values() if name.has_lost_address]
        for name in losers:
            name.has_lost_address = False
        return bool(losers)

    def record_response(self, address: Address) -> None:
        """Ends the extra penalty for silence, so that only the time of that failure counts."""
        self._silent_since.pop(address, None)
        if (rank := self._rank(address)) > now():
            self._ranks[address] = rank - SKIP_SECONDS

    def record_cancellation(self, address: Address, started_at: float) -> bool:
        """Returns whether the address is slow, by all cancellations since its last response."""
        return now() - self._silent_since.setdefault(address, started_at) >= SLOW_SECONDS

    def record_error(self, address: Address) -> None:
        """Sends new calls elsewhere, after a response that reports a problem."""
        self._demote(address, now())

    def record_silence(self, address: Address) -> None:
        """Sends new calls elsewhere, after a failed lookup or connection."""
        self._demote(address, now() + SKIP_SECONDS)
        if address.ip:
            self.names[address.endpoint].refresh(REFRESH_SECONDS_MIN)

    def _rank(self, address: Address) -> float:
        return self._ranks.get(address, -math.inf)

    def _demote(self, address: Address, rank: float) -> None:
        # This also forgets the addresses that no name has any more.
        current = self.all()
        ranks = self._ranks | {address: rank}
        self._ranks = {known: ranks[known] for known in current if known in ranks}
        self._silent_since.pop(address, None)


def _resolve(endpoint: Endpoint) -> list[str]:
    """Returns the IP addresses. IPv4 and IPv6 alternate, because a network may drop all of one."""
    by_family: dict[int, list[str]] = {}
    for family, *_, place in socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM):
        by_family.setdefault(family, []).append(str(place[0]))
    return [ip for ip in chain(*zip_longest(*by_family.values())) if ip]
