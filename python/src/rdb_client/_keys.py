"""Ranges of keys, and the keys that a push creates."""

from dataclasses import dataclass
from typing import Self

from ._arguments import Data, as_bytes
from ._rows import Json, encode

ENTRY_DIGITS = 20


@dataclass(frozen=True, slots=True)
class KeyRange:
    """The keys from `start` up to, but not including, `end`."""

    start: bytes
    end: bytes | None

    @classmethod
    def of(cls, prefix: Data, start: Data | None = None, end: Data | None = None) -> Self:
        """Returns the keys that meet all the given bounds."""
        first = as_bytes(prefix, "prefix")
        ends = [] if end is None else [as_bytes(end, "end")]
        if stem := first.rstrip(b"\xff"):
            ends.append(stem[:-1] + bytes([stem[-1] + 1]))

        if start is not None:
            first = max(first, as_bytes(start, "start"))
        return cls(first, min(ends, default=None))

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key and (self.end is None or key < self.end)

    @property
    def is_empty(self) -> bool:
        return self.start not in self

    def as_query(self) -> Json:
        return {"start": self.start or None, "end": self.end}

    def as_json(self) -> Json:
        return encode(start=self.start, end=self.end)


def successor(key: bytes) -> bytes:
    """Returns the first key after this one."""
    return key + b"\0"


def entry_key(counter: bytes, number: int) -> bytes:
    return b"%s/%0*d" % (counter, ENTRY_DIGITS, number)


def entry_number(counter: bytes, key: bytes) -> int | None:
    """Returns the number in the key, if it is that of one of the counter's entries."""
    parent, _, digits = key.rpartition(b"/")
    is_entry = parent == counter and len(digits) == ENTRY_DIGITS and digits.isdigit()
    return int(digits) if is_entry else None
