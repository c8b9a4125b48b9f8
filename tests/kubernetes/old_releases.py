"""The earlier releases. The script `test` provides their charts, and their images by version."""

import os
from pathlib import Path

LAST_RELEASE = "0.5.0"


def old_chart(version):
    return (Path(os.environ["OLD_CHARTS"]) / f"chart-{version}").resolve(strict=True)


def releases(release):
    """Returns the versions that the nodes of a Helm release run."""
    return {node["release"] for node in release.client().get("/v1/health")["nodes"]}
