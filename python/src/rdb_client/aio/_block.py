"""Context managers that can be entered again, also by several threads or tasks at once."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncContextDecorator
from typing import Any, Generic, NamedTuple, TypeVar

from ._adapter import current_owner

T = TypeVar("T")


class Entry(NamedTuple):
    owner: object
    manager: AbstractAsyncContextManager[Any]


class Block(AsyncContextDecorator, Generic[T]):
    """Gives each with block a context manager of its own."""

    def __init__(self, create: Callable[[], AbstractAsyncContextManager[T]]) -> None:
        self._create = create
        self._entries: list[Entry] = []

    async def __aenter__(self) -> T:
        manager = self._create()
        value = await manager.__aenter__()
        self._entries.append(Entry(current_owner(), manager))
        return value

    async def __aexit__(self, *exception: Any) -> bool | None:
        entries = list(self._entries)
        own = [entry for entry in entries if entry.owner == current_owner()]
        # A block may end in another thread or task than it began in, as that of a fixture does.
        entry = (own or entries)[-1]
        self._entries.remove(entry)
        return await entry.manager.__aexit__(*exception)
