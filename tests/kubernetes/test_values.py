"""Renders the chart, without starting a pod."""

import re
import unittest

from commands import ROOT, CommandError, eventually, run
from release import CHART, REQUIRED, Release, value_flags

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
    ({"replicaCount": 2}, "replicaCount"),
    ({"image.tag": 1234e56}, "image.tag"),
    ({"image.repository": "rdb:1"}, "image.tag"),
    ({"persistence.size": "10 gigs"}, "size"),
    ({"restore.bumpRevision": -1}, "bumpRevision"),
    ({"restore.bumpRevision": "many"}, "bumpRevision"),
    ({"zones.count": 3}, "zones.enabled"),
    ({"zones.enabled": True, "zones.count": 4}, "zones.count"),
    ({"readinessProbe.enabled": True}, "enabled"),
    ({"extraEnv": [{"name": "PORT", "value": 80}]}, "value"),
    ({"recovery.pausedPods": ["rdb-3"]}, "recovery.pausedPods"),
    ({"prometheusRule": {"enabled": True, "disabled": ["NoLeader"]}}, "no alert NoLeader"),
    ({"serviceAccountName": "mine"}, "serviceAccount.name=mine"),
    (SHARED_CERT | {"tls.lifetime": "90d"}, "tls.lifetime"),
]

# Each of these is rendered alone, and with all of FEATURES.
CERTIFICATE_SOURCES = [
    {},
    {"tls.caSecret": "my-ca", "tls.extraHosts": ["my-host.test"], "tls.lifetime": "90d"},
    {"tls.existingSecret": "my-nodes", "tls.sharedCert": True, "tls.adminSecret": "my-admin"},
]

RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}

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
    "zones": {"enabled": True, "count": 3, "byNode": {"my-worker": "my-zone"}},
    "backup": {"to": "s3://my-backups/prod", "every": "30m"},
    "restore": {
        "from": "s3://my-archive/prod",
        "into": "my-target",
        "skipHashCheck": True,
        "at": "2027-01-05T10:00:00Z",
        "ignoreClusters": ["my-successor"],
        "identitySecret": "my-identity",
        "keepTokens": False,
        "bumpRevision": 1000000000,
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
    "extraContainers": [{"name": "my-sidecar", "image": "a", "securityContext": RESTRICTED}],
    "extraInitContainers": [{"name": "my-setup", "image": "a", "securityContext": RESTRICTED}],
    "commonLabels": {"owner": "my-owner", "app.kubernetes.io/name": "ignored"},
    "commonAnnotations": {"contact": "my-contact"},
    "hooks": {"annotations": {"note": "my-job"}, "podAnnotations": {"note": "my-hook"}},
    "serviceAccount": {"create": True, "name": "my-account", "annotations": {"role": "my-role"}},
    "livenessProbe": {"exec": {"command": ["my-probe"]}},
    "startupProbe": {"failureThreshold": 60},
    "updateStrategy": {"type": "OnDelete"},
    "useGlobal": True,
    "global": {"imageRegistry": "my-mirror.test", "imagePullSecrets": ["my-login"]},
    "networkPolicy": {
        "enabled": True,
        "clients": [{"namespaceSelector": {"matchLabels": {"team": "my-clients"}}}],
        "restrictEgress": True,
        "extraEgress": [{"ports": [{"port": "my-port"}]}],
    },
}


def render(values, *flags):
    return run("helm", "template", "rdb", CHART, *REQUIRED, *value_flags(values), *flags)


def render_file(text):
    required = "--set=image.repository=rdb,auth.enabled=false,tls.caSecret=ca"
    return run("helm", "template", "rdb", CHART, required, "--values=-", stdin=text)


def custom_names(text):
    return set(re.findall(r"\bmy-[a-z0-9]+", text))


