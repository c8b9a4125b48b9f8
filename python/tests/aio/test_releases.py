"""Programs written against an earlier release keep working. The API may only grow."""

import inspect
from inspect import Parameter

import pytest

from . import release_0_5
from ._adapter import rdb
from .support import LONG

RELEASED = {
    name: item
    for name, item in vars(release_0_5).items()
    if getattr(item, "__module__", None) == release_0_5.__name__
}
CLASSES = [name for name, item in RELEASED.items() if inspect.isclass(item)]
ERRORS = [name for name in CLASSES if issubclass(RELEASED[name], Exception)]

SPECIAL_METHODS = {"__init__", "__aenter__", "__aexit__", "__aiter__", "__anext__"}
VARIADIC = {Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD}


def assert_accepts_the_same_calls(function, released):
    name = released.__qualname__
    assert inspect.iscoroutinefunction(function) == inspect.iscoroutinefunction(released), name
    parameters = dict(inspect.signature(function).parameters)
    positions = list(parameters)

    for position, old in enumerate(inspect.signature(released).parameters.values()):
        where = f"{name}({old})"
        assert old.name in parameters, f"{where} is gone"
        new = parameters.pop(old.name)
        assert old.default in (Parameter.empty, new.default), f"{where} has another default"
        if old.kind == Parameter.KEYWORD_ONLY:
            assert new.kind in (old.kind, Parameter.POSITIONAL_OR_KEYWORD), where
        else:
            assert (new.kind, positions.index(new.name)) == (old.kind, position), where

    for new in parameters.values():
        assert new.default is not Parameter.empty or new.kind in VARIADIC, f"{name} needs {new}"


def test_released_names_are_exported():
    assert set(RELEASED) <= set(rdb.__all__)


def test_connect_accepts_the_released_calls():
    assert_accepts_the_same_calls(rdb.connect, release_0_5.connect)


@pytest.mark.parametrize("name", CLASSES)
def test_released_methods_accept_the_same_calls(name):
    for method, released in inspect.getmembers(RELEASED[name], inspect.isfunction):
        if method in SPECIAL_METHODS or not method.startswith("_"):
            assert_accepts_the_same_calls(getattr(getattr(rdb, name), method), released)


@pytest.mark.parametrize("name", CLASSES)
def test_released_classes_keep_their_relations(name):
    # A new relation is a change too: it makes an `except` clause catch more.
    for other in CLASSES:
        was_subclass = issubclass(RELEASED[name], RELEASED[other])
        assert issubclass(getattr(rdb, name), getattr(rdb, other)) == was_subclass, other


@pytest.mark.parametrize("name", ERRORS)
def test_released_errors_report_the_same_outcome(name):
    error = getattr(rdb, name)("code", "message")
    assert isinstance(error, Exception)
    assert error.applied == RELEASED[name].applied


async def test_released_attributes_exist(db, shop):
    row = rdb.Row("key", b"value", 1)
    event = rdb.Event("put", "key", row)
    results = [row, event, rdb.Batch(False, [event], None), rdb.Leader(b"value", 1)]
    await shop.queue("mail").put("letter")

    async with shop.lock("a", ttl=LONG) as lock, shop.queue("mail").take(ttl=LONG) as job:
        for instance in [*results, rdb.Error("code", "message"), db, shop, lock.lease, lock, job]:
            for released in RELEASED[type(instance).__name__].__mro__:
                for attribute in inspect.get_annotations(released):
                    assert hasattr(instance, attribute), f"{released.__name__}.{attribute} is gone"
