"""Connects to the addresses of a name in parallel, a moment apart."""

from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

from .. import _addresses
from .._addresses import Address
from .._clock import Deadline
from .._http import Attempt, AttemptFailed
from ._adapter import Connection, Opening, wait_for_any


class Winner(NamedTuple):
    address: Address
    connection: Connection


@dataclass(eq=False)
class DialFailed(Exception):
    """No address has completed a handshake."""

    failures: dict[Address, AttemptFailed]


class Dial:
    """One race for a connection. It sends no request."""

    def __init__(self, attempt: Attempt, addresses: list[Address]) -> None:
        self.failures: dict[Address, AttemptFailed] = {}
        self._attempt = attempt
        self._untried = deque(addresses)
        # In the order of their starts, which is also that of their deadlines.
        self._running: dict[Opening, Deadline] = {}
        self._next_start = Deadline(0)

    async def run(self) -> Winner:
        """Returns the first connection to complete its handshake, and closes the others."""
        try:
            while self._untried or self._running:
                if self._untried and self._next_start.has_passed:
                    self._start(self._untried.popleft())
                elif winner := await self._advance():
                    return winner
            raise DialFailed(self.failures)
        finally:
            for opening in self._running:
                opening.close()

    def _start(self, address: Address) -> None:
        try:
            opening = Opening(address, self._attempt.settings.tls)
        except OSError as error:
            self.failures[address] = AttemptFailed.from_exception(error, "connection")
            return
        self._running[opening] = Deadline(self._attempt.timeout)
        self._next_start = Deadline(_addresses.STAGGER_SECONDS)

    async def _advance(self) -> Winner | None:
        """Waits for the next event, and handles it."""
        timeout = next(iter(self._running.values())).remaining
        if self._untried:
            timeout = min(timeout, self._next_start.remaining)
        ready = await wait_for_any(list(self._running), timeout)

        for opening, deadline in list(self._running.items()):
            try:
                if opening in ready and (connection := opening.advance()) is not None:
                    self._record_overtaken(opening)
                    del self._running[opening]
                    return Winner(opening.address, connection)
                if deadline.has_passed:
                    raise TimeoutError
            except OSError as error:
                self.failures[opening.address] = AttemptFailed.from_exception(error, opening.stage)
                del self._running[opening]
                opening.close()
                self._next_start = Deadline(0)

        if self._attempt.deadline.has_passed:
            self._untried.clear()
        return None

    def _record_overtaken(self, winner: Opening) -> None:
        """Blames only the addresses that have lost despite an earlier start."""
        for opening in self._running:
            if opening is winner:
                return
            self.failures[opening.address] = AttemptFailed.overtaken(opening.stage)
