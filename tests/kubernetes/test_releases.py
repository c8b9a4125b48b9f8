"""Upgrades from the chart and the programs of earlier releases."""

import unittest

from commands import CommandError, run
from old_releases import LAST_RELEASE, old_chart, releases
from pki import Ca
from release import CHART, IMAGE, TIMEOUT, Release, value_flags
from subcharts import parent_chart, service_pods
from writes import CheckedWrites


def apply_template(release, chart, values):
    """Applies the rendered chart, as a tool does that neither looks objects up nor orders hooks."""
    manifests = release.helm("template", "rdb", chart, "--skip-tests", *IMAGE, *value_flags(values))
    release.kubectl("apply", "--filename=-", stdin=manifests)
    release.kubectl("wait", "jobs", "--all", "--for=condition=Complete", TIMEOUT)
    release.kubectl("delete", "jobs", "--all")
    release.wait_ready()
    release.log(f"applied {chart}")


class Upgrades:
    """The tests for every earlier release. A subclass names it in `version`."""

    def old_values(self):
        return {"image.tag": self.version, "settings.log.format": "json"}

    def test_helm_upgrades_the_chart_and_then_the_image(self):
        with Release("released") as release:
            release.install(self.old_values(), old_chart(self.version))
            with CheckedWrites(release) as writes:
                release.upgrade({})
                self.assertEqual(releases(release), {self.version})
                release.upgrade({"image.tag": "first"})
                release.wait_healthy()
            self.assertNotIn(self.version, releases(release))
            self.assertEqual(writes.failed_requests, [])

    def test_rendered_manifests_upgrade_both_at_once(self):
        with Release("rendered") as release:
            ca = Ca()
            release.ca = ca.certificate
            release.put_secret("ca", ca.secret())
            values = self.old_values() | {"tls.caSecret": "ca"}
            apply_template(release, old_chart(self.version), values)
            with CheckedWrites(release) as writes:
                apply_template(release, CHART, values | {"image.tag": "first"})
                release.wait_healthy()
            self.assertNotIn(self.version, releases(release))
            self.assertEqual(writes.failed_requests, [])


class FromLastRelease(Upgrades, unittest.TestCase):
    version = LAST_RELEASE


class From040(Upgrades, unittest.TestCase):
    version = "0.4.0"

    def test_two_subcharts_are_separated_once_their_pods_are_labelled(self):
        names = {"orders": "orders", "sessions": "sessions"}
        with Release("siblings") as release:
            old = parent_chart(names, old_chart(self.version), tag=self.version, pods=3)
            release.helm("install", "shop", old, "--wait", TIMEOUT)
            for name in names:
                release.kubectl("exec", f"{name}-0", "--", "rdbctl", "put", "c", "owner", name)

            upgrade = ["upgrade", "shop", parent_chart(names, pods=3), "--wait", TIMEOUT]
            for _ in names:
                with self.assertRaisesRegex(CommandError, "kubectl label") as rejected:
                    release.helm(*upgrade)
                run(*rejected.exception.output.split("`")[1].split())
            release.helm(*upgrade)

            for name in names:
                pods = [f"{name}-{number}" for number in range(3)]
                self.assertEqual(service_pods(release, name), pods)
                owner = release.kubectl("exec", pods[2], "--", "rdbctl", "get", "c", "owner")
                self.assertEqual(owner.strip(), name)
