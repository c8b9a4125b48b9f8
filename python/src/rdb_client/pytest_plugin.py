"""pytest fixtures that run an application's tests against a real node.

pytest loads this module in every project, so it imports the client only when a test uses it.
"""

import os
import shutil
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from . import Client, Collection

# Another process may take a free port before the node does.
START_ATTEMPTS = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    description = "the rdb program that the fixture rdb_db starts (default: the one in PATH)"
    parser.addoption("--rdb-binary", default="rdb", metavar="FILE", help=description)


@pytest.fixture(scope="session")
def rdb_db(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator["Client"]:
    """A client of a one-node cluster that all tests share."""
    from . import Client, _test_node

    name = os.path.expanduser(pytestconfig.getoption("--rdb-binary"))
    # A test may have changed the working directory.
    path = pytestconfig.invocation_params.dir / name if os.sep in name else name
    binary = shutil.which(str(path))
    if binary is None:
        advice = "add rdb to PATH, or pass --rdb-binary=FILE"
        pytest.fail(f"cannot find the program {name}; {advice}", pytrace=False)

    for _ in range(START_ATTEMPTS):
        folder = tmp_path_factory.mktemp("rdb")
        with _test_node.run(binary, folder) as settings:
            if settings:
                with Client(settings) as client:
                    yield client
                return
    pytest.fail(f"rdb dev did not start:\n{(folder / 'log').read_text()}", pytrace=False)


@pytest.fixture
def rdb_collection(rdb_db: "Client") -> Iterator["Collection"]:
    """An empty ordered collection, which is dropped after the test."""
    collection = rdb_db.create_collection(f"test-{os.urandom(8).hex()}")
    yield collection
    rdb_db.drop_collection(collection.name)
