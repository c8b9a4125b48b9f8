"""Values that take effect only in a running cluster."""

import json
import re
import ssl
import unittest
from dataclasses import replace

from client import ResponseError
from commands import eventually
from pki import Ca
from release import CHART, REQUIRED, Release
from writes import CheckedWrites


def token_in(output):
    return re.search(r"rdb_\S+", output).group()


def create_admin_token(release):
    create = ["rdbctl", "auth", "token", "create", "--role=admin"]
    return token_in(release.kubectl("exec", "service/rdb", "--", *create))


def issue_shared_certificate(release, ca):
    """Creates or renews the Secret `nodes`, and returns its certificate in DER."""
    domain = f"{release.namespace}.svc"
    hosts = [f"*.rdb-peer.{domain}.cluster.local", f"rdb.{domain}", "localhost"]
    secret = ca.issue("/OU=node", [f"DNS:{host}" for host in hosts])
    release.put_secret("nodes", secret)
    return ssl.PEM_cert_to_DER_cert(secret["tls.crt"])


class Options(unittest.TestCase):
    def test_auth_admits_only_clients_with_a_token(self):
        with Release("auth") as release:
            release.install({"auth.enabled": True})
            anonymous = release.client()
            release.token = create_admin_token(release)
            with CheckedWrites(release):
                _create, _put, _get, _role, token = release.run_notes()
                greeter = replace(anonymous, token=token_in(token))
                release.helm_test()
                # The hooks run again, now on a cluster that has auth.
                release.upgrade({"clusterSettings.replace_after": "20m"})
                self.assertEqual(greeter.request("GET", "/v1/kv/greetings/hello"), "world")
                with self.assertRaisesRegex(ResponseError, "^403"):
                    greeter.request("PUT", "/v1/kv/other/key", "value")
                with self.assertRaisesRegex(ResponseError, "^401"):
                    anonymous.request("GET", "/v1/kv/greetings/hello")
            settings = release.client().get("/v1/cluster/settings")
            self.assertEqual(settings["replace_after_ms"], 20 * 60_000)

    def test_existing_secret_is_shared_and_renewed_without_a_restart(self):
        with Release("secret") as release:
            ca = Ca()
            release.ca = ca.certificate
            issue_shared_certificate(release, ca)
            release.put_secret("admin", ca.issue("/OU=admin/CN=admin", ["DNS:admin"]))
            tls = {"existingSecret": "nodes", "sharedCert": True, "adminSecret": "admin"}
            release.install({"tls": tls, "auth.enabled": True})
            release.token = create_admin_token(release)
            with CheckedWrites(release):
                renewed = issue_shared_certificate(release, ca)
                release.restart("rdb-2")
                clients = [release.client(pod) for pod in release.pods()]

                def check():
                    self.assertEqual({client.certificate() for client in clients}, {renewed})

                eventually(check)
                release.wait_healthy()

    def test_zones_stores_and_settings_reach_the_nodes(self):
        values = {
            "zones.enabled": True,
            "zones.count": 1,
            "clusterSettings.leader_zone": "a",
            "etcd.stores": [{"name": "events", "port": 2381, "dedicated": True}],
            "settings.log.format": "json",
        }
        with Release("options") as release:
            release.install(values)
            client = release.client()
            with CheckedWrites(release):
                etcd = release.client(port=2381)
                put = json.dumps({"key": "a2V5", "value": "dmFsdWU="})
                eventually(lambda: etcd.request("POST", "/v3/kv/put", put))
                self.assertEqual(client.request("GET", "/v1/kv/events/key"), "value")
            release.helm_test()
            health = client.get("/v1/health")
            self.assertEqual([node["zone"] for node in health["nodes"]], ["a"] * 3)
            self.assertEqual(sum(bool(group.get("dedicated")) for group in health["groups"]), 1)
            self.assertEqual(client.get("/v1/cluster/settings")["leader_zone"], "a")
            self.assertIn("level", json.loads(release.kubectl("logs", "rdb-0", "--tail=1")))

    def test_scheduler_puts_no_majority_into_the_only_zone(self):
        with Release("zones") as release:
            zones = "--set=zones.enabled=true,zones.count=3"
            release.helm("install", "rdb", CHART, *REQUIRED, zones, "--no-hooks")

            def check():
                pods = release.pods().values()
                waiting = [pod for pod in pods if "topology spread" in json.dumps(pod["status"])]
                self.assertEqual(len(waiting), 2)

            eventually(check)
            self.assertIn("--zones=3", release.helm("get", "hooks", "rdb"))
