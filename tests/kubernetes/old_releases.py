"""The last release. The script `test` provides its chart and its image, named by version."""

import os
from pathlib import Path

LAST_RELEASE = "0.6.0"


def old_chart(version):
    return (Path(os.environ["OLD_CHARTS"]) / f"chart-{version}").resolve(strict=True)


def releases(release):
    """Returns the versions that the nodes of a Helm release run."""
    return {node["release"] for node in release.client().get("/v1/health")["nodes"]}
