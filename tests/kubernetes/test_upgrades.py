"""Changes that take only `helm upgrade`."""

import unittest

from commands import CommandError
from release import TIMEOUT, Release
from writes import CheckedWrites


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
            first_pods = release.pod_ids()
            with CheckedWrites(release):
                for count in (5, 3, 5):
                    release.upgrade({"replicaCount": count})
                    self.assertEqual(len(release.pods()), count)
                    release.wait_healthy()
            self.assertLessEqual(first_pods, release.pod_ids())

    def test_upgrade_stops_no_second_pod_unless_it_is_a_repair(self):
        with Release("one-down") as release:
            release.install()
            with CheckedWrites(release) as writes:
                # The StatefulSet cannot create the pod again while its claim is being deleted.
                hold = '--patch={"metadata": {"finalizers": ["example.com/hold"]}}'
                release.kubectl("patch", "pvc/data-rdb-0", hold)
                release.kubectl("delete", "pvc/data-rdb-0", "--wait=false")
                release.kubectl("delete", "pod/rdb-0", TIMEOUT)
                running = release.pod_ids()

                with self.assertRaisesRegex(CommandError, "rdb-0 is not reachable"):
                    release.start_upgrade({"image.tag": "second"})
                self.assertLessEqual(running, release.pod_ids())
                release.start_upgrade({"upgrade.requireAllPods": False, "image.tag": "first"})

                release.kubectl("patch", "pvc/data-rdb-0", '-p={"metadata": {"finalizers": null}}')
                release.wait_ready()
                release.upgrade({"upgrade.requireAllPods": True})
            self.assertEqual(writes.failed_requests, [])

    def test_one_pod_rejects_a_bad_setting_and_grows_to_three(self):
        with Release("single") as release:
            with self.assertRaisesRegex(CommandError, "limits.memory"):
                release.install({"replicaCount": 1, "settings.limits.memory": "1Mi"})
            self.assertEqual(release.pods(), {})
            release.helm("uninstall", "rdb")

            values = {"settings.limits.memory": "1Gi", "serviceAccount.create": True}
            release.install(values | {"replicaCount": 1})
            account = release.get("serviceaccount/rdb")
            with CheckedWrites(release):
                release.helm_test()
                release.upgrade({"replicaCount": 3})
                release.wait_healthy()
                with self.assertRaisesRegex(CommandError, "cannot shrink"):
                    release.start_upgrade({"replicaCount": 1})
            self.assertEqual(release.get("serviceaccount/rdb"), account)
