"""Checks and converts the arguments of public calls."""

import math
import re
from collections.abc import Iterable
from typing import TypeAlias

Data: TypeAlias = str | bytes

INT64 = range(-(2**63), 2**63)


def as_bytes(data: object, name: str) -> bytes:
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"{name} must be str or bytes, not {type(data).__name__}")


def as_key(key: object, name: str = "key") -> bytes:
    encoded = as_bytes(key, name)
    if not encoded:
        raise ValueError(f"{name} must not be empty")
    return encoded


def as_keys(keys: Iterable[object]) -> list[bytes]:
    if isinstance(keys, str | bytes):
        raise TypeError("keys must be a list of keys; use get for one key")
    return [as_key(key) for key in keys]


def as_text(key: bytes) -> str:
    """Returns the string that `as_bytes` converts to these bytes."""
    return key.decode("utf-8", "surrogateescape")


def as_integer(number: object, name: str, least: int = INT64.start) -> int:
    if isinstance(number, bool) or not isinstance(number, int):
        raise TypeError(f"{name} must be an int, not {type(number).__name__}")
    if not least <= number < INT64.stop:
        raise ValueError(f"{name} must be between {least} and {INT64.stop - 1}, not {number}")
    return int(number)


def as_limit(limit: object) -> int:
    """Returns the most rows of a scan."""
    return INT64.stop if limit is None else as_integer(limit, "limit", least=0)


def as_seconds(time: object, name: str) -> float:
    """Returns a duration that is positive and finite."""
    if isinstance(time, bool) or not isinstance(time, int | float):
        raise TypeError(f"{name} must be a number of seconds, not {type(time).__name__}")
    if not 0 < time < math.inf:
        raise ValueError(f"{name} must be a positive number of seconds, not {time}")
    return float(time)


def as_wait(wait: object) -> float:
    """Returns a duration that may also be zero, or infinite for `None`."""
    if wait is None or wait == math.inf:
        return math.inf
    return 0.0 if wait == 0 else as_seconds(wait, "wait")


def as_header(text: object, name: str) -> str:
    """Returns a header's value. An error does not quote it, because it may be a secret."""
    if not isinstance(text, str):
        raise TypeError(f"{name} must be a str, not {type(text).__name__}")
    if not re.fullmatch(r"[!-~]{1,255}", text):
        raise ValueError(f"{name} must have 1 to 255 ASCII characters, without spaces")
    return text


def milliseconds(seconds: float) -> int:
    return max(round(seconds * 1000), 1)
