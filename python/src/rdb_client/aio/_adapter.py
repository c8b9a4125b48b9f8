"""HTTP and background work for the asyncio API, with aiohttp and tasks."""

import asyncio
import inspect
import os
import ssl
from asyncio import sleep
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from typing import Any, NoReturn, TypeAlias, TypeVar, cast
from weakref import WeakSet, WeakValueDictionary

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
from .._settings import Endpoint
from .._waiting import Wait

try:
    import aiohttp
    from aiohttp.client_proto import ResponseHandler
    from yarl import URL
except ImportError as missing:
    raise ImportError("rdb_client.aio needs aiohttp; install rdb-client[aio]") from missing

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
Returned: TypeAlias = Awaitable[T] | T
Connection: TypeAlias = ResponseHandler

# Further calls or renewals wait for their turn. Watches and waits for locks have no limit.
ATTEMPTS_MAX = 64

# A waiting lock needs a connection, whose TLS handshake blocks the loop for milliseconds. Hundreds
# at once would delay all renewals. So only this many locks start at a time, and each makes room for
# the next when it is acquired, or has waited this long.
STARTING_LOCKS_MAX = 16
START_SECONDS = 0.2

# Each waiter in the cluster's queue renews a lease. Further ones for that lock wait in the client.
WAITERS_PER_LOCK_MAX = 32

# The loop has only weak references to its tasks.
_tasks: set[asyncio.Task[Any]] = set()

# A forked child keeps its parent's pools, because collecting one would close their connections.
_open_pools: WeakSet[aiohttp.ClientSession] = WeakSet()
_inherited_pools: list[aiohttp.ClientSession] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _inherited_pools.extend(_open_pools))


async def resolve(result: Returned[T]) -> T:
    return cast(T, await result if inspect.isawaitable(result) else result)


def spawn(work: Callable[[], Coroutine[Any, Any, T]]) -> asyncio.Task[T]:
    task = asyncio.create_task(work(), name="rdb-client")
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


