"""Generates the blocking API from the asyncio one. As a script, it also generates their tests."""

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import unasync
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).resolve().parent

# The only module that is written for each API.
ADAPTER = "_adapter.py"

RENAMED = {
    "AbstractAsyncContextManager": "AbstractContextManager",
    "AsyncContextDecorator": "ContextDecorator",
    "AsyncExitStack": "ExitStack",
    "aclosing": "closing",
    "anext": "next",
    "enter_async_context": "enter_context",
}


def generate(source: Path, target: Path) -> None:
    """Replaces the modules in `target` by those in `source`, without `async` and `await`."""
    names = {path.name for path in source.glob("*.py")} - {ADAPTER}
    for path in target.glob("*.py"):
        if path.name not in {*names, ADAPTER}:
            path.unlink()

    # Each file is replaced atomically, because the tests and the linter may run at once.
    with TemporaryDirectory(dir=ROOT, prefix=".draft-") as drafts:
        rule = unasync.Rule(str(source), drafts, RENAMED)
        unasync.unasync_files([str(source / name) for name in names], [rule])
        for name in names:
            Path(drafts, name).replace(target / name)


def generate_package() -> None:
    generate(ROOT / "src/rdb_client/aio", ROOT / "src/rdb_client/_blocking")


class BuildHook(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        generate_package()


if __name__ == "__main__":
    generate_package()
    generate(ROOT / "tests/aio", ROOT / "tests/blocking")
