"""The layered values of a mirror, compared with a dictionary."""

import random

from rdb_client import Event, Row
from rdb_client._values import Values


def test_every_earlier_instant_keeps_its_values():
    rng = random.Random(1)
    keys = [f"k{n}" for n in range(300)]
    model = dict.fromkeys(keys[:150], b"first")
    instants = [(Values(dict(model)), dict(model))]

    for version in range(200):
        events = []
        for key in rng.choices(keys, k=rng.randrange(8)):
            if rng.random() < 0.4:
                model.pop(key, None)
                events.append(Event("delete", key, None))
            else:
                model[key] = b"%d" % version
                events.append(Event("put", key, Row(key, model[key], version)))
        instants.append((instants[-1][0].after(events), dict(model)))

    for values, expected in instants:
        assert [values.get(key) for key in keys] == [expected.get(key) for key in keys]
        assert values.size == len(expected)
        assert values.as_dict() == expected
