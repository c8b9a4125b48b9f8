"""The writes of one row, and how a transaction merges them, because it may send only one."""

import re
from dataclasses import dataclass, field, replace
from typing import Literal

from ._arguments import INT64, Data, as_bytes, as_integer, as_key, as_text
from ._errors import Rejected
from ._rows import Json, Row, encode


@dataclass(slots=True)
class Write:
    """One operation of a transaction. `lifetime` has `ttl_ms`, `lease` or neither."""

    kind: Literal["put", "update", "increment", "push", "delete"]
    key: bytes
    lifetime: Json = field(default_factory=dict)
    value: bytes | None = None
    values: list[bytes] = field(default_factory=list)
    by: int = 0

    @property
    def replaces_row(self) -> bool:
        """Whether its effect is the same for any row."""
        return self.kind in ("put", "delete")

    def as_json(self) -> Json:
        fields = encode(key=self.key, value=self.value, values=self.values or None) | self.lifetime
        if self.kind == "increment":
            fields["by"] = self.by
        return {self.kind: fields}


def put(key: Data, value: Data, lifetime: Json) -> Write:
    return Write("put", as_key(key), lifetime, as_bytes(value, "value"))


def update(key: Data, value: Data | None, lifetime: Json) -> Write:
    if value is None and not lifetime:
        raise ValueError("update needs a value, a ttl or a lease")
    encoded = None if value is None else as_bytes(value, "value")
    return Write("update", as_key(key), lifetime, encoded)


def increment(key: Data, by: int, lifetime: Json) -> Write:
    return Write("increment", as_key(key), lifetime, by=as_integer(by, "by"))


def push(key: Data, values: tuple[Data, ...], lifetime: Json) -> Write:
    encoded = [as_bytes(value, "value") for value in values]
    return Write("push", as_key(key), lifetime, values=encoded)


def delete(key: Data) -> Write:
    return Write("delete", as_key(key))


def add(pending: list[Write], write: Write) -> None:
    """Adds a write to those of its key, and merges them where that needs no read."""
    last = pending[-1] if pending else None
    if last and "push" in (last.kind, write.kind):
        if (last.kind, last.lifetime) != (write.kind, write.lifetime):
            rule = "only be combined with pushes that have the same ttl or lease"
            raise Rejected("duplicate_key", f"a push to {as_text(write.key)!r} can {rule}")
        last.values += write.values
    elif last and last.kind == write.kind == "increment" and last.by + write.by in INT64:
        last.by += write.by
    elif write.replaces_row:
        pending[:] = [write]
    else:
        pending.append(write)


def merge(pending: list[Write], stored: Row | None) -> Write:
    """Returns the put, update or delete that has the effect of these writes on the stored row."""
    key = pending[0].key
    merged = Write("update", key, value=stored.value) if stored else delete(key)
    for write in pending:
        if write.replaces_row:
            merged = write
        elif write.kind == "update":
            merged = _updated(merged, write)
        else:
            merged = _incremented(merged, write)
    return merged


def overlay(pending: list[Write], stored: Row | None) -> Row | None:
    """Returns the row as these writes leave it. It has no version yet."""
    merged = merge(pending, stored)
    if merged.value is None:
        return None

    row = Row(as_text(merged.key), merged.value, version=0)
    if stored and merged.kind == "update" and not merged.lifetime:
        return replace(row, ttl=stored.ttl, lease=stored.lease)
    ttl_ms = merged.lifetime.get("ttl_ms")
    return replace(row, ttl=ttl_ms / 1000 if ttl_ms else None, lease=merged.lifetime.get("lease"))


def parse_number(value: bytes | None) -> int | None:
    """Parses a value as a node does, which accepts less than `int`. A missing one is 0."""
    if value is None:
        return 0
    match = re.fullmatch(rb"([+-]?)0*(\d{1,19})", value)
    if match is None:
        return None
    number = int(match[1] + match[2])
    return number if number in INT64 else None


def expect_number(key: bytes, value: bytes | None) -> int:
    number = parse_number(value)
    if number is None:
        raise Rejected("not_a_number", f"the value of {as_text(key)!r} is not a 64-bit integer")
    return number


def _updated(before: Write, write: Write) -> Write:
    if before.value is None:
        raise Rejected("no_such_key", f"cannot update {as_text(write.key)!r}: it does not exist")
    value = before.value if write.value is None else write.value
    return replace(before, value=value, lifetime=write.lifetime or before.lifetime)


def _incremented(before: Write, write: Write) -> Write:
    is_push = write.kind == "push"
    total = expect_number(write.key, before.value) + (len(write.values) if is_push else write.by)
    if total not in INT64:
        raise Rejected("overflow", f"the sum in {as_text(write.key)!r} would overflow 64 bits")

    if before.value is None:
        before = Write("put", write.key, {} if is_push else write.lifetime)
    return replace(before, value=b"%d" % total)
