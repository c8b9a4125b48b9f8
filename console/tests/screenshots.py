#!/usr/bin/python3 -B
"""Takes screenshots of the console on a cluster with sample data.

console/tests/screenshots.py           writes docs/console.png, and needs pngquant
console/tests/screenshots.py FOLDER    writes every view there: light, dark and narrow
"""

import json
import subprocess
import sys
from pathlib import Path

from browser import NARROW, WIDE, Browser
from cluster import BIN, ROOT, Cluster

# The points that fill a chart's shortest time axis.
CHART_POINTS = 15

SETTINGS = {"replicas": 3, "timeout_ms": 2500, "regions": ["eu-west", "us-east"], "canary": False}


def fill(cluster):
    """Writes sample data, and returns a lease."""
    cluster.load("users", [(f"user/{it:04}", json.dumps({"id": it})) for it in range(2000)])
    cluster.create("config", "ordered")
    for key in ["api/limits", "api/routes", "billing/plans", "checkout", "search", "web"]:
        cluster.put("config", f"services/{key}", json.dumps(SETTINGS))
    cluster.put("config", "services/maintenance", "until 06:00", ttl_ms=7_200_000)
    cluster.contend("config", "locks/migration", "deploy-1")
    return [cluster.contend("config", "locks/nightly-report", f"web-{n}") for n in range(3)][-1]


def show_overview_under_load(cluster, page):
    endpoint = ["--endpoints", cluster.url(), "--cacert", cluster.certs / "ca.crt"]
    bench = [BIN / "rdbctl", *endpoint, "bench", "--seconds=90", "--clients=4", "--think=2ms..40ms"]
    with subprocess.Popen(bench, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            page.visit(cluster.url(), "overview")
            line = "return document.querySelector('#chart-p99 .line')?.getAttribute('d') ?? ''"
            page.wait("full charts", lambda: page.run(line).count("L") >= CHART_POINTS)
            page.see("#health", "Healthy")
        finally:
            load.kill()


def shoot(page, folder, name):
    for variant, size in [("light", WIDE), ("dark", WIDE), ("narrow", NARROW)]:
        page.prefer("dark" if variant == "dark" else "light")
        page.resize(size)
        page.driver.save_screenshot(str(folder / f"{name}-{variant}.png"))
    page.resize(WIDE)


def shoot_views(cluster, page, folder):
    lease = fill(cluster)
    row = {"prefix": "services/", "key": "services/checkout"}
    for name, view, collection, parameters, ready in [
        ("activity", "activity", "", {}, "#clients td"),
        ("shards", "shards", "", {}, "#owners td"),
        ("collections", "data", "", {}, "#collections td"),
        ("locks", "locks", "config", {"lease": lease}, "#lease td"),
        ("operations", "operations", "", {}, "#nodes td"),
        ("access", "access", "", {}, "main .empty"),
        ("history", "data", "config", row | {"history": 1}, "#history td"),
        ("data", "data", "config", row, "#row pre"),
    ]:
        page.visit(cluster.url(), view, collection, **parameters)
        page.see(ready)
        page.gone(".loading")
        shoot(page, folder, name)
    page.click("Edit")
    shoot(page, folder, "editor")


def main(folder=None):
    with Cluster(5, "--groups=4") as cluster, Browser() as page:
        show_overview_under_load(cluster, page)
        if folder:
            Path(folder).mkdir(parents=True, exist_ok=True)
            shoot(page, Path(folder), "overview")
            shoot_views(cluster, page, Path(folder))
        else:
            picture = page.driver.get_screenshot_as_png()
            small = subprocess.check_output(["pngquant", "--nofs", "--strip", "-"], input=picture)
            (ROOT / "docs/console.png").write_bytes(small)


if __name__ == "__main__":
    main(*sys.argv[1:])
