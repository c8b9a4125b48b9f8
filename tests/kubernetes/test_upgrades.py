"""Changes that take only `helm upgrade`."""

import unittest

from release import Release
from writes import CheckedWrites


def pod_ids(release):
    return {pod["metadata"]["uid"] for pod in release.pods().values()}


class Upgrades(unittest.TestCase):
    def test_rolling_upgrade_fails_no_request_and_keeps_the_ca(self):
        with Release("rolling") as release:
            release.install()
            ca = release.get("secret/rdb-ca")["data"]
            with CheckedWrites(release) as writes:
                release.upgrade({"image.tag": "second"})
                release.wait_healthy()
            images = [pod["spec"]["containers"][0]["image"] for pod in release.pods().values()]
            self.assertEqual(images, ["localhost/rdb:second"] * 3)
            self.assertEqual(writes.failed_requests, [])
            self.assertEqual(release.get("secret/rdb-ca")["data"], ca)

    def test_scaling_up_down_and_up_restarts_no_other_pod(self):
        with Release("scaling") as release:
            release.install()
            first_pods = pod_ids(release)
            with CheckedWrites(release):
                for count in (5, 3, 5):
                    release.upgrade({"replicaCount": count})
                    self.assertEqual(len(release.pods()), count)
                    release.wait_healthy()
            self.assertLessEqual(first_pods, pod_ids(release))