async def shield(work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Runs a cleanup, which continues if its caller is cancelled."""
    return await asyncio.shield(spawn(work))


def current_owner() -> object:
    return asyncio.current_task()


def block_until(event: "Event", timeout: float) -> None:
    """Does not wait, because that would stop the loop."""


async def wait_for(future: Future[T], timeout: float) -> T:
    """Returns the result of another thread, or raises `TimeoutError`."""
    async with asyncio.timeout(timeout):
        return await asyncio.wrap_future(future)


class Event:
    """An event with the interface of `threading.Event`."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self, timeout: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._event.wait()
        return self._event.is_set()


class Opening:
    """A connection until the end of its handshake."""

    def __init__(self, address: Address, tls: ssl.SSLContext) -> None:
        self.address = address
        self.stage: Stage = "connection"
        self.task = spawn(lambda: self._open(tls))

    def advance(self) -> Connection | None:
        """Continues after `wait_for_any`. Returns the connection once it is open."""
        connection = self.task.result()
        if connection.transport:
            connection.transport.resume_reading()
        return connection

    def close(self) -> None:
        if self.task.cancel() or self.task.cancelled() or self.task.exception():
            return
        if transport := self.task.result().transport:
            transport.abort()

    async def _open(self, tls: ssl.SSLContext) -> Connection:
        loop = asyncio.get_running_loop()
        tcp, peer = create_socket(self.address)
        try:
            await loop.sock_connect(tcp, peer)
        except BaseException:
            tcp.close()
            raise

        self.stage = "handshake"
        transport, connection = await loop.create_connection(
            lambda: ResponseHandler(loop),
            sock=tcp,
            ssl=tls,
            server_hostname=self.address.endpoint.certified_name,
        )
        # aiohttp reports an alert that rejects the certificate only to a request that is waiting.
        transport.pause_reading()
        return connection


async def wait_for_any(openings: list[Opening], timeout: float) -> list[Opening]:
    """Returns those that can advance, which are none after the timeout."""
    tasks = [opening.task for opening in openings]
    await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
    return [opening for opening in openings if opening.task.done()]


class Connector(aiohttp.TCPConnector):
    """Keeps connections but opens none, because aiohttp races addresses without the handshake."""

    def add(self, request: aiohttp.ClientRequest, connection: Connection) -> None:
        self._release(request.connection_key, connection)

    async def _create_connection(self, *arguments: object, **options: object) -> NoReturn:
        raise NotConnected


class Body:
    """A response that does not end."""

    def __init__(self, response: aiohttp.ClientResponse, release: ExitStack) -> None:
        self._response = response
        self._release = release
        self.headers = response.headers

    async def read(self, timeout: float) -> bytes | None:
        """Returns the next bytes, which are empty at the end, or `None` after the timeout."""
        limit = asyncio.timeout(timeout)
        try:
            async with limit:
                return await _read_chunk(self._response)
        except (aiohttp.ClientError, OSError):
            return None if limit.expired() else b""

    def close(self) -> None:
        self._response.close()
        self._release.close()


class Progress:
    """Postpones the timeout of an attempt whenever bytes move."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self.limit = asyncio.timeout(attempt.timeout)

    def record(self) -> None:
        # The task that uploads may outlive the attempt.
        with suppress(RuntimeError):
            self.limit.reschedule(asyncio.get_running_loop().time() + self._attempt.timeout)


class Upload(aiohttp.Payload):
    """A large request body, which reports its progress."""

    def __init__(self, body: bytes, progress: Progress) -> None:
        super().__init__(body)
        self._size = len(body)
        self._progress = progress

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        return str(self._value, encoding, errors)

    async def write(self, writer: Any) -> None:
        if transport := writer.transport:
            transport.set_write_buffer_limits(PIECE_BYTES)
            limit_unsent_bytes(transport.get_extra_info("socket"))
        for start in range(0, len(self._value), PIECE_BYTES):
            await writer.write(self._value[start : start + PIECE_BYTES])
            await writer.drain()
            self._progress.record()


class Transport:
    """The connections of one client in one process."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._pools: dict[Lane, aiohttp.ClientSession] = {}
        # The attempts and streams of each open pool, including those that have been replaced.
        self._users: Counter[aiohttp.ClientSession] = Counter()
        self._turns: dict[Lane, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(ATTEMPTS_MAX)
        )
        self._starting_locks = asyncio.Semaphore(STARTING_LOCKS_MAX)
        self._waiters: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        self._watchers: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    @asynccontextmanager
    async def turn(self, lane: Lane, deadline: Deadline) -> AsyncIterator[None]:
        """Waits until the lane has room for another attempt, or the deadline has passed."""
        self._check_loop()
        with ExitStack() if lane == "waits" else await _acquire(self._turns[lane], deadline):
            yield

    @asynccontextmanager
    async def lock_turn(self, lock: str, wait: Wait) -> AsyncIterator[None]:
        """Waits until another task may contend for the lock, or the deadline has passed."""
        self._check_loop()
        waiters = self._waiters.setdefault(lock, asyncio.Semaphore(WAITERS_PER_LOCK_MAX))
        with await _acquire(waiters, wait):
            # A last try is pointless behind so many other tasks.
            if waiters.locked():
                wait.check()

            with await _acquire(self._starting_locks, wait) as turn:
                timer = self._loop.call_later(START_SECONDS, turn.close)
                turn.callback(timer.cancel)
                yield

    @asynccontextmanager
    async def queue_turn(self, queue: str, wait: Wait) -> AsyncIterator[None]:
        """Waits until no other task watches the queue, or raises `WaitTimeout`."""
        watcher = self._watchers.setdefault(queue, asyncio.Semaphore())
        with await _acquire(watcher, wait):
            wait.check()
            yield

    async def send(self, attempt: Attempt) -> Response:
        progress = Progress(attempt)
        with self._use_pool(attempt.request.lane) as pool:
            async with self._exchange(pool, attempt, progress) as response:
                return await _read_whole(response, progress)

    async def open(self, attempt: Attempt) -> Body:
        progress = Progress(attempt)
        with ExitStack() as release:
            pool = release.enter_context(self._use_pool(attempt.request.lane))
            async with self._exchange(pool, attempt, progress) as response:
                if response.status != 200:
                    raise AttemptFailed.from_response(await _read_whole(response, progress))
                return Body(response, release.pop_all())

    def drop_idle_connections(self) -> None:
        """Replaces the pools, because aiohttp can only close all connections of one."""
        self._pools.clear()
        self._close_replaced_pools()

    async def close(self) -> None:
        self._pools.clear()
        while self._users:
            pool, _ = self._users.popitem()
            await pool.close()

    def _check_loop(self) -> None:
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError("this client belongs to another event loop; connect in each loop")

    @asynccontextmanager
    async def _exchange(
        self, pool: aiohttp.ClientSession, attempt: Attempt, progress: Progress
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        request = attempt.request
        endpoint, ip = attempt.address
        body = request.body

        async def send_once(
            outgoing: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
        ) -> aiohttp.ClientResponse:
            if attempt.connection is not None:
                cast(Connector, pool.connector).add(outgoing, attempt.connection)
            # After its own errors, aiohttp would repeat a PUT, and so hide an unknown outcome.
            with _translated_errors():
                return await send(outgoing)

        with _translated_errors():
            async with progress.limit:
                yield await pool.request(
                    request.method,
                    URL(f"{Endpoint(str(ip), endpoint.port)}{request.target}", encoded=True),
                    data=Upload(body, progress) if body and len(body) > PIECE_BYTES else body,
                    headers=attempt.headers,
                    allow_redirects=False,
                    ssl=attempt.settings.tls,
                    server_hostname=endpoint.host,
                    middlewares=[send_once],
                )

    @contextmanager
    def _use_pool(self, lane: Lane) -> Iterator[aiohttp.ClientSession]:
        if lane not in self._pools:
            self._pools[lane] = _create_pool()
        pool = self._pools[lane]

        self._users[pool] += 1
        try:
            yield pool
        finally:
            # The transport may have been closed meanwhile.
            if pool in self._users:
                self._users[pool] -= 1
                self._close_replaced_pools()

    def _close_replaced_pools(self) -> None:
        for pool, users in list(self._users.items()):
            if users == 0 and pool not in self._pools.values():
                del self._users[pool]
                spawn(pool.close)


def _create_pool() -> aiohttp.ClientSession:
    pool = aiohttp.ClientSession(
        connector=Connector(limit=0),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=["Accept-Encoding"],
        timeout=aiohttp.ClientTimeout(total=None),
    )
    _open_pools.add(pool)
    return pool


async def _acquire(semaphore: asyncio.Semaphore, deadline: Deadline) -> ExitStack:
    """Returns a stack that releases the semaphore, or an empty one after the deadline."""
    release = ExitStack()
    while not deadline.has_passed:
        with suppress(TimeoutError):
            async with asyncio.timeout(deadline.remaining):
                await semaphore.acquire()
                release.callback(semaphore.release)
                break
    return release


async def _read_chunk(response: aiohttp.ClientResponse) -> bytes:
    try:
        return await response.content.readany()
    except RuntimeError as error:
        # This is how aiohttp reports that the connection's pool has been closed.
        raise ConnectionAbortedError(str(error)) from error


async def _read_whole(response: aiohttp.ClientResponse, progress: Progress) -> Response:
    chunks = []
    async with response:
        progress.record()
        while chunk := await _read_chunk(response):
            chunks.append(chunk)
            progress.record()
    return Response(response.status, response.headers, b"".join(chunks))


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except (aiohttp.ClientError, OSError) as error:
        raise AttemptFailed.from_exception(error, "response") from error
