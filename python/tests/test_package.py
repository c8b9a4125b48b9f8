"""What the installed package offers besides its API, and the programs in the manual."""

import importlib.metadata
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from cluster import BIN, PATIENCE_SECONDS, ROOT, Cluster


def python(*arguments):
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True)


def test_the_package_has_the_version_of_the_server():
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
    assert importlib.metadata.version("rdb-client") == workspace["package"]["version"]


def test_only_the_asyncio_api_needs_aiohttp():
    without = "import sys; sys.modules['aiohttp'] = None; import rdb_client"
    assert python("-c", f"{without}; rdb_client.connect()").returncode == 0
    assert "install rdb-client[aio]" in python("-c", f"{without}.aio").stderr


def test_the_plugin_imports_nothing_until_it_is_used():
    program = (
        "import sys, pytest; before = set(sys.modules); import rdb_client.pytest_plugin; "
        "print(*sorted(set(sys.modules) - before))"
    )
    assert python("-c", program).stdout.split() == ["rdb_client", "rdb_client.pytest_plugin"]


def test_the_package_lists_and_exports_its_names_before_their_first_use():
    assert "'connect'" in python("-c", "import rdb_client; print(dir(rdb_client))").stdout
    assert python("-c", "from rdb_client import *; connect, Row").returncode == 0
    assert "has no attribute 'none'" in python("-c", "import rdb_client; rdb_client.none").stderr


def test_the_fixture_gives_each_test_an_empty_collection(monkeypatch):
    test = "def test_{}(rdb_collection): assert rdb_collection.increment('n') == 1\n"
    Path("test_app.py").write_text(test.format("one") + test.format("two"))
    monkeypatch.setenv("RDBCTL_CERT", "of another cluster")

    assert "2 passed" in python("-m", "pytest", f"--rdb-binary={BIN}/rdb").stdout
    assert "cannot find the program ./none" in python("-m", "pytest", "--rdb-binary=./none").stdout


def test_the_plugin_has_the_documented_names_and_scopes(pytestconfig):
    plugin = pytestconfig.pluginmanager.get_plugin("rdb_client")
    assert plugin.__name__ == "rdb_client.pytest_plugin"

    test = "def test(pytestconfig): assert pytestconfig.getoption('--rdb-binary') == 'rdb'"
    Path("test_option.py").write_text(test)
    assert "1 passed" in python("-m", "pytest", "test_option.py").stdout

    # The plan marks each fixture with its scope: S for the session, F for a function.
    Path("test_fixtures.py").write_text("def test(rdb_db, rdb_collection): pass")
    plan = python("-m", "pytest", "--setup-plan", "test_fixtures.py").stdout
    assert re.findall(r"SETUP +(\w) (rdb_\w+)", plan) == [("S", "rdb_db"), ("F", "rdb_collection")]


@pytest.mark.parametrize(
    "page", ["README.md", "docs/guides/applications.md", "docs/reference/python-client.md"]
)
def test_the_programs_in_the_manual_print_what_it_says(page, monkeypatch):
    program = "\n".join(re.findall(r"(?s)```python\n(.*?)```", (ROOT / page).read_text()))
    expected = re.findall(r"# prints `(.*)`", program)
    monkeypatch.setenv("RDBCTL_TIMEOUT", f"{PATIENCE_SECONDS}s")

    with Cluster(1) as cluster:
        Path("rdb-dev").symlink_to(cluster.data)
        done = python("-c", program)

    assert done.returncode == 0, done.stderr
    assert expected and done.stdout.splitlines() == expected
