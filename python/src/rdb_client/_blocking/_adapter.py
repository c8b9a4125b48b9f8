"""HTTP and background work for the blocking API, with urllib3 and threads.

The other modules of this folder are generated from `aio`.
"""

import http.client
import inspect
import os
import queue
import selectors
import socket
import ssl
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager, nullcontext, suppress
from threading import Event
from time import sleep
from typing import Annotated, TypeAlias, TypeVar
from weakref import WeakValueDictionary

from urllib3 import HTTPResponse
from urllib3.connection import HTTPSConnection
from urllib3.exceptions import HTTPError

from .._addresses import Address
from .._clock import Deadline
from .._http import (
    PIECE_BYTES,
    Attempt,
    AttemptFailed,
    Lane,
    NotConnected,
    Response,
    Stage,
    create_socket,
    limit_unsent_bytes,
)
from .._waiting import Wait

__all__ = [
    "Body",
    "Connection",
    "Event",
    "Opening",
    "Returned",
    "Transport",
    "block_until",
    "current_owner",
    "resolve",
    "shield",
    "sleep",
    "spawn",
    "wait_for",
    "wait_for_any",
]

T = TypeVar("T")
Returned: TypeAlias = Annotated[T, "what a function of the application returns"]
Connection: TypeAlias = HTTPSConnection

# A connection keeps the certificate with which it was opened.
PoolKey: TypeAlias = tuple[Address, Lane, ssl.SSLContext]
Pools: TypeAlias = defaultdict[PoolKey, deque[Connection]]

CHUNK_BYTES = 1 << 16

# For each address and lane. More connections are opened on demand, and closed after their use.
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


def current_owner() -> object:
    return threading.get_ident()


def block_until(event: Event, timeout: float) -> None:
    event.wait(timeout)


def wait_for(future: Future[T], timeout: float) -> T:
    """Returns the result of another thread, or raises `TimeoutError`."""
    return future.result(timeout)


class Opening:
    """A connection until the end of its handshake. It never blocks, and so needs no thread."""

    def __init__(self, address: Address, tls: ssl.SSLContext) -> None:
        self.address = address
        self.stage: Stage = "connection"
        self.awaited_event = selectors.EVENT_WRITE
        self._tls = tls
        self.socket, peer = create_socket(address)
        try:
            with suppress(BlockingIOError):
                self.socket.connect(peer)
        except BaseException:
            self.close()
            raise

    def advance(self) -> Connection | None:
        """Continues after `wait_for_any`. Returns the connection once it is open."""
        endpoint, ip = self.address
        if not isinstance(self.socket, ssl.SSLSocket):
            if code := self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
            self.stage = "handshake"
            self.socket = self._tls.wrap_socket(
                self.socket, server_hostname=endpoint.certified_name, do_handshake_on_connect=False
            )

        try:
            self.socket.do_handshake()
        except ssl.SSLWantReadError:
            self.awaited_event = selectors.EVENT_READ
            return None
        except ssl.SSLWantWriteError:
            self.awaited_event = selectors.EVENT_WRITE
            return None

        limit_unsent_bytes(self.socket)
        connection = HTTPSConnection(str(ip), endpoint.port, ssl_context=self._tls)
        connection.sock = self.socket
        return connection

    def close(self) -> None:
        self.socket.close()


def wait_for_any(openings: list[Opening], timeout: float) -> list[Opening]:
    """Returns those that can advance, which are none after the timeout."""
    with selectors.DefaultSelector() as selector:
        for opening in openings:
            selector.register(opening.socket, opening.awaited_event, opening)
        return [key.data for key, _ in selector.select(timeout)]


