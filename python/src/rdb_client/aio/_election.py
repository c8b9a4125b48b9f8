"""Elections, which are locks whose holder publishes a value."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, aclosing, closing

from .._arguments import Data, as_bytes, as_text
from .._errors import Compacted, Rejected, Unavailable
from .._http import Request, target
from .._rows import Json, Leader, decode
from .._waiting import Wait
from . import _lock
from ._adapter import sleep
from ._block import Block
from ._lock import Lock
from ._routes import Routes
from ._stream import Stream
from ._watch import MISSING_POLL_SECONDS


class Election:
    """Candidates lead one after the other, in the order of their arrival."""

    def __init__(self, routes: Routes, name: bytes) -> None:
        self._routes = routes
        self._name = name

    def campaign(
        self, value: Data, *, ttl: float = 10, wait: float | None = None
    ) -> AbstractAsyncContextManager[Lock]:
        """Waits to become the leader, and leads during the block, as with `Collection.lock`."""
        encoded = as_bytes(value, "value")
        return Block(lambda: _lock.hold(self._routes, self._name, encoded, ttl, wait))

    async def leader(self) -> Leader | None:
        """Returns the current leader, if there is one."""
        route = target("locks", self._routes.collection, self._name)
        response = await self._routes.session.send(Request("GET", route, results=("not_found",)))
        return None if response.status == 404 else _decode_leader(response.json())

    async def observe(self) -> AsyncGenerator[Leader | None, None]:
        """Yields the current leader and then each change, until the client is closed.

        It may skip a short term while it reconnects.
        """
        known = await self.leader()
        yield known

        async with aclosing(self._reports()) as reports:
            async for leader in reports:
                if leader != known:
                    known = leader
                    yield leader

    async def _reports(self) -> AsyncGenerator[Leader | None, None]:
        """Yields the leader whenever a node reports it."""
        route = target("locks", self._routes.collection, self._name, watch="true", format="ndjson")
        wait = Wait(None, f"the leader of {as_text(self._name)!r}")
        wait.record_contact()
        while not self._routes.session.is_closed:
            try:
                with closing(await Stream.open(self._routes.session, route)) as stream:
                    while message := await stream.receive(wait):
                        wait.record_contact()
                        yield _decode_leader(message["holder"]) if message["holder"] else None
            except (Compacted, Unavailable) as error:
                await sleep(wait.pause_after(error))
            except Rejected as error:
                if error.code == "no_such_collection":
                    yield None
                    await sleep(MISSING_POLL_SECONDS)
                elif error.code != "closed":
                    raise


def _decode_leader(holder: Json) -> Leader:
    return Leader(decode(holder, "value"), holder["token"])
