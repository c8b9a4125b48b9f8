"""The manual's upgrade from the last release, and its way back."""

import json
import unittest

from commands import run
from manual import Operator, blocks
from old_releases import LAST_RELEASE, old_chart, releases
from release import CHART, Release
from writes import ROWS, CheckedWrites


class Rollback(unittest.TestCase):
    def test_rollback_after_a_completed_rollout_keeps_every_write(self):
        [upgrade] = blocks("upgrade.md", "Helm")
        back = upgrade.splitlines()[0].split("# to go back: ")[1]
        version = run("rdb", "--version").split()[1]

        with Release("rollback") as release:
            image = {"repository": "localhost/rdb", "tag": LAST_RELEASE}
            operator = Operator(release, {"image": image, "auth": {}})
            operator.shell(f"helm package {CHART}")
            release.install({"image.tag": LAST_RELEASE}, old_chart(LAST_RELEASE))
            self.assert_runs(release, LAST_RELEASE)
            ca = release.get("secret/rdb-ca")["data"]

            with CheckedWrites(release) as writes:
                operator.shell(upgrade)
                self.assert_runs(release, version)
                operator.shell(back)
                self.assert_runs(release, LAST_RELEASE)
            self.assertEqual(writes.failed_requests, [])
            self.assertEqual(release.get("secret/rdb-ca")["data"], ca)

            verify = "kubectl exec -i svc/rdb -- rdbctl backup verify -o json - <before-*.backup"
            self.assertEqual(json.loads(operator.shell(verify))["backup"]["rows"], ROWS)

    def assert_runs(self, release, version):
        """Checks that the rollout is complete, with the chart and the programs of this version."""
        release.wait_ready()
        release.wait_healthy()
        self.assertEqual(releases(release), {version})
        labels = release.get("statefulset/rdb")["metadata"]["labels"]
        self.assertEqual(labels["helm.sh/chart"], f"rdb-{version}")
        release.log(f"runs {version}")