class Body:
    """A response that does not end.

    A thread reads it, because `http.client` cannot continue after a read has timed out.
    """

    def __init__(self, connection: socket.socket, response: HTTPResponse) -> None:
        self._socket = connection
        self._response = response
        self.headers = response.headers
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

    def __init__(self) -> None:
        self._idle: Pools = defaultdict(deque)
        self._watchers: WeakValueDictionary[str, threading.Semaphore] = WeakValueDictionary()
        self._is_closed = False

    def turn(self, lane: Lane, deadline: Deadline) -> nullcontext[None]:
        """Does not wait, because the application's threads limit the number of calls."""
        return nullcontext()

    def lock_turn(self, lock: str, wait: Wait) -> nullcontext[None]:
        """Does not wait, because one thread's TLS handshake does not block the others."""
        return nullcontext()

    @contextmanager
    def queue_turn(self, queue: str, wait: Wait) -> Iterator[None]:
        """Waits until no other thread watches the queue, or raises `WaitTimeout`."""
        watcher = self._watchers.setdefault(queue, threading.Semaphore())
        while not watcher.acquire(timeout=min(wait.remaining, threading.TIMEOUT_MAX)):
            wait.check()
        try:
            yield
        finally:
            watcher.release()

    def send(self, attempt: Attempt) -> Response:
        pools = self._idle
        with self._exchange(attempt) as (connection, tls_socket, response):
            whole = _read_whole(tls_socket, response, attempt)

        idle = pools[_pool_key(attempt)]
        if len(idle) >= IDLE_CONNECTIONS_MAX:
            connection.close()
        else:
            idle.append(connection)
        # This follows the append, so that a concurrent drop cannot miss the connection.
        if self._is_closed or pools is not self._idle:
            _close_all(pools)
        return whole

    def open(self, attempt: Attempt) -> Body:
        with self._exchange(attempt) as (_, tls_socket, response):
            if response.status != 200:
                raise AttemptFailed.from_response(_read_whole(tls_socket, response, attempt))
            return Body(tls_socket, response)

    def drop_idle_connections(self) -> None:
        """Replaces the pools, so that the busy connections are closed too, after their use."""
        pools = self._idle
        self._idle = defaultdict(deque)
        _close_all(pools)

    def close(self) -> None:
        self._is_closed = True
        self.drop_idle_connections()

    @contextmanager
    def _exchange(
        self, attempt: Attempt
    ) -> Iterator[tuple[HTTPSConnection, socket.socket, HTTPResponse]]:
        """Sends the request. After any exception, the connection may still get its response."""
        connection = attempt.connection or _take_usable(self._idle[_pool_key(attempt)])
        if not connection:
            raise NotConnected

        stage: Stage = "connection"
        try:
            # The connection forgets its socket if the response has `Connection: close`.
            tls_socket = connection.sock

            connection.timeout = _time_left(attempt)
            stage = "response"
            # A node that has closed the connection may have said why, as in a TLS alert.
            with suppress(ConnectionError, ssl.SSLEOFError):
                _write_request(connection, attempt)
            connection.timeout = _time_left(attempt)
            yield connection, tls_socket, connection.getresponse()
        except BaseException as error:
            connection.close()
            if isinstance(error, _NETWORK_ERRORS):
                raise AttemptFailed.from_exception(error, stage) from error
            raise


def _pool_key(attempt: Attempt) -> PoolKey:
    return attempt.address, attempt.request.lane, attempt.settings.tls


def _close_all(pools: Pools) -> None:
    for idle in list(pools.values()):
        while connection := _take_usable(idle):
            connection.close()


def _take_usable(idle: deque[HTTPSConnection]) -> HTTPSConnection | None:
    # `pop` is atomic, so threads need no lock.
    with suppress(IndexError):
        while not (connection := idle.pop()).is_connected:
            connection.close()
        return connection
    return None


def _write_request(connection: HTTPSConnection, attempt: Attempt) -> None:
    def pieces(body: bytes) -> Iterator[bytes]:
        for start in range(0, len(body), PIECE_BYTES):
            connection.sock.settimeout(_time_left(attempt))
            yield body[start : start + PIECE_BYTES]

    request = attempt.request
    body = pieces(request.body) if request.body else None
    length = {"Content-Length": str(len(request.body))} if request.body else {}
    headers = attempt.headers | length
    connection.request(request.method, request.target, body, headers, preload_content=False)


def _read_whole(connection: socket.socket, response: HTTPResponse, attempt: Attempt) -> Response:
    chunks = []
    with closing(response):
        while response.length_remaining != 0 and (chunk := response.read1(CHUNK_BYTES)):
            chunks.append(chunk)
            if response.length_remaining != 0 and not response.closed:
                connection.settimeout(_time_left(attempt))
    return Response(response.status, response.headers, b"".join(chunks))


def _time_left(attempt: Attempt) -> float:
    if timeout := attempt.timeout:
        return timeout
    raise TimeoutError
