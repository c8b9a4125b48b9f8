"""Decides whether a call makes another attempt, and which error it ends with. It does no I/O."""

import os
from collections import Counter

from ._addresses import Address
from ._arguments import as_header, milliseconds
from ._clock import Deadline, backoff
from ._errors import AuthError, Error, OutcomeUnknown, Unavailable, rejection
from ._http import Attempt, AttemptFailed, Request
from ._settings import Settings
from ._timeline import Timeline

# Nodes remember an idempotency key for ten minutes. A later retry could run again.
CALL_SECONDS_MAX = 540.0

# An attempt ends after this much silence, so that a hung node leaves time for the others. The limit
# grows, so that slow requests succeed too.
FIRST_ATTEMPT_SECONDS = 2.0
FIRST_ATTEMPTS_PER_CALL = 3
ATTEMPT_GROWTH = 1.5

# A shorter attempt would mostly turn "not applied" into "unknown".
ATTEMPT_SECONDS_MIN = 0.25

# How long a cleanup may delay a cancellation, or the end of a block or a client.
CLEANUP_SECONDS = 2.0

# The node gives up before the client does, so that it can say whether the write was applied.
NODE_SHARE = 0.8


class Retries:
    """The attempts of one call. All of them have the same idempotency key."""

    def __init__(self, request: Request, settings: Settings, timeline: Timeline) -> None:
        self._timeline = timeline
        self._request = request
        self._settings = settings
        self._headers = _headers(request, settings)

        timeout = settings.timeout if request.timeout is None else request.timeout
        self._timeout = min(timeout, CALL_SECONDS_MAX)
        self.deadline = Deadline(self._timeout)
        wanted = request.first_attempt_timeout or FIRST_ATTEMPT_SECONDS
        first = min(wanted, timeout / FIRST_ATTEMPTS_PER_CALL)
        self._silence = max(first, ATTEMPT_SECONDS_MIN)
        self._node_deadline = self.deadline

        self.failure_counts: Counter[Address] = Counter()
        self._failures: dict[Address, AttemptFailed] = {}
        self._may_have_applied = False

    def begin(self, address: Address) -> Attempt:
        """Returns the next attempt. The deadline may have passed while the call was waiting."""
        timeout = min(self._silence, self.deadline.remaining)
        if timeout == 0:
            raise self._timed_out()

        self._node_deadline = Deadline(NODE_SHARE * timeout)
        headers = self._headers | {
            **self._timeline.headers(),
            "Host": address.endpoint.authority,
            "Rdb-Timeout-Ms": str(milliseconds(NODE_SHARE * timeout)),
        }
        return Attempt(
            self._request, address, self._settings, headers, self._silence, self.deadline
        )

    def switch_to(self, settings: Settings) -> bool:
        """Returns whether the call starts again with these credentials, after a rejection."""
        # Each principal has its own idempotency keys, so another one could apply a write again.
        if settings is self._settings or self._may_have_applied:
            return False

        self._settings = settings
        self._headers = _headers(self._request, settings)
        self._failures.clear()
        return True

    def record(self, address: Address, failure: AttemptFailed) -> None:
        self.failure_counts[address] += 1
        self._failures[address] = failure
        self._may_have_applied |= self._request.writes and failure.may_have_applied

    def pause_after(self, failure: AttemptFailed, addresses: list[Address]) -> float:
        """Returns the seconds from the last recorded failure to the next attempt, or raises."""
        has_tried_all = all(known in self._failures for known in addresses)
        # A dead machine does not show that the request is slow.
        if self._node_deadline.has_passed and (has_tried_all or failure.code != "unreachable"):
            self._silence *= ATTEMPT_GROWTH

        if not failure.is_temporary:
            raise self.final(rejection(failure.status, failure.code, failure.message))
        if has_tried_all and self._fails_by_tls(addresses):
            raise self.final(AuthError("tls", self._describe_failures()))

        spare = self.deadline.remaining - min(ATTEMPT_SECONDS_MIN, self._timeout / 4)
        if spare <= 0:
            raise self._timed_out()
        return min(self._backoff(failure, len(addresses)), spare)

    def final(self, error: Error) -> Error:
        """Returns the error to raise. No rejection shows that an earlier attempt had no effect."""
        if self._may_have_applied:
            return OutcomeUnknown(error.code, f"the write may have taken effect: {error.message}")
        return error

    def _fails_by_tls(self, addresses: list[Address]) -> bool:
        """Whether each endpoint has failed the handshake, at all addresses that can be reached."""
        # An address that was only slower might accept the certificate.
        if any(self._failures[address].was_overtaken for address in addresses):
            return False
        codes = {address: self._failures[address].code for address in addresses}
        rejected = {address.endpoint for address, code in codes.items() if code == "tls"}
        return all(
            address.endpoint in rejected and code in ("tls", "unreachable")
            for address, code in codes.items()
        )

    def _backoff(self, failure: AttemptFailed, addresses: int) -> float:
        attempts = self.failure_counts.total()
        rounds, position = divmod(attempts, addresses)
        # Any address of the round may have asked for a pause.
        retry_after = max(last.retry_after for last in self._failures.values())
        if position == 0 and retry_after:
            return retry_after
        # All nodes forward to the same leader, so another one does not help against overload.
        if failure.status == 429:
            return backoff(attempts)
        return backoff(rounds) if position == 0 else 0.0

    def _timed_out(self) -> Error:
        # A node's response says more than a broken connection, and that more than a refused one.
        telling = max(
            self._failures.values(),
            key=lambda failure: (failure.status, failure.code != "unreachable"),
            default=None,
        )
        cause = self._describe_failures() or "the client was busy with other calls"
        message = f"no endpoint succeeded within {self._timeout:.3g} s: {cause}"
        return self.final(Unavailable(telling.code if telling else "timeout", message))

    def _describe_failures(self) -> str:
        return "; ".join(f"{node}: {failure.message}" for node, failure in self._failures.items())


def _headers(request: Request, settings: Settings) -> dict[str, str]:
    headers = {"User-Agent": "rdb-client", **(request.headers or {})}
    if settings.token:
        headers["Authorization"] = f"Bearer {settings.token}"
    if request.idempotency_key is not None:
        headers["Idempotency-Key"] = as_header(request.idempotency_key, "idempotency_key")
    elif request.writes:
        # Unlike a seeded generator, this differs between forked processes.
        headers["Idempotency-Key"] = os.urandom(16).hex()
    return headers
