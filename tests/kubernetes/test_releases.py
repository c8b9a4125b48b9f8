"""Upgrades from the chart and the programs of the last release."""

import unittest

from old_releases import LAST_RELEASE, old_chart, releases
from pki import Ca
from release import CHART, REQUIRED, TIMEOUT, Release, value_flags
from writes import CheckedWrites

OLD_VALUES = {"image.tag": LAST_RELEASE, "settings.log.format": "json"}


def apply_template(release, chart, values):
    """Applies the rendered chart, as a tool does that neither looks objects up nor orders hooks."""
    flags = ["--skip-tests", *REQUIRED, *value_flags(values)]
    manifests = release.helm("template", "rdb", chart, *flags)
    release.kubectl("apply", "--filename=-", stdin=manifests)
    release.kubectl("wait", "jobs", "--all", "--for=condition=Complete", TIMEOUT)
    release.kubectl("delete", "jobs", "--all")
    release.wait_ready()
    release.log(f"applied {chart}")


class FromLastRelease(unittest.TestCase):
    def test_helm_upgrades_the_chart_and_then_the_image(self):
        with Release("released") as release:
            release.install(OLD_VALUES, old_chart(LAST_RELEASE))
            with CheckedWrites(release) as writes:
                release.upgrade({})
                release.wait_healthy()
                self.assertEqual(releases(release), {LAST_RELEASE})
                release.upgrade({"image.tag": "first"})
                release.wait_healthy()
            self.assertNotIn(LAST_RELEASE, releases(release))
            self.assertEqual(writes.failed_requests, [])

    def test_rendered_manifests_upgrade_both_at_once(self):
        with Release("rendered") as release:
            ca = Ca()
            release.ca = ca.certificate
            release.put_secret("ca", ca.secret())
            values = OLD_VALUES | {"tls.caSecret": "ca"}
            apply_template(release, old_chart(LAST_RELEASE), values)
            with CheckedWrites(release) as writes:
                apply_template(release, CHART, values | {"image.tag": "first"})
                release.wait_healthy()
            self.assertNotIn(LAST_RELEASE, releases(release))
            self.assertEqual(writes.failed_requests, [])
