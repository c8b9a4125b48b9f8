"""Writes one row of either layout.

A write travels as a transaction, so that it creates a missing collection as ordered.
"""

from .._arguments import as_text
from .._errors import ConditionFailed, Error, OutcomeUnknown
from .._http import Request, target
from .._rows import Json, encode
from .._writes import Write
from ._nesting import check_outside_function
from ._routes import Routes

_HASHED_METHODS = {"put": "PUT", "delete": "DELETE", "increment": "POST"}


async def run(
    routes: Routes, write: Write, idempotency_key: str | None, if_version: int | None = None
) -> Json:
    """Returns the write's result, in the form that it has in a transaction."""
    session = routes.session
    suits_hashed = write.kind in _HASHED_METHODS
    if suits_hashed and routes.collection in session.hashed_collections:
        return await _run_hashed(routes, write, idempotency_key, if_version)

    txn = {"then": [write.as_json()]}
    if if_version is not None:
        txn["compare"] = [encode(key=write.key) | {"version": if_version}]
    # A layout never changes, so no earlier attempt can have run in a hashed collection either.
    results = ("needs_ordered",) if suits_hashed else ()
    outcome = await routes.txn(txn, writes=True, idempotency_key=idempotency_key, results=results)
    if outcome.get("code") == "needs_ordered":
        session.hashed_collections.add(routes.collection)
        return await _run_hashed(routes, write, idempotency_key, if_version)

    if not outcome["succeeded"]:
        raise _mismatch(write, if_version)
    if "results" not in outcome:
        return await _read_result(routes, write, outcome["revision"])
    result: Json = outcome["results"][0]
    return result


async def _read_result(routes: Routes, write: Write, revision: int) -> Json:
    """Replaces a result that the node has omitted."""
    if write.kind in ("put", "update"):
        return {"version": revision}

    omitted = OutcomeUnknown("results_omitted", "the write has run, but its result is not known")
    try:
        (row,), _ = await routes.get_many([write.key], revision)
    except Error as error:
        raise omitted from error
    if row is None:
        raise omitted
    return {"value": row.value}


async def _run_hashed(
    routes: Routes, write: Write, idempotency_key: str | None, if_version: int | None
) -> Json:
    check_outside_function()
    increment = {"op": "increment", "by": write.by} if write.kind == "increment" else {}
    route = target("kv", routes.collection, key=write.key, **write.lifetime, **increment)
    condition = {"If-Match": f'"{if_version}"'} if if_version else {"If-None-Match": "*"}
    request = Request(
        _HASHED_METHODS[write.kind],
        route,
        write.value,
        headers=None if if_version is None else condition,
        writes=True,
        idempotency_key=idempotency_key,
        results=("mismatch", "not_found"),
    )
    status, headers, value = await routes.session.send(request)

    if status == 412 or (status == 404 and if_version):
        raise _mismatch(write, if_version)
    if write.kind == "delete":
        return {"deleted": status != 404}
    return {"version": int(headers["Rdb-Version"]), "value": value or None}


def _mismatch(write: Write, version: int | None) -> ConditionFailed:
    problem = f"does not have version {version}" if version else "exists"
    return ConditionFailed("mismatch", f"the row {as_text(write.key)!r} {problem}")
