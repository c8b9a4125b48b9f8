"""Runs the commands of the manual as they are written."""

import json
import os
import re
import shutil
import tempfile
from pathlib import Path

from commands import ROOT, run


def blocks(page, heading):
    """Returns the shell blocks in a section of an operations page."""
    text = (ROOT / "docs/operations" / page).read_text()
    section = text.split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(r"```bash\n(.*?)```", section, re.DOTALL)


class Operator:
    """A shell in a folder with the chart and `rdb.yaml`, whose context is a release's namespace."""

    def __init__(self, release, values=None):
        self.release = release
        self.folder = Path(tempfile.mkdtemp())
        (self.folder / "deploy").symlink_to(ROOT / "deploy")
        image = {"repository": "localhost/rdb", "tag": "first"}
        required = {"image": image, "auth": {"enabled": False}}
        (self.folder / "rdb.yaml").write_text(json.dumps(required | (values or {})))
        self.env = os.environ | {"KUBECONFIG": shutil.copy(os.environ["KUBECONFIG"], self.folder)}
        self.shell(f"kubectl config set-context --current --namespace {release.namespace}")

    def shell(self, script):
        return run("bash", "-euo", "pipefail", "-c", f"cd {self.folder}\n{script}", env=self.env)

    def follow(self, page, heading):
        """Runs a section's blocks, and yields the output of each."""
        for block in blocks(page, heading):
            output = self.shell(block)
            self.release.log(f"ran a block of `{heading}`")
            yield output
