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

    def test_subcharts_need_different_names(self):
        with self.assertRaisesRegex(CommandError, "its own fullnameOverride"):
            run("helm", "template", parent_chart({"orders": "", "sessions": ""}))

    def test_subcharts_at_different_depths_select_their_own_pods(self):
        parent = parent_chart({"orders": "orders"})
        shutil.move(parent_chart({"sessions": "sessions"}), parent / "charts/shop")
        for name, chart in [("orders", "orders"), ("sessions", "shop/charts/sessions")]:
            services = f"--show-only=charts/{chart}/templates/services.yaml"
            manifest = run("helm", "template", parent, services)
            selector = manifest.split("selector:")[1].split("ports:")[0]
            self.assertIn(f'rdb-cluster: "{name}"', selector)

    def test_upgrade_fails_if_the_services_would_lose_a_pod(self):
        with Release("unlabelled") as release:
            release.install({"replicaCount": 1})
            release.kubectl("label", "pod", "rdb-0", "rdb-cluster-")
            with self.assertRaisesRegex(CommandError, "rdb-0, which lacks the label"):
                release.start_upgrade({})

    def test_copy_in_another_namespace_does_not_start(self):
        with Release("original") as original, Release("copy") as copy:
            original.install({"replicaCount": 1})
            objects = original.get("secret,configmap,statefulset", "--selector=rdb-cluster=rdb")
            for item in objects["items"]:
                copy.apply(item | {"metadata": {"name": item["metadata"]["name"]}})

            cause = f"/etc/rdb/namespace/{copy.namespace}/seeds"
            eventually(lambda: self.assertIn(cause, copy.kubectl("logs", "rdb-0")))
