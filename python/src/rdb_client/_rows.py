"""Rows and their changes, and the JSON form of keys and values."""

import base64
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias

from ._arguments import as_text

Json: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Row:
    """A key with its value."""

    key: str
    """Bytes that are not UTF-8 appear as surrogates, and can be passed back as they are."""
    value: bytes
    version: int
    """It grows with each write."""
    created: int | None = None
    """The revision that created the row, in an ordered collection."""
    ttl: float | None = None
    """The seconds until it expires."""
    lease: str | None = None
    """The id of the lease that it is bound to."""


@dataclass(frozen=True, slots=True)
class Event:
    """A change of one row. `row` is `None` after a delete."""

    type: Literal["put", "delete"]
    key: str
    row: Row | None
    author: str | None = field(default=None, compare=False)
    """The principal that made the change, such as `token:web`, if it is known."""
    time_ms: int | None = field(default=None, compare=False)
    """When it happened, in milliseconds since 1970. The rows of a reset have no time."""
    cause: Literal["client", "ttl", "lease"] | None = field(default=None, compare=False)
    """What deleted the row."""


@dataclass(frozen=True, slots=True)
class Batch:
    """The next changes that a watch has seen."""

    reset: bool
    """Whether the events are all current rows, which replace the consumer's copy."""
    events: list[Event]
    cursor: str | None
    """Where a new watch can continue. It is `None` while the collection does not exist."""


@dataclass(frozen=True, slots=True)
class Leader:
    """The winner of an election. Each later one has a higher `token`."""

    value: bytes
    token: int


def encode(**fields: bytes | list[bytes] | None) -> Json:
    """Returns the given fields as text if all of them are UTF-8, and otherwise in base64."""

    def convert(data: bytes | list[bytes], is_text: bool) -> object:
        if isinstance(data, list):
            return [convert(item, is_text) for item in data]
        return (data if is_text else base64.b64encode(data)).decode()

    given = [(name, data) for name, data in fields.items() if data is not None]
    try:
        return {name: convert(data, is_text=True) for name, data in given}
    except UnicodeDecodeError:
        return {name: convert(data, is_text=False) for name, data in given} | {"encoding": "base64"}


def decode(fields: Json, name: str) -> bytes:
    text: str = fields[name]
    return base64.b64decode(text) if fields.get("encoding") == "base64" else text.encode()


def decode_row(fields: Json) -> Row:
    return Row(
        key=as_text(decode(fields, "key")),
        value=decode(fields, "value"),
        version=fields["version"],
        created=fields.get("created"),
        ttl=fields["ttl_ms"] / 1000 if "ttl_ms" in fields else None,
        lease=fields.get("lease"),
    )


def decode_event(fields: Json) -> Event:
    row = decode_row(fields) if fields["type"] == "put" else None
    return Event(
        fields["type"],
        as_text(decode(fields, "key")),
        row,
        author=fields.get("author"),
        time_ms=fields.get("time_ms"),
        cause=fields.get("cause"),
    )
