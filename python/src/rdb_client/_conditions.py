"""The conditions of a transaction function on a row's number, which need no read."""

import operator
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Literal, Self, TypeAlias

from ._arguments import INT64, Data, as_integer, as_key, as_text
from ._errors import ConditionFailed
from ._rows import Json, Row, encode
from ._writes import Write, parse_number

Relation: TypeAlias = Literal["=", "==", "!=", "<", "<=", ">", ">="]

RELATIONS: dict[str, Callable[[int, int], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


@dataclass(frozen=True)
class Condition:
    """Compares `number` with the sum of `added` and the written value, or else the stored one."""

    key: bytes
    op: str
    number: int
    written: bytes | None = None
    added: int = 0

    @classmethod
    def of(cls, key: Data, op: Relation, number: int) -> Self:
        relation = "=" if op == "==" else op
        if relation not in RELATIONS:
            raise ValueError(f"op must be one of {', '.join(RELATIONS)}, not {op!r}")
        return cls(as_key(key), relation, as_integer(number, "number"))

    def after(self, pending: list[Write]) -> Self:
        """Returns the condition on the row as these writes leave it."""
        written = None
        added = 0
        for write in pending:
            if write.kind == "delete" or write.value is not None:
                written = b"0" if write.value is None else write.value
                added = 0
            added += write.by + len(write.values)
        return replace(self, written=written, added=added)

    @property
    def always_fails(self) -> bool:
        return self.written is not None and self.failure(None) is not None

    def comparisons(self) -> list[Json]:
        """Returns what the cluster must check, which sees the row before the transaction."""
        if self.written is not None:
            return []

        op = self.op
        bound = self.number - self.added
        if bound not in INT64:
            # All stored numbers are on one side of this bound, so all compare like 0.
            op = ">=" if RELATIONS[op](0, bound) else "<"
            bound = INT64.start
        return [encode(key=self.key) | {"op": op, "number": bound}]

    def failure(self, stored: Row | None) -> ConditionFailed | None:
        """Returns the error, unless the condition holds with this stored row."""
        value = stored.value if stored and self.written is None else self.written
        start = parse_number(value)
        if start is not None and RELATIONS[self.op](start + self.added, self.number):
            return None

        required = f"{as_text(self.key)!r} must be {self.op} {self.number}"
        actual = "not a number" if start is None else start + self.added
        return ConditionFailed("mismatch", f"{required}, but is {actual}")
