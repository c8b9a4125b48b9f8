"""Pods lose their machines, addresses and volumes, and return without a manual step."""

import json
import unittest
from contextlib import contextmanager

from commands import CommandError, eventually, run
from release import Release, is_ready
from writes import CheckedWrites


def evict(release, pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    path = f"/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction"
    release.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
    release.log(f"evicted {pod}")


def addresses(release):
    return {pod["status"]["podIP"] for pod in release.pods().values()}


@contextmanager
def cut_off(release, pod):
    """Drops all packets between this pod and the others."""
    address = release.pods()[pod]["status"]["podIP"]
    rules = [["FORWARD", end, address, "--jump", "DROP"] for end in ["--source", "--destination"]]
    for rule in rules:
        run("iptables", "--insert", *rule)
    try:
        yield
    finally:
        for rule in rules:
            run("iptables", "--delete", *rule)


class Disruptions(unittest.TestCase):
    def test_cut_off_pod_leaves_the_service_and_returns(self):
        with Release("cut-off") as release:
            release.install({"readiness.requireMajority": True})
            client = release.client()

            def others_serve():
                ready = [name for name, pod in release.pods().items() if is_ready(pod)]
                assert ready == ["rdb-1", "rdb-2"], ready
                for _ in range(20):
                    client.request("PUT", "/v1/kv/c/k", "v")

            with cut_off(release, "rdb-0"):
                release.log("cut off rdb-0")
                eventually(others_serve)
                release.log("the others serve")
            release.wait_ready()
            release.wait_healthy()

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
