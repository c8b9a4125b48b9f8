"""Generated transaction functions behave like a model that executes them line by line."""

import operator
import random

import pytest

from ._adapter import rdb
from .support import contents

FUNCTIONS = 300
KEYS = ["a", "b", "c"]
RELATIONS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def generate(generator):
    """Returns the lines of a function. Half of the functions never read, and so pin no snapshot."""
    kinds = ["put", "delete", "update", "push", *["increment", "ensure"] * 3]
    if generator.random() < 0.5:
        kinds += ["get", "get_many", "scan", "raise"]

    lines = []
    for kind in generator.choices(kinds, k=generator.randrange(1, 9)):
        key = generator.choice([*KEYS, "feed"] if kind in ("ensure", "get") else KEYS)
        lines.append((kind, key, generator.choice(list(RELATIONS)), generator.randrange(-3, 4)))
    return lines


def run_model(stored, lines):
    """Returns the outcome, the rows after it, and the lines without updates of missing rows."""
    rows = dict(stored)
    seen = []
    valid = []
    error = None
    for kind, key, op, number in lines:
        if kind == "update" and key not in rows:
            continue
        valid.append((kind, key, op, number))

        match kind:
            case "put" | "update":
                rows[key] = number
            case "delete":
                rows.pop(key, None)
            case "increment":
                rows[key] = rows.get(key, 0) + number
            case "push":
                rows["feed"] = rows.get("feed", 0) + 1
            case "ensure" if not RELATIONS[op](rows.get(key, 0), number):
                error = error or rdb.ConditionFailed
            case "raise":
                error = error or ZeroDivisionError
            case "get":
                seen.append(rows.get(key))
            case "get_many":
                seen.append([rows.get(name) for name in [key, *KEYS]])
            case "scan":
                seen.append({name: rows[name] for name in rows if name in KEYS})
    return (error, stored, valid) if error else (seen, rows, valid)


async def run_lines(tx, lines):
    def number_of(row):
        return row and int(row.value)

    seen = []
    for kind, key, op, number in lines:
        match kind:
            case "put" | "update":
                getattr(tx, kind)(key, str(number))
            case "delete":
                tx.delete(key)
            case "increment":
                tx.increment(key, number)
            case "push":
                tx.push("feed", "0")
            case "ensure":
                tx.ensure(key, op, number)
            case "raise":
                raise ZeroDivisionError
            case "get":
                seen.append(number_of(await tx.get(key)))
            case "get_many":
                seen.append([number_of(row) for row in await tx.get_many([key, *KEYS])])
            case "scan":
                seen.append({row.key: number_of(row) async for row in tx.scan(end="d")})
    return seen


@pytest.mark.parametrize("db", ["nodes"], indirect=True)
async def test_generated_functions_match_a_sequential_model(shop):
    generator = random.Random(1)
    model = {}
    failures = 0
    for _ in range(FUNCTIONS):
        expected, model, lines = run_model(model, generate(generator))
        try:
            outcome = await shop.transact(run_lines, lines)
        except (rdb.ConditionFailed, ZeroDivisionError) as error:
            outcome = type(error)

        assert outcome == expected, lines
        stored = await contents(shop, end="feed/")
        assert {key: int(value) for key, value in stored.items()} == model, lines
        failures += outcome is rdb.ConditionFailed

    assert FUNCTIONS / 5 < failures < FUNCTIONS * 4 / 5
