"""Restores of every kind of etcd snapshot that `restore.from` takes."""

import base64
import json
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from commands import eventually, run
from release import Release
from s3 import S3Server

KEYS = {"greeting": "hello", "registry/pod": "running"}

# The keys must appear on this port.
PORT = 2379

# The Kubernetes has its own loopback, on which its store uses other ports.
ETCD_URL = "http://127.0.0.1:12379"

# With the default requests, the pods of all cases would not fit on a small machine.
SMALL = {"replicaCount": 1, "resources.requests": {"cpu": "10m", "memory": "64Mi"}}

ONLY_STORE = {"etcd.stores": [{"name": "kube", "port": PORT, "dedicated": True}]}
CHOSEN_STORE = {
    "etcd.stores": [{"name": "events", "port": 2381}, {"name": "kube", "port": PORT}],
    "restore.into": "kube",
}

# Where the file is, its name, and further values. Each pod costs time, so a case covers several.
CASES = [
    ("volume", "etcd.db", ONLY_STORE),
    ("volume", "etcd.db.gz", CHOSEN_STORE),
    ("volume", "etcd.db.age", {}),
    ("volume", "db.gz", {"restore.skipHashCheck": True}),
    ("s3", "etcd.db", {"replicaCount": 3}),
    ("s3", "etcd.db.gz.age", {}),
]


def save_snapshots(folder):
    """Has a real etcd write KEYS to the files that CASES name. `key.txt` decrypts them."""
    urls = [f"--listen-client-urls={ETCD_URL}", f"--advertise-client-urls={ETCD_URL}"]
    command = ["etcd", *urls, "--listen-peer-urls=http://127.0.0.1:12380", "--data-dir=data"]
    etcdctl = ["etcdctl", f"--endpoints={ETCD_URL}"]
    with subprocess.Popen([*command, "--log-level=error"], cwd=folder) as etcd:
        try:
            eventually(lambda: run(*etcdctl, "endpoint", "health"))
            for key, value in KEYS.items():
                run(*etcdctl, "put", key, value)
            run(*etcdctl, "snapshot", "save", folder / "etcd.db")
        finally:
            etcd.terminate()

    # A member's file is padded, so only a compressed one fits into a Secret.
    (folder / "data/member/snap/db").rename(folder / "db")
    run("gzip", "--keep", folder / "etcd.db", folder / "db")
    run("age-keygen", "--output", folder / "key.txt")
    for file in [folder / "etcd.db", folder / "etcd.db.gz"]:
        run("age", "--encrypt", "--identity", folder / "key.txt", "--output", f"{file}.age", file)


def mount(release, file):
    """Puts a file on a read-only volume, and returns the values that restore it."""
    release.kubectl("create", "secret", "generic", "snapshot", f"--from-file={file}")
    return {
        "extraVolumes": [{"name": "snapshot", "secret": {"secretName": "snapshot"}}],
        "extraVolumeMounts": [{"name": "snapshot", "mountPath": "/in", "readOnly": True}],
        "restore.from": f"/in/{file.name}",
    }


def stored_keys(client):
    everything = json.dumps({"key": "AA==", "range_end": "AA=="})
    rows = json.loads(client.request("POST", "/v3/kv/range", everything)).get("kvs", [])
    return {decode(row["key"]): decode(row["value"]) for row in rows}


def decode(text):
    return base64.b64decode(text).decode()


def restore(s3, place, file, values):
    """Installs a release from a snapshot, and returns the keys that it serves."""
    with Release(f"{place}-{file.name.replace('.', '-')}") as release:
        if place == "s3":
            source = s3.grant_access(release) | {"restore.from": s3.upload(file)}
        else:
            source = mount(release, file)
        if file.suffix == ".age":
            release.put_secret("identity", {"key.txt": file.with_name("key.txt").read_text()})
            source["restore.identitySecret"] = "identity"

        release.install(SMALL | source | values)
        release.wait_healthy()
        return stored_keys(release.client("rdb-0", PORT))


class Snapshots(unittest.TestCase):
    def test_every_kind_of_etcd_snapshot_is_restored(self):
        folder = Path(tempfile.mkdtemp())
        save_snapshots(folder)

        # Most of an installation is waiting, so they all run at once.
        with S3Server() as s3, ThreadPoolExecutor(len(CASES)) as pool:
            restores = {
                (place, name): pool.submit(restore, s3, place, folder / name, values)
                for place, name, values in CASES
            }
            for case, restored in restores.items():
                with self.subTest(case):
                    self.assertEqual(restored.result(), KEYS)
