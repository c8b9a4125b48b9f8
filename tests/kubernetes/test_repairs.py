"""The procedures of the manual's page on repairs."""

import shutil
import tempfile
import unittest

from client import ResponseError
from commands import eventually, run
from manual import Operator
from release import TIMEOUT, Release
from writes import CheckedWrites, stored_writes

PAGE = "kubernetes-repairs.md"

# Less than storage.disk_reserve, and more than storage.disk_floor.
FREE_BYTES_WHEN_FULL = 150 << 20


def create_resizable_volumes(release):
    """Creates a storage class with the namespace's name, and returns its three file systems."""
    name = release.namespace
    kind = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name}}
    release.apply(kind | {"provisioner": "example.com/none", "allowVolumeExpansion": True})

    template = release.get("pv/volume-1")["spec"]
    template.pop("claimRef", None)
    disks = [tempfile.mkdtemp() for _ in range(3)]
    for number, disk in enumerate(disks):
        run("mount", "-t", "tmpfs", "-o", "size=1g", "tmpfs", disk)
        spec = template | {"storageClassName": name, "local": {"path": disk}}
        volume = {"metadata": {"name": f"{name}-{number}"}, "spec": spec}
        release.apply({"apiVersion": "v1", "kind": "PersistentVolume"} | volume)
    return disks


def resize(disk, free_bytes):
    run("mount", "-o", f"remount,size={shutil.disk_usage(disk).used + free_bytes}", disk)


class Repairs(unittest.TestCase):
    def test_one_surviving_volume_becomes_a_new_cluster(self):
        with Release("recovery") as release:
            values = {"settings": {"cluster": {"groups": 3}}}
            release.install(values)
            with CheckedWrites(release) as original:
                pass
            lost = ["pvc/data-rdb-0", "pvc/data-rdb-2", "pod/rdb-0", "pod/rdb-2"]
            release.kubectl("delete", *lost, TIMEOUT)

            operator = Operator(release, values)
            steps = operator.follow(PAGE, "Recover from a lost majority")
            next(steps)
            operator.env["TAR_IMAGE"] = "localhost/busybox:test"
            next(operator.follow(PAGE, "Several survivors"))
            self.assertIn("All shards survived", operator.shell("rdb recover rdb-1 --dry-run"))
            list(steps)

            release.wait_ready()
            self.assertEqual(stored_writes(release.client()), original.acknowledged)
            with CheckedWrites(release, original.acknowledged) as recovered:
                release.wait_healthy()
            self.assertNotEqual(recovered.cluster_ids, original.cluster_ids)
            self.assertEqual(len(release.client().get("/v1/health")["groups"]), 1 + 3)

    def test_full_volumes_serve_pass_the_upgrade_check_and_grow(self):
        with Release("full") as release:
            disks = create_resizable_volumes(release)
            release.install({"persistence.storageClass": release.namespace})
            client = release.client()
            eventually(lambda: client.request("PUT", "/v1/kv/c/old", "v"))
            for disk in disks:
                resize(disk, FREE_BYTES_WHEN_FULL)

            def rejects_writes():
                with self.assertRaisesRegex(ResponseError, "^507"):
                    client.request("PUT", "/v1/kv/c/new", "v")

            eventually(rejects_writes)
            release.upgrade({"image.tag": "second"})
            pods = release.pod_ids()
            values = {"persistence": {"storageClass": release.namespace, "size": "20Gi"}}
            values["image"] = {"repository": "localhost/rdb", "tag": "second"}
            list(Operator(release, values).follow(PAGE, "Grow the volumes"))
            rejects_writes()
            self.assertEqual(client.request("GET", "/v1/kv/c/old"), "v")
            client.request("DELETE", "/v1/kv/c/old")

            claims = release.get("pvc")["items"]
            claims += release.get("statefulset/rdb")["spec"]["volumeClaimTemplates"]
            sizes = [claim["spec"]["resources"]["requests"]["storage"] for claim in claims]
            self.assertEqual(sizes, ["20Gi"] * 4)

            # A storage driver would do this.
            for disk in disks:
                resize(disk, 1 << 30)
            with CheckedWrites(release):
                release.wait_healthy()
            self.assertEqual(release.pod_ids(), pods)
