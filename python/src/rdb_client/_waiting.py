"""Decides how long a lock, a queue or a watch waits, also while the cluster is unavailable."""

import logging

from ._arguments import as_wait
from ._clock import Deadline, backoff
from ._errors import Error, LeaseLost, OutcomeUnknown, Unavailable, WaitTimeout

log = logging.getLogger("rdb_client")

# After these errors, a wait can start again with a new lease.
INTERRUPTIONS = (LeaseLost, OutcomeUnknown, Unavailable)


class Wait(Deadline):
    """A wait that outlasts outages, once the cluster has responded to it.

    Before that, an error is raised, because the endpoints may be wrong.
    """

    def __init__(self, wait: float | None, subject: str) -> None:
        self._seconds = as_wait(wait)
        super().__init__(self._seconds)
        self._subject = subject
        self._has_contact = False
        self._failures = 0

    def record_contact(self) -> None:
        self._has_contact = True
        self._failures = 0

    def check(self) -> None:
        """Raises `WaitTimeout` if the time has passed."""
        if self.has_passed:
            raise WaitTimeout("wait_timeout", f"waited {self._seconds:g} s for {self._subject}")

    def pause_after(self, error: Error) -> float:
        """Returns the seconds before the wait continues, or raises the error."""
        if not self._has_contact:
            raise error

        # A single failure is an ordinary failover.
        level = logging.WARNING if self._failures else logging.INFO
        log.log(level, "still waiting for %s: %s", self._subject, error)
        self._failures += 1
        return min(backoff(self._failures), self.remaining)
