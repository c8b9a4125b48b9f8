"""The handle of a cluster."""

from collections.abc import Iterable
from typing import Literal, Self

from .. import _settings
from .._arguments import as_key, as_text
from .._http import Request, json_body, target
from .._settings import File, Settings
from ._adapter import shield
from ._collection import Collection
from ._routes import Routes
from ._session import Session


class Client:
    """A client of one cluster. As a context manager, it closes itself."""

    def __init__(self, settings: Settings) -> None:
        self._session = Session(settings)

    def __repr__(self) -> str:
        return f"<Client of {', '.join(self.endpoints)}>"

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    @property
    def endpoints(self) -> list[str]:
        """The URLs of the nodes or proxies."""
        return [str(endpoint) for endpoint in self._session.settings.endpoints]

    @property
    def ca(self) -> File | None:
        """The file with the trusted CAs, or `None` for those of the system."""
        return self._session.settings.ca

    def collection(self, name: str) -> Collection:
        """Returns a handle. If the collection is missing, the first write creates it as ordered."""
        return Collection(Routes(self._session, as_text(as_key(name, "a collection's name"))))

    async def create_collection(
        self, name: str, layout: Literal["ordered", "hashed"] = "ordered"
    ) -> Collection:
        """Creates a collection, unless it exists with this layout, and returns its handle."""
        if layout not in ("ordered", "hashed"):
            raise ValueError(f"layout must be 'ordered' or 'hashed', not {layout!r}")
        collection = self.collection(name)

        route = target("collections", collection.name)
        await self._session.send(Request("PUT", route, json_body({"layout": layout}), writes=True))
        return collection

    async def list_collections(self) -> dict[str, Literal["ordered", "hashed"]]:
        """Returns the layout of each collection by its name."""
        response = await self._session.send(Request("GET", target("collections")))
        return {entry["name"]: entry["layout"] for entry in response.json()["collections"]}

    async def drop_collection(self, name: str) -> None:
        """Deletes a collection with all its rows, if it exists."""
        name = self.collection(name).name
        await self._session.send(Request("DELETE", target("collections", name), writes=True))
        self._session.hashed_collections.discard(name)

    async def close(self) -> None:
        """Revokes this process's leases, ends its watches, and closes its connections."""
        await shield(self._session.close)


def connect(
    endpoints: str | Iterable[str] | None = None,
    *,
    ca: File | None = None,
    cert: File | None = None,
    key: File | None = None,
    token: str | None = None,
    timeout: float | None = None,
) -> Client:
    """Returns a client, which connects at its first call.

    An omitted argument comes from rdbctl's variables, such as `RDBCTL_ENDPOINTS`, and then from the
    cluster of `rdb dev` in the working directory.

    Args:
        endpoints: The URLs of nodes or proxies. Calls use one of their addresses until it fails.
        ca: A PEM file with the CAs to trust, instead of those of the system.
        cert: A PEM file with a certificate to authenticate with.
        key: A PEM file with its private key.
        token: A token to authenticate with.
        timeout: The seconds for one request with its retries. The default is 10.
    """
    return Client(_settings.resolve(endpoints, ca, cert, key, token, timeout))
