"""Keeps a client away from a cluster that a restore has replaced."""

import re

HEADER = "Rdb-Cluster"

_VALUE = re.compile(r"[0-9a-f]{32}\.([1-9][0-9]{0,19})")


class Timeline:
    """The restored clusters that have responded. Older ones reject a request that names one."""

    def __init__(self) -> None:
        # Entries are only added, so threads need no lock, and none can undo another's.
        self._seen: dict[int, str] = {}

    def learn(self, value: str | None) -> None:
        if value and (match := _VALUE.fullmatch(value)):
            self._seen[int(match[1])] = value

    def headers(self) -> dict[str, str]:
        seen = self._seen.copy()
        return {HEADER: seen[max(seen)]} if seen else {}
