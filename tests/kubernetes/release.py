"""Installs and operates the chart as a user would, with `helm` and `kubectl`."""

import contextlib
import json
import os
import secrets
import ssl
import time
from pathlib import Path

from client import Client
from commands import TIMEOUT_SECONDS, CommandError, eventually, run

CHART = "deploy/helm/rdb"
REQUIRED = [
    '--set-json=image.repository="localhost/rdb"',
    '--set-json=image.tag="first"',
    "--set-json=auth.enabled=false",
]
TIMEOUT = f"--timeout={TIMEOUT_SECONDS}s"
HTTPS_PORT = 8080


def value_flags(values):
    """Converts a dictionary such as {"auth.enabled": True} to Helm's flags."""
    return [f"--set-json={name}={json.dumps(value)}" for name, value in values.items()]


def is_ready(pod):
    conditions = {item["type"]: item["status"] for item in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


class Release:
    """The release `rdb`, in a namespace that enforces the `restricted` Pod Security level.

    The namespace exists during a `with` block. If that fails, its events and logs are saved.
    """

    def __init__(self, name):
        self.namespace = f"{name}-{secrets.token_hex(2)}"
        # Clients trust this CA. It is read only once, so they would notice if it were replaced.
        self.ca = None
        self.token = None

    def __enter__(self):
        self.started = time.monotonic()
        print(f"\n  namespace {self.namespace}")
        labels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        self.kubectl("create", "namespace", self.namespace)
        self.kubectl("label", "namespace", self.namespace, *labels)
        return self

    def __exit__(self, error_type, *_):
        try:
            if error_type:
                self._save_evidence()
        finally:
            self.kubectl("delete", "statefulsets,jobs", "--all", "--wait=false")
            self.kubectl("delete", "pods", "--all", "--now", "--wait=false")
            self.kubectl("delete", "namespace", self.namespace, "--wait=false")

    def log(self, message):
        print(f"  {time.monotonic() - self.started:4.0f} s  {message}")

    def kubectl(self, *arguments, stdin=""):
        return run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def helm(self, *arguments):
        return run("helm", *arguments, env=os.environ | {"HELM_NAMESPACE": self.namespace})

    def get(self, *arguments):
        return json.loads(self.kubectl("get", "--output=json", *arguments))

    def put_secret(self, name, entries):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        self.apply(secret | {"stringData": entries})

    def apply(self, manifest):
        self.kubectl("apply", "--filename=-", stdin=json.dumps(manifest))

    def install(self, values=None, chart=CHART):
        """Without values, this runs exactly the manual's command."""
        self.helm("install", "rdb", chart, *REQUIRED, *value_flags(values or {}))
        self.ca = self.ca or self.get("configmap/rdb-ca")["data"]["ca.crt"]
        self.wait_ready()
        self.log("installed")

    def start_upgrade(self, values):
        self.helm("upgrade", "rdb", CHART, "--reuse-values", *value_flags(values), TIMEOUT)

    def upgrade(self, values):
        self.start_upgrade(values)
        self.wait_ready()
        self.log(f"upgraded with {values}")

    def helm_test(self):
        output = self.helm("test", "rdb", "--logs", TIMEOUT)
        assert "Succeeded" in output, f"no test has run: {output}"
        self.log("`helm test` passed")

    def run_notes(self):
        """Runs the commands in the release's notes, and returns the output of each."""
        lines = self.helm("get", "notes", "rdb").splitlines()
        return [run("sh", "-c", line).strip() for line in lines if line.startswith("  ")]

    def pods(self):
        """Returns the pods of the nodes, by name."""
        pods = self.get("pods", "--selector=app.kubernetes.io/component=node")["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def pod_ids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def client(self, pod=None, port=HTTPS_PORT):
        """Returns a client of the Service, or of one pod."""
        if pod:
            address = self.get("pod", pod)["status"]["podIP"]
        else:
            address = self.get("service/rdb")["spec"]["clusterIP"]
        tls = ssl.create_default_context(cadata=self.ca)
        return Client(address, port, f"rdb.{self.namespace}.svc", tls, self.token)

    def wait_ready(self):
        """Waits for what Kubernetes waits for: all pods are up to date, and pass their probes."""
        self.kubectl("rollout", "status", "statefulset/rdb", TIMEOUT)
        replicas = self.get("statefulset/rdb")["spec"]["replicas"]

        # The StatefulSet's status lags behind a deleted pod.
        def check():
            ready = {name: is_ready(pod) for name, pod in self.pods().items()}
            assert ready == {f"rdb-{number}": True for number in range(replicas)}, ready

        eventually(check)

    def wait_healthy(self):
        """Waits until the members are exactly the pods, and any minority of them may fail."""
        pods = self.pods()
        client = self.client()

        def check():
            health = client.get("/v1/health")
            assert sorted(node["name"] for node in health["nodes"]) == sorted(pods), health
            assert health["spare"] == (len(pods) - 1) // 2, health

        eventually(check)
        for name, pod in self.pods().items():
            status = pod["status"]
            for container in status.get("initContainerStatuses", []) + status["containerStatuses"]:
                assert container["restartCount"] == 0, f"{name} has crashed: {container}"

    def restart(self, *pods):
        """Deletes pods, and prints how long after their end the new ones are ready."""
        self.kubectl("delete", "pod", *pods, TIMEOUT)
        deleted = time.monotonic()
        wait = ["wait", "pod", *pods, "--for=condition=Ready", "--timeout=30s"]
        eventually(lambda: self.kubectl(*wait), interval=0.2)
        self.log(f"{', '.join(pods)} ready again after {time.monotonic() - deleted:.1f} s")
        self.wait_ready()

    def replace_volume(self, pod):
        """Restarts a pod with an empty volume."""
        old_id = self.client(pod).get("/v1/status")["node_id"]
        self.kubectl("delete", f"pvc/data-{pod}", "--wait=false")
        self.log(f"deleted the volume of {pod}")
        self.restart(pod)
        assert self.client(pod).get("/v1/status")["node_id"] != old_id, f"{pod} kept its data"

    def _save_evidence(self):
        folder = Path(os.environ["EVIDENCE"]) / self.namespace
        folder.mkdir(parents=True)
        print(f"Events and logs are in {folder}.\n{self.kubectl('get', 'pods', '--output=wide')}")
        commands = {"events": ["events"], "pods": ["describe", "pods"]}
        for pod in self.get("pods")["items"]:
            name = pod["metadata"]["name"]
            commands[name] = ["logs", name, "--all-containers", "--ignore-errors"]
        for name, command in commands.items():
            # The pod may be gone by now.
            with contextlib.suppress(CommandError):
                text = self.kubectl(*command)
                (folder / f"{name}.log").write_text(text)
                print(f"{name}:", *text.splitlines()[-10:], sep="\n  ")
