"""The requests to one collection on which the other modules build."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Any

from .._arguments import INT64, as_text
from .._errors import Rejected, Unavailable
from .._http import Request, json_body, target
from .._keys import KeyRange
from .._rows import Json, Row, decode_row, encode
from ._nesting import check_outside_function
from ._session import Session

PAGE_ROWS = 1000
# A reader that wants a second page probably wants all rows, and long pages cost less per row.
LATER_PAGE_ROWS = 10_000
READ_ATTEMPTS = 3

# The most operations in a transaction, and the most comparisons.
TXN_PARTS_MAX = 1000


@dataclass(frozen=True)
class Routes:
    session: Session
    collection: str

    async def txn(self, txn: Json, **options: Any) -> Json:
        """Runs a transaction. The options are those of `Request`."""
        request = Request("POST", target("txn", self.collection), json_body(txn), **options)
        if request.writes:
            check_outside_function()
        response = await self.session.send(request)
        return response.json()

    async def batch(self, operations: list[Json], writes: bool) -> list[Json]:
        """Runs independent operations on either layout. A result may be an error."""
        if writes:
            check_outside_function()
        body = json_body({"ops": operations})
        request = Request("POST", target("batch", self.collection), body, writes=writes)
        try:
            response = await self.session.send(request)
        except Rejected as error:
            if error.code != "too_large":
                raise
            return [{"error": {"code": error.code}} for _ in operations]
        results: list[Json] = response.json()["results"]
        return results

    async def get_each(self, keys: Sequence[bytes]) -> list[Row | None]:
        """Reads rows of either layout, each at an instant of its own."""
        rows: list[Row | None] = []
        for first in range(0, len(keys), TXN_PARTS_MAX):
            batch = keys[first : first + TXN_PARTS_MAX]
            results = await self.batch([{"get": encode(key=key)} for key in batch], writes=False)
            for key, result in zip(batch, results, strict=True):
                # A request of its own is retried, or raises the error.
                if "error" in result:
                    rows.append(await self.get(key))
                else:
                    rows.append(decode_row(result["row"]) if result["row"] else None)
        return rows

    async def read(self, operations: list[Json]) -> tuple[list[Json], int]:
        """Returns the results of a transaction that only reads, and the current revision."""
        # A read of an expired row goes through the log, and so may lack its results, like a write.
        for _ in range(READ_ATTEMPTS):
            outcome = await self.txn({"then": operations})
            if "results" in outcome:
                return outcome["results"], outcome["revision"]
        raise Unavailable("results_omitted", "the node could not read the rows")

    async def get(self, key: bytes, revision: int | None = None) -> Row | None:
        """Reads a row of either layout."""
        route = target("kv", self.collection, key=key, revision=revision)
        request = Request("GET", route, results=("not_found",))
        status, headers, value = await self.session.send(request)
        if status == 404:
            return None
        return Row(
            key=as_text(key),
            value=value,
            version=int(headers["Rdb-Version"]),
            created=int(headers["Rdb-Created"]) if "Rdb-Created" in headers else None,
            ttl=int(headers["Rdb-Ttl-Ms"]) / 1000 if "Rdb-Ttl-Ms" in headers else None,
            lease=headers.get("Rdb-Lease"),
        )

    async def get_many(
        self, keys: Sequence[bytes], revision: int | None
    ) -> tuple[list[Row | None], int | None]:
        """Reads rows at one revision, by default the current one, and returns them with it."""
        rows: list[Row | None] = []
        batch_size = TXN_PARTS_MAX
        # At revision 0, the collection did not exist.
        while len(rows) < len(keys) and revision != 0:
            batch = keys[len(rows) : len(rows) + batch_size]
            gets = [{"get": encode(key=key) | {"revision": revision}} for key in batch]
            try:
                results, current = await self.read(gets)
            except Rejected as error:
                if error.code != "too_large" or len(batch) == 1:
                    raise
                batch_size = len(batch) // 2
                continue

            revision = current if revision is None else revision
            rows += [decode_row(result["row"]) if result["row"] else None for result in results]
        return rows + [None] * (len(keys) - len(rows)), revision

    async def list_page(self, keys: KeyRange, **query: object) -> Json:
        route = target("kv", self.collection, **keys.as_query(), **query)
        response = await self.session.send(Request("GET", route))
        return response.json()

    async def pages(self, keys: KeyRange, limit: int = INT64.stop) -> AsyncIterator[Json]:
        """Lists up to `limit` rows of either layout."""
        cursor = None
        while limit > 0 and not keys.is_empty:
            page_rows = PAGE_ROWS if cursor is None else LATER_PAGE_ROWS
            page = await self.list_page(keys, limit=min(limit, page_rows), cursor=cursor)
            yield page

            limit -= len(page["rows"])
            cursor = page.get("cursor")
            if cursor is None:
                return
