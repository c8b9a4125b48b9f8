"""Pods lose their machines, addresses and volumes, and return without a manual step."""

import json
import unittest

from commands import CommandError, eventually
from release import Release
from writes import CheckedWrites


def evict(release, pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction"
    release.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
    release.log(f"evicted {pod}")


def addresses(release):
    return {pod["status"]["podIP"] for pod in release.pods().values()}


class Disruptions(unittest.TestCase):
    def test_second_eviction_is_rejected_until_the_first_pod_is_back(self):
        with Release("eviction") as release:
            release.install()
            with CheckedWrites(release) as writes:
                # As in `kubectl drain`. The evicted pod cannot return while the node is cordoned.
                release.kubectl("cordon", "node")
                try:
                    eventually(lambda: evict(release, "rdb-0"))
                    with self.assertRaisesRegex(CommandError, "disruption budget"):
                        evict(release, "rdb-1")
                finally:
                    release.kubectl("uncordon", "node")
                eventually(lambda: evict(release, "rdb-1"))
                release.wait_ready()
                release.wait_healthy()
            self.assertEqual(writes.failed_requests, [])

    def test_cluster_returns_when_all_pods_get_new_addresses(self):
        with Release("addresses") as release:
            release.install()
            old_addresses = addresses(release)
            with CheckedWrites(release):
                release.restart(*release.pods())
                release.wait_healthy()
            self.assertEqual(addresses(release) & old_addresses, set())

    def test_two_volumes_are_replaced_in_turn(self):
        with Release("volumes") as release:
            release.install()
            with CheckedWrites(release):
                # Only the readiness probe separates the two, as it does in a drain.
                release.replace_volume("rdb-0")
                release.replace_volume("rdb-1")
                release.wait_healthy()
