"""Includes the chart in a parent chart."""

import json
import shutil
import tempfile
from pathlib import Path

from commands import ROOT
from release import CHART


def parent_chart(names):
    """Includes the chart once for each alias, with this fullnameOverride."""
    folder = Path(tempfile.mkdtemp())
    shutil.copytree(ROOT / CHART, folder / "charts/rdb")
    dependencies = [{"name": "rdb", "version": "*", "alias": alias} for alias in names]
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
    (folder / "Chart.yaml").write_text(json.dumps(parent))

    common = {"image": {"repository": "localhost/rdb", "tag": "first"}, "replicaCount": 1}
    values = {alias: common | {"fullnameOverride": name} for alias, name in names.items()}
    (folder / "values.yaml").write_text(json.dumps(values))
    return folder


def service_pods(release, service):
    """Returns the names of the pods that a Service selects."""
    slices = release.get("endpointslices", f"--selector=kubernetes.io/service-name={service}")
    endpoints = [endpoint for item in slices["items"] for endpoint in item["endpoints"]]
    return sorted(endpoint["targetRef"]["name"] for endpoint in endpoints)
