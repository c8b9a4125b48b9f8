"""The requests, responses and failures that pass between a session and its HTTP library."""

import json
import os
import re
import socket
import ssl
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple, Self, TypeAlias
from urllib.parse import quote, urlencode

from ._addresses import Address
from ._clock import Deadline
from ._errors import OutcomeUnknown
from ._rows import Json
from ._settings import Settings

Lane: TypeAlias = Literal["calls", "renewals", "waits"]
"""Each lane has its own connections, so that neither a renewal nor a call queues behind a wait."""

Stage: TypeAlias = Literal["connection", "handshake", "response"]
"""What an attempt is waiting for. In the last stage, the node may have the request."""

_STAGE_FAILURES: dict[Stage, str] = {
    "connection": "cannot connect",
    "handshake": "the TLS handshake failed",
    "response": "no response",
}

# A larger request is sent in pieces, each of which counts as progress.
PIECE_BYTES = 1 << 14

# OpenSSL's reasons for a handshake that fails again when it is repeated.
_TLS_REJECTION = re.compile("CERTIFICATE|UNKNOWN_CA|ALERT_DECRYPT_ERROR|WRONG_VERSION_NUMBER")


@dataclass(slots=True)
class Request:
    """What every attempt of one call sends."""

    method: str
    target: str
    body: bytes | None = None
    headers: Mapping[str, str] | None = None
    writes: bool = False
    idempotency_key: str | None = None
    results: tuple[str, ...] = ()
    """The error codes that count as a result, because every attempt gets the same one."""
    lane: Lane = "calls"
    timeout: float | None = None
    first_attempt_timeout: float | None = None


class Attempt(NamedTuple):
    request: Request
    address: Address
    settings: Settings
    headers: dict[str, str]
    silence: float
    """It fails if nothing is sent or received for this many seconds."""
    deadline: Deadline
    connection: Any = None
    """The adapter's new connection to the address. Without one, the attempt needs an idle one."""

    @property
    def timeout(self) -> float:
        """The seconds from now within which it must make progress."""
        return min(self.silence, self.deadline.remaining)


class Response(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Json:
        fields = parse_object(self.body)
        if fields is None:
            raise OutcomeUnknown("bad_response", f"the response is not rdb's: {self.body[:80]!r}")
        return fields


@dataclass(eq=False)
class AttemptFailed(Exception):
    """Why one attempt has no result."""

    code: str
    message: str
    may_have_applied: bool
    is_temporary: bool = True
    status: int = 0
    retry_after: float = 0.0
    was_overtaken: bool = False

    @property
    def rejects_credentials(self) -> bool:
        return self.code == "tls" or self.status in (401, 403)

    @classmethod
    def from_exception(cls, error: BaseException, stage: Stage) -> Self:
        """Describes an error of the network or the HTTP library by its innermost cause."""
        while isinstance(error.__cause__, OSError):
            error = error.__cause__

        handshake = _STAGE_FAILURES["handshake"]
        if isinstance(error, ssl.SSLCertVerificationError):
            advice = "check `ca` and the endpoint's host name"
            cause = f"its certificate is not trusted: {error.verify_message}"
            return cls("tls", f"{handshake}: {cause}; {advice}", may_have_applied=False)
        # With TLS 1.3, a client learns only after its request that the handshake has failed.
        if isinstance(error, ssl.SSLError) and _TLS_REJECTION.search(str(error)):
            message = f"{handshake}: {error.reason}; check the port and `cert`"
            return cls("tls", message, may_have_applied=False)

        message = f"{_STAGE_FAILURES[stage]}: {_describe(error)}"
        if stage == "response":
            return cls("no_response", message, may_have_applied=True)
        return cls("unreachable", message, may_have_applied=False)

    @classmethod
    def overtaken(cls, stage: Stage) -> Self:
        message = f"{_STAGE_FAILURES[stage]}: another address was faster"
        return cls("unreachable", message, may_have_applied=False, was_overtaken=True)

    @classmethod
    def from_response(cls, response: Response) -> Self:
        status = response.status
        problem = parse_object(response.body) or {}
        if "applied" not in problem:
            # Another proxy has responded, and may have passed the request on.
            is_temporary = status >= 500 or status in (408, 429)
            message = f"status {status} with a body that is not rdb's: {response.body[:80]!r}"
            code = response.headers.get("Rdb-Error", "bad_response")
            return cls(code, message, is_temporary, is_temporary, status)

        failure = cls.from_problem(problem | {"status": status})
        retry_after = response.headers.get("Retry-After", "")
        if failure.code == "rate_limited" and retry_after.isdecimal():
            failure.retry_after = float(retry_after)
        return failure

    @classmethod
    def from_problem(cls, problem: Json) -> Self:
        return cls(
            code=problem["code"],
            message=problem.get("detail", ""),
            may_have_applied=problem["applied"] != "no",
            is_temporary=problem.get("retryable", False),
            status=problem.get("status", 0),
        )


class NotConnected(AttemptFailed):
    """The attempt has no open connection, and so has sent nothing."""

    def __init__(self) -> None:
        message = f"{_STAGE_FAILURES['connection']}: the connection was closed"
        super().__init__("unreachable", message, may_have_applied=False)


def _describe(error: BaseException) -> str:
    if isinstance(error, TimeoutError):
        return "timed out"
    # asyncio replaces the system's text by "Connect call failed", or has none.
    if isinstance(error, ConnectionError) or type(error) is OSError:
        if error.errno:
            return os.strerror(error.errno)
        return str(error) or "the connection was closed"
    return str(error) or repr(error)


def create_socket(address: Address) -> tuple[socket.socket, tuple[Any, ...]]:
    """Returns a non-blocking socket, and the argument for its `connect`."""
    family, kind, protocol, _, peer = socket.getaddrinfo(
        address.ip, address.endpoint.port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
    )[0]
    tcp = socket.socket(family, kind, protocol)
    tcp.setblocking(False)
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
    return tcp, peer


def limit_unsent_bytes(connection: socket.socket) -> None:
    """Keeps the system from buffering a whole request, which would hide the upload's progress."""
    if hasattr(socket, "TCP_NOTSENT_LOWAT"):
        with suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 2 * PIECE_BYTES)


def target(*segments: str | bytes, **query: object) -> str:
    """Returns the path of a route, with the parameters that are not `None`."""
    path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
    given = {name: value for name, value in query.items() if value is not None}
    return f"{path}?{urlencode(given)}" if given else path


def json_body(fields: Json) -> bytes:
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()


def parse_object(text: bytes | bytearray) -> Json | None:
    try:
        fields = json.loads(text)
    except ValueError:
        return None
    return fields if isinstance(fields, dict) else None
