"""The clock of all deadlines, and the pauses between attempts."""

import random
import sys
import time

FIRST_PAUSE = 0.01
# About as long as an election takes.
PAUSE_MAX = 0.8


def now() -> float:
    """Returns monotonic seconds that include suspension, during which leases expire too."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()


def backoff(failures: int, longest: float = PAUSE_MAX) -> float:
    """Returns a pause that doubles with each failure, with jitter."""
    pause = min(FIRST_PAUSE * 2.0 ** min(failures, 16), longest)
    # The application may have given the global generator the same seed in all its processes.
    return random.SystemRandom().uniform(pause / 4, pause)


class Deadline:
    """A time that lies `seconds` ahead, which may be infinite."""

    def __init__(self, seconds: float) -> None:
        self._at = now() + seconds

    @property
    def remaining(self) -> float:
        return max(self._at - now(), 0.0)

    @property
    def has_passed(self) -> bool:
        return now() >= self._at
