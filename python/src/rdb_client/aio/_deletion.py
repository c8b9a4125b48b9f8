"""Deletes a range of any size, in steps that do not stall the other writes of its Raft group."""

from .. import _writes
from .._errors import Error, OutcomeUnknown, Rejected
from .._keys import KeyRange, successor
from .._rows import decode
from . import _single_write
from ._routes import Routes

STEP_ROWS = 1000


class Deletion:
    def __init__(self, routes: Routes) -> None:
        self._routes = routes
        self._deleted = 0

    async def run(self, keys: KeyRange) -> int:
        """Returns the number of deleted rows."""
        try:
            await self._delete_pages(keys)
        except Error as error:
            if self._deleted == 0:
                raise
            message = f"the deletion stopped after {self._deleted} rows: {error.message}"
            raise OutcomeUnknown(error.code, message) from error
        return self._deleted

    async def _delete_pages(self, rest: KeyRange) -> None:
        cursor = None
        while True:
            page = await self._routes.list_page(
                rest, limit=STEP_ROWS, keys_only="true", cursor=cursor
            )
            found = [decode(row, "key") for row in page["rows"]]
            if found and "revision" in page:
                await self._delete_ordered(found)
            else:
                await self._delete_hashed(found)

            cursor = page.get("cursor")
            if cursor is None:
                return
            # A cursor keeps its revision, which the deletes can push out of the history.
            if found:
                rest = KeyRange(successor(found[-1]), rest.end)
                cursor = None

    async def _delete_ordered(self, keys: list[bytes]) -> None:
        txn = {"then": [{"delete": KeyRange(keys[0], successor(keys[-1])).as_json()}]}
        try:
            outcome = await self._routes.txn(txn, writes=True)
        except Rejected as error:
            if error.code != "too_large" or len(keys) == 1:
                raise
            await self._delete_ordered(keys[: len(keys) // 2])
            await self._delete_ordered(keys[len(keys) // 2 :])
        else:
            self._deleted += outcome["results"][0]["deleted"] if "results" in outcome else len(keys)

    async def _delete_hashed(self, keys: list[bytes]) -> None:
        if not keys:
            return
        deletes = [_writes.delete(key) for key in keys]
        results = await self._routes.batch([delete.as_json() for delete in deletes], writes=True)
        self._deleted += sum(result.get("deleted", 0) for result in results)

        # A request of its own is retried, or raises the error.
        for delete, result in zip(deletes, results, strict=True):
            if "error" in result:
                repeated = await _single_write.run(self._routes, delete, None)
                self._deleted += repeated["deleted"]
