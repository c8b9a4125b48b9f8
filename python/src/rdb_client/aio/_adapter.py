"""HTTP and background work for the asyncio API, with aiohttp and tasks."""

import asyncio
import inspect
import math
import ssl
from asyncio import sleep
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeAlias, TypeVar, cast

from .._http import Attempt, AttemptFailed, Lane, Response

try:
    import aiohttp
    from yarl import URL
except ImportError as missing:
    raise ImportError("rdb_client.aio needs aiohttp; install rdb-client[aio]") from missing

__all__ = ["Body", "Event", "Returned", "Transport", "resolve", "shield", "sleep", "spawn"]

T = TypeVar("T")
Returned: TypeAlias = Awaitable[T] | T

# Further calls wait for a connection. A watch or a wait for a lock always gets its own.
CONNECTIONS_MAX = 100

# Connecting times out before the attempt does, which shows that nothing was sent.
CONNECT_SHARE = 0.8

# The loop has only weak references to its tasks.
_tasks: set[asyncio.Task[Any]] = set()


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


class Body:
    """A response that does not end."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self._response = response

    async def read(self, timeout: float) -> bytes | None:
        """Returns the next bytes, which are empty at the end, or `None` after the timeout."""
        limit = asyncio.timeout(timeout)
        try:
            async with limit:
                return await self._response.content.readany()
        except (aiohttp.ClientError, OSError):
            return None if limit.expired() else b""

    def close(self) -> None:
        self._response.close()


class Transport:
    """The connections of one client in one process."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._loop = asyncio.get_running_loop()
        self._pools: dict[Lane, aiohttp.ClientSession] = {}

    async def send(self, attempt: Attempt) -> Response:
        with _translated_errors():
            async with asyncio.timeout(attempt.timeout):
                return await _read_whole(await self._request(attempt))

    async def open(self, attempt: Attempt) -> Body:
        with _translated_errors():
            async with asyncio.timeout(attempt.timeout):
                response = await self._request(attempt)
                if response.status != 200:
                    raise AttemptFailed.from_response(await _read_whole(response))
        return Body(response)

    async def close(self) -> None:
        while self._pools:
            _, pool = self._pools.popitem()
            await pool.close()

    async def _request(self, attempt: Attempt) -> aiohttp.ClientResponse:
        request = attempt.request
        connect_timeout = CONNECT_SHARE * attempt.timeout
        return await self._pool(request.lane).request(
            request.method,
            URL(f"{attempt.endpoint}{request.target}", encoded=True),
            data=request.body,
            headers=attempt.headers,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(connect=connect_timeout, ceil_threshold=math.inf),
        )

    def _pool(self, lane: Lane) -> aiohttp.ClientSession:
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError("this client belongs to another event loop; connect in each loop")

        if lane not in self._pools:
            limit = 0 if lane == "waits" else CONNECTIONS_MAX
            self._pools[lane] = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=self._tls, limit=0, limit_per_host=limit),
                cookie_jar=aiohttp.DummyCookieJar(),
                middlewares=[_send_once],
                skip_auto_headers=["Accept-Encoding"],
            )
        return self._pools[lane]


async def _send_once(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Keeps aiohttp from repeating a PUT or a DELETE, which would hide an unknown outcome."""
    with _translated_errors():
        return await send(request)


async def _read_whole(response: aiohttp.ClientResponse) -> Response:
    async with response:
        return Response(response.status, response.headers, await response.read())


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
        raise AttemptFailed.from_exception(error, was_sent=False) from error
    except (aiohttp.ClientError, OSError) as error:
        raise AttemptFailed.from_exception(error, was_sent=True) from error
