"""Writes in the background, and checks that each acknowledged write is stored exactly once.

Write number N appends `N,` to one of a few rows, and is retried with the same idempotency key until
it is acknowledged. So the number of acknowledged writes determines the value of every row.
"""

import threading
import time

from commands import eventually

COLLECTION = "/v1/kv/checked"

# Enough to reach every group, and few enough for one page of a list.
ROWS = 32

PAUSE_SECONDS = 0.1
WRITES_PER_STATUS = 10


def key_of(number):
    return f"row-{number % ROWS}"


def expected_rows(writes):
    """Returns the rows after this many writes."""
    rows = {}
    for number in range(writes):
        rows[key_of(number)] = rows.get(key_of(number), "") + f"{number},"
    return rows


def stored_writes(client):
    """Returns the number of stored writes. Fails if they have a gap or a duplicate."""
    page = eventually(lambda: client.get(COLLECTION))
    rows = {row["key"]: row["value"] for row in page["rows"]}
    writes = sum(value.count(",") for value in rows.values())
    assert rows == expected_rows(writes), f"a write was lost or applied twice: {rows}"
    return writes


class CheckedWrites:
    """Writes through a release's Service during a `with` block, and checks every pod afterwards."""

    def __init__(self, release, stored=0):
        self.release = release
        self.client = release.client()
        self.acknowledged = stored
        self.failed_requests = []
        self.cluster_ids = set()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        for _ in range(ROWS):
            eventually(self._write_next)
        self.thread.start()
        return self

    def __exit__(self, error_type, *_):
        try:
            if error_type is None:
                self._wait_for_every_row()
        finally:
            self.stopping.set()
            self.thread.join()
        self.release.log(f"{self.acknowledged} writes, {len(self.failed_requests)} failed requests")
        if error_type is None:
            # The last attempt may have failed with an unknown outcome.
            eventually(self._write_next)
            self._verify()

    def _wait_for_every_row(self):
        target = self.acknowledged + ROWS

        def check():
            assert self.acknowledged >= target, f"writes are stuck: {self.failed_requests[-3:]}"

        eventually(check, interval=0.2)

    def _verify(self):
        for pod in self.release.pods():
            client = self.release.client(pod)
            stored = stored_writes(client)
            self.cluster_ids.add(client.get("/v1/status")["cluster_id"])
            assert stored == self.acknowledged, f"{pod} has {stored} of {self.acknowledged} writes"
        assert len(self.cluster_ids) == 1, f"several clusters have served: {self.cluster_ids}"

    def _run(self):
        while not self.stopping.wait(PAUSE_SECONDS):
            try:
                self._write_next()
            except OSError as error:
                self.failed_requests.append(f"{time.strftime('%T')} {error}")

    def _write_next(self):
        number = self.acknowledged
        if number % WRITES_PER_STATUS == 0:
            self._record_cluster_id()
        path = f"{COLLECTION}/{key_of(number)}?op=append"
        self.client.request("POST", path, f"{number},", {"Idempotency-Key": f"write-{number}"})
        self.acknowledged += 1

    def _record_cluster_id(self):
        self.cluster_ids.add(self.client.get("/v1/status")["cluster_id"])
