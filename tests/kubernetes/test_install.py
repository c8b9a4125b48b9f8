"""A new user's first steps. CI runs them on a busy machine, so requests may fail and be retried."""

import unittest

from release import Release
from writes import CheckedWrites

DUMP = '{"header": {"revision": 1}}'


class Install(unittest.TestCase):
    def test_default_release_serves_and_survives_a_pod_restart(self):
        with Release("install") as release:
            release.install()
            self.assertEqual(list(release.pods()), ["rdb-0", "rdb-1", "rdb-2"])
            with CheckedWrites(release):
                _create, _put, get = release.run_notes()
                self.assertEqual(get, "world")
                release.helm_test()
                # A dump from a pipe is copied to TMPDIR, although the root is read-only.
                load = ["rdbctl", "import", "--dry-run", "--from-etcd=-"]
                release.kubectl("exec", "--stdin", "service/rdb", "--", *load, stdin=DUMP)
                release.restart("rdb-0")
                release.wait_healthy()
