"""Watches that begin with the current rows, and resume after failures."""

import math
from typing import Self

from .._clock import Deadline, now
from .._errors import Compacted, Rejected, Unavailable
from .._http import target
from .._keys import KeyRange
from .._rows import Batch, Event, Json, decode_event, decode_row
from .._waiting import Wait
from ._adapter import sleep
from ._routes import Routes
from ._stream import Stream

# A missing collection cannot be watched, so it is polled.
MISSING_POLL_SECONDS = 0.5


class Watch:
    """An iterator of batches, for use in a with block. It ends when its client is closed."""

    def __init__(
        self, routes: Routes, keys: KeyRange, cursor: str | int | None, *, origins: bool = False
    ) -> None:
        if not isinstance(cursor, str | int | None) or cursor == "":
            raise TypeError(f"cursor must be the cursor of a batch or a revision, not {cursor!r}")

        self._routes = routes
        self._keys = keys
        self._extras = {"times": "true", "authors": "true"} if origins else {}
        self._cursor = None if cursor is None else str(cursor)
        self._may_reset = cursor is None
        self._is_open = False
        self._is_missing = False
        self._stream: Stream | None = None
        self._first_batch: Batch | None = None
        # A list of a hashed collection may be newer than the first events.
        self._listed_versions: dict[str, int] = {}
        self._confirmed_at = -math.inf

    @property
    def cursor(self) -> str | None:
        """Where a new watch can continue. Unlike that of a batch, it advances without changes."""
        return None if self._first_batch else self._cursor

    async def __aenter__(self) -> Self:
        if self._cursor is None:
            self._first_batch = await self._reset()
        else:
            self._stream = await self._connect()
        self._is_open = True
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._is_open = False
        self._disconnect()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Batch:
        try:
            while (batch := await self.poll(None)) is None:
                pass
        except Rejected as error:
            if error.code == "closed":
                raise StopAsyncIteration from None
            raise
        return batch

    async def poll(self, wait: float | None) -> Batch | None:
        """Returns the next batch, or `None` if there is none within `wait`."""
        if not self._is_open:
            raise RuntimeError("a watch can only be read inside its with block")
        deadline = Wait(wait, f"changes in {self._routes.collection!r}")
        deadline.record_contact()

        batch = self._first_batch
        self._first_batch = None
        while batch is None:
            try:
                batch = await self._advance(deadline)
            except Unavailable as error:
                self._disconnect()
                await sleep(deadline.pause_after(error))
            except Rejected as error:
                self._disconnect()
                if not (self._may_reset and _needs_reset(error)):
                    raise
                self._cursor = None
                await sleep(deadline.pause_after(error))
            if deadline.has_passed:
                break
        return batch

    async def _advance(self, deadline: Wait) -> Batch | None:
        if self._cursor is None:
            batch = await self._reset()
            if batch is None:
                await sleep(min(MISSING_POLL_SECONDS, deadline.remaining))
            return batch

        self._stream = self._stream or await self._connect()
        while message := await self._stream.receive(deadline):
            deadline.record_contact()
            self._cursor = message["cursor"]
            if "stalled" not in message:
                self._confirmed_at = now()
            if events := self._new_events(message):
                return Batch(reset=False, events=events, cursor=self._cursor)
        return None

    async def _reset(self) -> Batch | None:
        """Reads all rows. Returns `None` if the collection is still missing."""
        started_at = now()
        probe = await self._routes.list_page(self._keys, limit=1, keys_only="true")
        # A hashed collection has no revision, so its cursor must precede its list.
        cursor = probe.get("revision") or await self._current_cursor()
        if cursor is None:
            was_missing = self._is_missing
            self._is_missing = True
            self._confirmed_at = started_at
            return None if was_missing else Batch(reset=True, events=[], cursor=None)

        rows = []
        revision = None
        async for page in self._routes.pages(self._keys):
            rows += [decode_row(row) for row in page["rows"]]
            revision = page.get("revision")

        self._is_missing = False
        self._confirmed_at = started_at
        self._cursor = str(revision or cursor)
        self._listed_versions = {} if revision else {row.key: row.version for row in rows}
        events = [Event("put", row.key, row) for row in rows]
        return Batch(reset=True, events=events, cursor=self._cursor)

    async def _current_cursor(self) -> str | None:
        try:
            stream = await self._connect()
        except Rejected as error:
            if error.code == "no_such_collection":
                return None
            raise

        try:
            message = await stream.receive(Deadline(self._routes.session.settings.timeout))
        finally:
            stream.close()
        if message is None:
            raise Unavailable("no_response", "the watch did not start in time")
        return str(message["cursor"])

    def _new_events(self, message: Json) -> list[Event]:
        events = []
        for fields in message["events"]:
            event = decode_event(fields)
            if fields["version"] > self._listed_versions.get(event.key, 0):
                self._listed_versions.pop(event.key, None)
                events.append(event)
        return events

    async def _connect(self) -> Stream:
        query = self._keys.as_query() | {"cursor": self._cursor, "format": "ndjson"}
        route = target("watch", self._routes.collection, **query, **self._extras)
        return await Stream.open(self._routes.session, route)

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream = None


def _needs_reset(error: Rejected) -> bool:
    # The other codes follow a drop, if the collection returns with another layout or by an import.
    return isinstance(error, Compacted) or error.code in ("bad_cursor", "loading")