class Values(unittest.TestCase):
    def test_chart_passes_lint(self):
        self.assertIn("0 chart(s) failed", run("helm", "lint", "--strict", CHART, *REQUIRED))

    def test_image_is_required(self):
        with self.assertRaisesRegex(CommandError, "set image.repository"):
            run("helm", "template", "rdb", CHART)

    def test_auth_must_be_chosen(self):
        with self.assertRaisesRegex(CommandError, "set auth.enabled"):
            run("helm", "template", "rdb", CHART, "--set=image.repository=rdb")

    def test_invalid_values_are_rejected_by_name(self):
        for values, expected in REJECTED:
            with self.subTest(values):
                with self.assertRaises(CommandError) as caught:
                    render(values)
                self.assertIn(expected, caught.exception.output)

    def test_kubernetes_accepts_each_combination_without_a_warning(self):
        apply = [
            "apply",
            "--server-side",
            "--dry-run=server",
            "--warnings-as-errors",
            "--filename=-",
        ]
        with Release("values") as release:
            eventually(lambda: release.get("serviceaccount/default"))
            # A dry run creates no account, and a pod needs its own.
            release.kubectl("create", "serviceaccount", "my-account")
            for source in CERTIFICATE_SOURCES:
                for values in (source, source | FEATURES):
                    with self.subTest(values):
                        manifests = render(values, "--namespace", release.namespace)
                        self.assertEqual(custom_names(manifests), custom_names(str(values)))
                        release.kubectl(*apply, stdin=manifests)

    def test_pod_monitor_has_the_ca_and_the_token(self):
        # Kubernetes does not know this kind without the Prometheus Operator.
        monitor = {"enabled": True, "tokenSecret": "my-token"}
        values = {"auth.enabled": True, "tls.caSecret": "my-ca", "podMonitor": monitor}
        manifest = render(values, "--show-only=templates/podmonitor.yaml")
        self.assertEqual(custom_names(manifest), {"my-ca", "my-token"})

    def test_empty_sections_have_their_defaults(self):
        values = (ROOT / CHART / "values.yaml").read_text()
        sections = set(re.findall(r"^(\w+):(?: \{\}| \[\])?$", values, re.MULTILINE))
        # Null is how Helm's users remove the first two, and the others have required values.
        sections -= {"resources", "podSecurityContext", "image", "tls", "auth"}
        self.assertEqual(render_file("".join(f"{name}:\n" for name in sections)), render_file(""))

    def test_removed_values_that_an_upgrade_reuses_have_no_effect(self):
        for select in ("false", "true"):
            reused = f'{{serviceAccountName: "", selectByCluster: {select}}}'
            self.assertEqual(render_file(reused), render_file(""))

    def test_tag_of_digits_stays_as_it_is(self):
        self.assertIn('"rdb:20270105"', render_file("image: {tag: 20270105}"))

    def test_tokens_are_dropped_only_on_request(self):
        for value, drops in [("", False), ("keepTokens: null", False), ("keepTokens: false", True)]:
            manifests = render_file(f"restore: {{from: /backups, {value}}}")
            self.assertEqual("--drop-tokens" in manifests, drops, value)

    def test_bump_is_passed_in_digits_and_only_if_set(self):
        self.assertNotIn("--bump-revision", render_file("restore: {from: /backups}"))
        for bump in (0, 10**9, 2**52):
            manifests = render_file(f"restore: {{from: /backups, bumpRevision: {bump}}}")
            self.assertEqual(re.findall(r"--bump-revision=(\S+)", manifests), [str(bump)])

    def test_sizes_take_the_forms_of_the_settings(self):
        for size, volume in [("1.5GiB", "1.5Gi"), ("1.5Gi", "1.5Gi"), ("4GB", "4G")]:
            manifests = render({"persistence.size": size, "settings.limits.memory": size})
            self.assertEqual(re.findall(r'storage: "(.*)"', manifests), [volume])
            self.assertIn(f'"--limits-memory={size}"', manifests)

    def test_global_values_apply_only_on_request(self):
        values = {"global": {"imageRegistry": "my-mirror.test", "storageClass": "my-disks"}}
        self.assertEqual(custom_names(render(values)), set())
        manifests = render(values | {"useGlobal": True})
        self.assertIn('"my-mirror.test/rdb:first"', manifests)
        self.assertIn('storageClassName: "my-disks"', manifests)

    def test_rules_match_only_their_own_cluster(self):
        only = "--show-only=templates/prometheusrule.yaml"
        manifest = render({"prometheusRule.enabled": True}, only, "--namespace=prod")
        rules = manifest.split("\nspec:\n")[1]
        self.assertIn("SUCCESS", run("promtool", "check", "rules", "/dev/stdin", stdin=rules))
        self.assertIn('absent(up{namespace="prod",service="rdb",job="rdb"})', rules)
        self.assertIn('rdb_raft_has_leader{namespace="prod",service="rdb"}', rules)
