"""Renders the chart, without starting a pod."""

import re
import unittest

from commands import CommandError, eventually, run
from release import CHART, IMAGE, Release, value_flags

SHARED_CERT = {"tls.existingSecret": "nodes", "tls.sharedCert": True}

# Values, and what the error must name.
REJECTED = [
    ({"replicas": 5}, "replicas"),
    ({"replicaCount": 0}, "replicaCount"),
    ({"replicaCount": 33}, "replicaCount"),
    ({"auth.enable": True}, "enable"),
    ({"auth.enabled": "yes"}, "enabled"),
    ({"backup.every": "hourly"}, "every"),
    ({"etcd.stores": [{"name": "events"}]}, "port"),
    ({"etcd.stores": [{"name": "events", "port": 8080}]}, "8080 is already in use"),
    ({"fullnameOverride": "1st"}, "fullnameOverride"),
    ({"tls.existingSecret": "nodes"}, "set tls.sharedCert"),
    ({"tls.adminSecret": "admin"}, "only with tls.existingSecret"),
    (SHARED_CERT | {"tls.caSecret": "ca"}, "tls.caSecret"),
    (SHARED_CERT | {"auth.enabled": True}, "set tls.adminSecret"),
    ({"auth.enabled": True, "podMonitor.enabled": True}, "set podMonitor.tokenSecret"),
    ({"clusterSettings.leader_zone": "a"}, "zones.enabled"),
    ({"settings.peer.seeds": "a=a:1"}, "peer.seeds"),
]

# Each of these is rendered alone, and with all of FEATURES.
CERTIFICATE_SOURCES = [
    {},
    {"tls.caSecret": "my-ca", "tls.extraHosts": ["my-host.test"]},
    {"tls.existingSecret": "my-nodes", "tls.sharedCert": True, "tls.adminSecret": "my-admin"},
]

# Every name that starts with `my-` must appear in the output.
FEATURES = {
    "replicaCount": 32,
    "fullnameOverride": "my-name",
    "imagePullSecrets": [{"name": "my-registry"}],
    "persistence.storageClass": "my-disks",
    "auth.enabled": True,
    "etcd.stores": [
        {"name": "my-store", "port": 2379, "plaintext": True},
        {"name": "my-events", "port": 2381, "dedicated": True},
    ],
    "zones": {"enabled": True, "byNode": {"my-worker": "my-zone"}},
    "backup": {"to": "s3://my-backups/prod", "every": "30m"},
    "restore": {
        "from": "s3://my-archive/prod",
        "at": "2027-01-05T10:00:00Z",
        "identitySecret": "my-identity",
        "keepTokens": True,
    },
    "s3": {"endpoint": "https://my-s3.test", "credentialsSecret": "my-keys", "caSecret": "my-root"},
    "settings.https.allowed_origins": ["https://my-page.test"],
    "clusterSettings": {"replicas": 3, "leader_zone": "my-leaders", "auto_groups": True},
    "service": {"type": "LoadBalancer", "annotations": {"note": "my-service"}},
    "clusterDomain": "my-domain.test",
    "listenAddress": "[::]",
    "nodeSelector": {"pool": "my-pool"},
    "tolerations": [{"key": "my-taint", "operator": "Exists"}],
    "podLabels": {"team": "my-team"},
    "podAnnotations": {"note": "my-note"},
    "serviceAccountName": "my-account",
    "topologySpreadConstraints": [
        {
            "topologyKey": "my-rack",
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": {},
        }
    ],
    "extraEnv": [{"name": "NOTE", "value": "my-variable"}],
    "extraVolumes": [{"name": "extra", "configMap": {"name": "my-files"}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/my-mount"}],
}


def render(values, *flags):
    return run("helm", "template", "rdb", CHART, *IMAGE, *value_flags(values), *flags)


def custom_names(text):
    return set(re.findall(r"\bmy-[a-z0-9]+", text))


class Values(unittest.TestCase):
    def test_chart_passes_lint(self):
        self.assertIn("0 chart(s) failed", run("helm", "lint", "--strict", CHART, *IMAGE))

    def test_image_is_required(self):
        with self.assertRaisesRegex(CommandError, "set image.repository"):
            run("helm", "template", "rdb", CHART)

    def test_invalid_values_are_rejected_by_name(self):
        for values, expected in REJECTED:
            with self.subTest(values):
                with self.assertRaises(CommandError) as caught:
                    render(values)
                self.assertIn(expected, caught.exception.output)

    def test_kubernetes_accepts_each_combination_without_a_warning(self):
        create = ["create", "--dry-run=server", "--warnings-as-errors", "--filename=-"]
        with Release("values") as release:
            eventually(lambda: release.get("serviceaccount/default"))
            for source in CERTIFICATE_SOURCES:
                for values in (source, source | FEATURES):
                    with self.subTest(values):
                        manifests = render(values, "--namespace", release.namespace)
                        self.assertEqual(custom_names(manifests), custom_names(str(values)))
                        release.kubectl(*create, stdin=manifests)

    def test_pod_monitor_has_the_ca_and_the_token(self):
        # Kubernetes does not know this kind without the Prometheus Operator.
        monitor = {"enabled": True, "tokenSecret": "my-token"}
        values = {"auth.enabled": True, "tls.caSecret": "my-ca", "podMonitor": monitor}
        manifest = render(values, "--show-only=templates/podmonitor.yaml")
        self.assertEqual(custom_names(manifest), {"my-ca", "my-token"})
