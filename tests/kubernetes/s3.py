"""Runs MinIO with a private CA on the Kubernetes node, where only the cluster can reach it."""

import os
import subprocess
import tempfile
from pathlib import Path

from commands import eventually, run
from pki import Ca

# As in kubernetes.sh.
NODE_IP = "10.244.0.1"

ADDRESS = f"{NODE_IP}:9000"
BUCKET = "backups"
DESTINATION = f"s3://{BUCKET}/prod"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "testkey", "AWS_SECRET_ACCESS_KEY": "s3-secret-of-the-test"}


class S3Server:
    """Serves an empty bucket during a `with` block."""

    def __enter__(self):
        self.ca = Ca()
        folder = Path(tempfile.mkdtemp())
        (folder / "data" / BUCKET).mkdir(parents=True)
        (folder / "certs").mkdir()
        self.ca_file = folder / "ca.crt"
        self.ca_file.write_text(self.ca.certificate)
        issued = self.ca.issue("/CN=minio", [f"IP:{NODE_IP}"])
        (folder / "certs/public.crt").write_text(issued["tls.crt"])
        (folder / "certs/private.key").write_text(issued["tls.key"])
        env = {
            "PATH": os.environ["PATH"],
            "HOME": folder,
            "MINIO_ROOT_USER": CREDENTIALS["AWS_ACCESS_KEY_ID"],
            "MINIO_ROOT_PASSWORD": CREDENTIALS["AWS_SECRET_ACCESS_KEY"],
            "MINIO_UPDATE": "off",
            "MINIO_BROWSER": "off",
        }
        command = ["minio", "server", "--quiet", "--certs-dir=certs", f"--address={ADDRESS}"]
        self.process = subprocess.Popen([*command, "data"], cwd=folder, env=env)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def upload(self, file):
        """Stores a file in the bucket, and returns its URL."""
        key = f"{BUCKET}/{file.name}"
        curl = ["curl", "--fail", "--no-progress-meter", "--cacert", self.ca_file]
        curl += ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(CREDENTIALS.values())]
        curl += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--upload-file", file]
        # The server may still be starting.
        eventually(lambda: run(*curl, f"https://{ADDRESS}/{key}"))
        return f"s3://{key}"

    def grant_access(self, release):
        """Creates the Secrets that a release needs for this server, and returns its values."""
        release.put_secret("s3-keys", CREDENTIALS)
        release.put_secret("s3-ca", {"ca.crt": self.ca.certificate})
        return {
            "s3.endpoint": f"https://{ADDRESS}",
            "s3.credentialsSecret": "s3-keys",
            "s3.caSecret": "s3-ca",
        }
