"""The values of a mirror at one instant."""

import math
from collections.abc import Iterable
from typing import Self

from ._rows import Event

# A small mirror copies this many changes faster than it merges them.
CHANGES_MIN = 64


class Values:
    """Never changes its contents, so readers need no lock, and see no half of a transaction.

    Recent changes lie above a dictionary that many instances share, so that a change need not copy
    all rows. With about the square root of their number, copying and merging cost the same.
    """

    def __init__(self, rows: dict[str, bytes]) -> None:
        # A change to `None` is a delete. Both parts are replaced together.
        self._layers: tuple[dict[str, bytes], dict[str, bytes | None]] = (rows, {})
        self.size = len(rows)

    def get(self, key: str) -> bytes | None:
        rows, changes = self._layers
        return changes[key] if key in changes else rows.get(key)

    def after(self, events: Iterable[Event]) -> Self:
        """Returns the values that these events lead to."""
        rows, earlier = self._layers
        changes = dict(earlier)
        changed = type(self)(rows)
        changed._layers = (rows, changes)
        changed.size = self.size

        for event in events:
            changed.size += (event.row is not None) - (changed.get(event.key) is not None)
            changes[event.key] = event.row.value if event.row else None

        if len(changes) > CHANGES_MIN + math.isqrt(len(rows)):
            changed.as_dict()
        return changed

    def as_dict(self) -> dict[str, bytes]:
        """Returns all rows, which the caller must not change."""
        rows, changes = self._layers
        if not changes:
            return rows

        merged = dict(rows)
        for key, value in changes.items():
            if value is None:
                merged.pop(key, None)
            else:
                merged[key] = value
        self._layers = (merged, {})
        return merged
