"""The blocking client of rdb. `rdb_client.aio` has the same names for asyncio.

import rdb_client as rdb

with rdb.connect(["https://db1:8443"], ca="ca.crt") as db:
    db.collection("greetings").put("en", "hello")
"""

from ._blocking import *  # noqa: F403
from ._blocking import __all__ as __all__
