"""Several clusters in one release, or with the same objects, stay apart."""

import shutil
import unittest

from commands import CommandError, eventually, run
from release import Release
from subcharts import parent_chart, service_pods


class Neighbours(unittest.TestCase):
    def test_each_service_of_two_subcharts_has_only_its_own_pod(self):
        with Release("subcharts") as release:
            release.helm("install", "shop", parent_chart({"rdb": "", "sessions": "sessions"}))
            for service in ["shop-rdb", "sessions"]:
                self.assertEqual(service_pods(release, service), [f"{service}-0"])

    def test_single_subchart_still_selects_the_pods_of_an_earlier_chart(self):
        services = "--show-only=charts/orders/templates/services.yaml"
        manifest = run("helm", "template", parent_chart({"orders": "orders"}), services)
        selector = manifest.split("selector:")[1].split("ports:")[0]
        self.assertNotIn("rdb-cluster", selector)

    def test_subcharts_need_different_names(self):
        with self.assertRaisesRegex(CommandError, "its own fullnameOverride"):
            run("helm", "template", parent_chart({"orders": "", "sessions": ""}))

    def test_deeper_subchart_must_be_told_of_a_sibling(self):
        parent = parent_chart({"orders": "orders"})
        shutil.move(parent_chart({"sessions": "sessions"}), parent / "charts/shop")
        with self.assertRaisesRegex(CommandError, "selectByCluster=true for sessions"):
            run("helm", "template", parent)
        run("helm", "template", parent, "--set=shop.sessions.selectByCluster=true")

    def test_copy_in_another_namespace_does_not_start(self):
        with Release("original") as original, Release("copy") as copy:
            original.install({"replicaCount": 1})
            objects = original.get("secret,configmap,statefulset", "--selector=rdb-cluster=rdb")
            for item in objects["items"]:
                copy.apply(item | {"metadata": {"name": item["metadata"]["name"]}})

            cause = f"/etc/rdb/namespace/{copy.namespace}/seeds"
            eventually(lambda: self.assertIn(cause, copy.kubectl("logs", "rdb-0")))
