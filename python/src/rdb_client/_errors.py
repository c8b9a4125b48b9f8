"""The errors of both APIs. A wrong argument raises `TypeError` or `ValueError` instead."""

from typing import ClassVar, Literal


class Error(Exception):
    """A failed call. `code` names the cause, and `applied` says if it may have taken effect."""

    applied: ClassVar[Literal["no", "unknown"]] = "no"

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"


class ConditionFailed(Error):
    """`if_absent`, `if_version` or `ensure` did not hold."""


class Conflict(Error):
    """Other clients kept changing what a transaction had read, until the timeout."""


class LeaseLost(Error):
    """A lease, a lock or the claim on a job has ended."""


class WaitTimeout(Error):
    """The time in `wait` has passed."""


class Unavailable(Error):
    """The call timed out, and had no effect."""


class OutcomeUnknown(Error):
    """The write may have taken effect, or may yet."""

    applied = "unknown"


class Rejected(Error):
    """The call was rejected, and had no effect."""


class AuthError(Rejected):
    """A certificate or the token is not accepted, or a permission is missing."""


class Compacted(Rejected):
    """The collection's history does not have this revision or cursor."""


def rejection(status: int, code: str, message: str) -> Error:
    """Returns the error for a response that a retry would not change."""
    if status in (401, 403):
        return AuthError(code, message)
    if code in ("compacted", "dropped", "future_revision"):
        return Compacted(code, message)
    if code == "no_such_lease":
        return LeaseLost(code, message)
    return Rejected(code, message)
