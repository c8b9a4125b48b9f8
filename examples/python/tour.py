"""Writes, reads, watches and locks through rdb's REST API."""

import json
import os

import requests

URL = os.environ.get("RDB_URL", "https://localhost:8443")
CACERT = os.environ.get("RDB_CACERT", "rdb-dev/certs/ca.crt")

session = requests.Session()


def call(method, path, allow=(), **options):
    """Sends a request, and raises an error unless it succeeds or has an allowed status."""
    response = session.request(method, f"{URL}/v1/{path}", verify=CACERT, timeout=60, **options)
    if not response.ok and response.status_code not in allow:
        raise requests.HTTPError(response.text, response=response)
    return response


# Locks and revisions need an ordered collection.
call("PUT", "collections/app", json={"layout": "ordered"})

call("PUT", "kv/app/color", data=b"red")
# A watch from this revision has every later change. A row's version may be older than the history.
revision = call("GET", "kv/app", params={"prefix": "color"}).json()["revision"]
row = call("GET", "kv/app/color")
print("read:", row.text)

# Write only if the row has not changed since the read. The status 412 means that it has.
unchanged = {"If-Match": row.headers["ETag"]}
for color in ["green", "blue"]:
    write = call("PUT", "kv/app/color", data=color, headers=unchanged, allow=[412])
    print("wrote:" if write.ok else "conflict:", color)

# Watch for the first change after the read. A message without events only reports progress.
query = {"key": "color", "cursor": revision, "format": "ndjson"}
with call("GET", "watch/app", params=query, stream=True) as watch:
    for message in map(json.loads, watch.iter_lines()):
        if "error" in message:
            raise RuntimeError(message["error"])
        if message["events"]:
            print("watched:", message["events"][0]["value"])
            break

# This fails if the lock is held. Work that may take longer than the TTL must renew the lease.
lock = call("POST", "locks/app/report", params={"ttl_ms": 60_000}).json()
try:
    # The comparison fails if the lock was lost meanwhile.
    fenced = {
        "compare": [{"key": lock["key"], "created": lock["token"]}],
        "then": [{"put": {"key": "result", "value": "done"}}],
    }
    result = call("POST", "txn/app", json=fenced).json()
    print("wrote under the lock" if result["succeeded"] else "lost the lock")
finally:
    call("DELETE", f"leases/app/{lock['lease']}", allow=[404])
