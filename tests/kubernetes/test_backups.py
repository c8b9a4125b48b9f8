"""Scheduled backups to S3, and a restore from them."""

import time
import unittest

from commands import eventually, run
from release import TIMEOUT, Release
from s3 import DESTINATION, S3Server
from writes import CheckedWrites, stored_writes


def wait_for_new_backup(release):
    """Waits for a complete backup that was taken after this call."""
    now_ms = time.time() * 1000
    client = release.client()

    def check():
        nodes = client.get("/v1/backups")["nodes"]
        assert any(node["last"] and node["last"]["taken_ms"] > now_ms for node in nodes), nodes

    eventually(check)
    release.log("a new backup is complete")


def wait_for_recovery_point(release):
    """Waits until the continuous backup has all writes from before this call."""
    now_ms = time.time() * 1000
    client = release.client()

    def check():
        nodes = client.get("/v1/backups")["nodes"]
        assert any((node["continuous"]["recovery_point_ms"] or 0) > now_ms for node in nodes), nodes

    eventually(check)


class Backups(unittest.TestCase):
    def test_restore_from_s3_runs_once_despite_a_restart_and_an_empty_volume(self):
        identity = run("age-keygen")
        recipient = run("age-keygen", "-y", stdin=identity).strip()
        schedule = {"to": DESTINATION, "every": "10s", "recipients": [recipient]}
        with S3Server() as s3, Release("restore") as release:
            values = s3.grant_access(release) | {"backup": schedule}
            release.install(values)
            with CheckedWrites(release) as original:
                before_backup = original.acknowledged
                wait_for_new_backup(release)

            release.helm("uninstall", "rdb")
            release.kubectl("delete", "pvc", "--all", TIMEOUT)
            release.put_secret("identity", {"key.txt": identity})
            restore = {"from": DESTINATION, "identitySecret": "identity"}
            release.install(values | {"restore": restore})
            stored = stored_writes(release.client())
            self.assertIn(stored, range(before_backup, original.acknowledged + 1))

            # rdb-0 is the pod that restores. Without the key, it would fail if it tried again.
            release.kubectl("delete", "secret/identity")
            with CheckedWrites(release, stored) as restored:
                release.restart("rdb-0")
                release.replace_volume("rdb-0")
                release.wait_healthy()
                wait_for_new_backup(release)
            self.assertNotEqual(restored.cluster_ids, original.cluster_ids)

    def test_copy_from_a_continuous_backup_has_all_writes_and_stores_nothing(self):
        with S3Server() as s3, Release("continuous") as release:
            values = s3.grant_access(release) | {"backup": {"to": DESTINATION, "continuous": True}}
            release.install(values)
            with CheckedWrites(release) as original:
                wait_for_recovery_point(release)
            wait_for_recovery_point(release)

            release.helm("uninstall", "rdb")
            release.kubectl("delete", "pvc", "--all", TIMEOUT)
            release.install(values | {"restore": {"from": DESTINATION, "copy": True}})
            client = release.client()
            self.assertEqual(stored_writes(client), original.acknowledged)
            eventually(lambda: self.assertIn("is a copy", str(client.get("/v1/backups"))))
