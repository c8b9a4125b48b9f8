"""The blocking client of rdb. `rdb_client.aio` has the same names for asyncio.

import rdb_client as rdb

with rdb.connect(["https://db1:8443"], ca="ca.crt") as db:
    db.collection("greetings").put("en", "hello")
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._blocking import *  # noqa: F403
    from ._blocking import __all__ as __all__
else:
    # pytest imports this package for its plugin, before a project's conftest.py can patch `ssl` for
    # gevent. So the API is imported at its first use.

    def __getattr__(name: str) -> object:
        # Python also looks for a submodule here, before it imports that.
        if name == "__all__" or not (name.startswith("_") or name in ("aio", "pytest_plugin")):
            api = import_module("._blocking", __name__)
            if name == "__all__" or name in api.__all__:
                globals()[name] = getattr(api, name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*__getattr__("__all__"), *globals()})
