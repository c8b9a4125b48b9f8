"""Reads a stream of JSON lines from one node."""

from collections import deque

from .._clock import Deadline
from .._errors import Unavailable, rejection
from .._http import Attempt, AttemptFailed, Request, parse_object
from .._rows import Json
from .._timeline import HEADER
from ._adapter import Body
from ._session import Session

# A node sends a message at least every five seconds.
SILENCE_SECONDS_MAX = 15.0


class Stream:
    def __init__(self, session: Session, attempt: Attempt, body: Body) -> None:
        self._session = session
        self._address = attempt.address
        self._settings = attempt.settings
        self._body = body
        self._lines: deque[bytearray] = deque()
        self._partial_line = bytearray()
        self._silence = Deadline(SILENCE_SECONDS_MAX)
        session.resources.streams.add(body)

    @classmethod
    async def open(cls, session: Session, target: str) -> "Stream":
        async def open_once(attempt: Attempt) -> "Stream":
            body = await session.resources.transport.open(attempt)
            session.timeline.learn(body.headers.get(HEADER))
            return cls(session, attempt, body)

        return await session.retry(Request("GET", target, lane="waits"), open_once)

    async def receive(self, deadline: Deadline) -> Json | None:
        """Returns the next message, or `None` at the deadline.

        Raises `Unavailable` if a new stream can continue, which then goes to another node.
        """
        while not self._lines:
            if not await self._fill(deadline):
                return None

        message = parse_object(self._lines.popleft())
        if message is None:
            raise self._broken("bad_response", "a message is not JSON")
        if "error" not in message:
            return message

        failure = AttemptFailed.from_problem(message["error"])
        if failure.is_temporary:
            raise self._broken(failure.code, failure.message)
        if failure.rejects_credentials and self._session.reload_credentials() is not self._settings:
            raise Unavailable(failure.code, f"{failure.message}; the client has new credentials")
        raise rejection(failure.status, failure.code, failure.message)

    def close(self) -> None:
        if self._is_own():
            self._session.resources.streams.discard(self._body)
            self._body.close()

    async def _fill(self, deadline: Deadline) -> bool:
        """Waits for more bytes. Returns false if none have arrived by the deadline."""
        if not self._is_own():
            raise Unavailable("no_response", "the stream belongs to the parent process")
        chunk = await self._body.read(min(deadline.remaining, self._silence.remaining))
        if chunk is None and self._silence.has_passed:
            raise self._broken("no_response", f"no message for {SILENCE_SECONDS_MAX:g} s")
        if chunk is None:
            return not deadline.has_passed
        if not chunk:
            raise self._broken("no_response", "the stream has ended")

        self._silence = Deadline(SILENCE_SECONDS_MAX)
        self._partial_line += chunk
        if b"\n" in chunk:
            *lines, self._partial_line = self._partial_line.split(b"\n")
            self._lines.extend(lines)
        return True

    def _is_own(self) -> bool:
        """Whether it is open, and not inherited through a fork."""
        return self._body in self._session.resources.streams

    def _broken(self, code: str, message: str) -> Unavailable:
        self._session.avoid(self._address, code)
        return Unavailable(code, f"{self._address}: {message}")
