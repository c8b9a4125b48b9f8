"""HTTP and background work for the blocking API, with urllib3 and threads.

The other modules of this folder are generated from `aio`.
"""

import http.client
import inspect
import queue
import socket
import ssl
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from threading import Event
from time import sleep
from typing import Annotated, TypeAlias, TypeVar

from urllib3 import HTTPResponse
from urllib3.connection import HTTPSConnection
from urllib3.exceptions import HTTPError

from .._clock import Deadline
from .._http import Attempt, AttemptFailed, Lane, Response
from .._settings import Endpoint
from .._waiting import Wait

__all__ = ["Body", "Event", "Returned", "Transport", "resolve", "shield", "sleep", "spawn"]

T = TypeVar("T")
Returned: TypeAlias = Annotated[T, "what a function of the application returns"]

CHUNK_BYTES = 1 << 16

# For each endpoint and lane. More connections are opened on demand, and closed after their use.
IDLE_CONNECTIONS_MAX = 100

_NETWORK_ERRORS = (OSError, HTTPError, http.client.HTTPException)


def resolve(result: T) -> T:
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("an async function needs the client in rdb_client.aio")
    return result


def spawn(work: Callable[[], None]) -> None:
    threading.Thread(target=work, name="rdb-client", daemon=True).start()


def shield(work: Callable[[], T]) -> T:
    """Runs a cleanup. Only Ctrl-C can interrupt it."""
    return work()


class Body:
    """A response that does not end.

    A thread reads it, because `http.client` cannot continue after a read has timed out.
    """

    def __init__(self, connection: socket.socket, response: HTTPResponse) -> None:
        self._socket = connection
        self._response = response
        self._chunks: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        # The thread stays one chunk ahead of the consumer.
        self._demand = threading.Semaphore()
        self._is_closed = False
        connection.settimeout(None)
        spawn(self._receive)

    def read(self, timeout: float) -> bytes | None:
        """Returns the next bytes, which are empty at the end, or `None` after the timeout."""
        try:
            chunk = self._chunks.get(timeout=timeout)
        except queue.Empty:
            return None
        self._demand.release()
        return chunk

    def close(self) -> None:
        self._is_closed = True
        with suppress(OSError):
            # This wakes the thread. The subclass would also remove the TLS state that it uses.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        self._demand.release()

    def _receive(self) -> None:
        with suppress(*_NETWORK_ERRORS), self._socket, closing(self._response):
            while self._demand.acquire() and not self._is_closed:
                chunk = self._response.read1(CHUNK_BYTES)
                if not chunk:
                    break
                self._chunks.put(chunk)
        self._chunks.put(b"")


class Transport:
    """The connections of one client in one process.

    urllib3's own pools do not say whether a failed request was sent.
    """

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._idle: dict[tuple[Endpoint, Lane], deque[HTTPSConnection]] = defaultdict(deque)
        self._is_closed = False

    def turn(self, lane: Lane, deadline: Deadline) -> nullcontext[None]:
        """Does not wait, because the application's threads limit the number of calls."""
        return nullcontext()

    def lock_turn(self, lock: str, wait: Wait) -> nullcontext[None]:
        """Does not wait, because one thread's TLS handshake does not block the others."""
        return nullcontext()

    def send(self, attempt: Attempt) -> Response:
        deadline = Deadline(attempt.timeout)
        with self._exchange(attempt, deadline) as (connection, _, response):
            whole = _read_whole(connection, response, deadline)

        idle = self._idle[attempt.endpoint, attempt.request.lane]
        if self._is_closed or len(idle) >= IDLE_CONNECTIONS_MAX:
            connection.close()
        else:
            idle.append(connection)
        return whole

    def open(self, attempt: Attempt) -> Body:
        deadline = Deadline(attempt.timeout)
        with self._exchange(attempt, deadline) as (connection, tls_socket, response):
            if response.status != 200:
                raise AttemptFailed.from_response(_read_whole(connection, response, deadline))
            return Body(tls_socket, response)

    def close(self) -> None:
        self._is_closed = True
        for idle in list(self._idle.values()):
            while connection := _take_usable(idle):
                connection.close()

    @contextmanager
    def _exchange(
        self, attempt: Attempt, deadline: Deadline
    ) -> Iterator[tuple[HTTPSConnection, socket.socket, HTTPResponse]]:
        """Sends the request. After any exception, the connection may still get its response."""
        request = attempt.request
        connection = _take_usable(self._idle[attempt.endpoint, request.lane]) or HTTPSConnection(
            *attempt.endpoint, timeout=attempt.timeout, ssl_context=self._tls
        )
        was_sent = False
        try:
            if connection.is_closed:
                connection.connect()
            # The connection forgets its socket if the response has `Connection: close`.
            tls_socket = connection.sock

            connection.timeout = _time_left(deadline)
            was_sent = True
            # A node that has closed the connection may have said why, as in a TLS alert.
            with suppress(ConnectionError, ssl.SSLEOFError):
                connection.request(
                    request.method,
                    request.target,
                    request.body,
                    attempt.headers,
                    preload_content=False,
                )
            connection.timeout = _time_left(deadline)
            yield connection, tls_socket, connection.getresponse()
        except BaseException as error:
            connection.close()
            if isinstance(error, _NETWORK_ERRORS):
                raise AttemptFailed.from_exception(error, was_sent) from error
            raise


def _take_usable(idle: deque[HTTPSConnection]) -> HTTPSConnection | None:
    # `pop` is atomic, so threads need no lock.
    with suppress(IndexError):
        while not (connection := idle.pop()).is_connected:
            connection.close()
        return connection
    return None


def _read_whole(
    connection: HTTPSConnection, response: HTTPResponse, deadline: Deadline
) -> Response:
    chunks = []
    with closing(response):
        while response.length_remaining != 0 and (chunk := response.read1(CHUNK_BYTES)):
            chunks.append(chunk)
            if connection.sock and response.length_remaining != 0:
                connection.sock.settimeout(_time_left(deadline))
    return Response(response.status, response.headers, b"".join(chunks))


def _time_left(deadline: Deadline) -> float:
    if remaining := deadline.remaining:
        return remaining
    raise TimeoutError
