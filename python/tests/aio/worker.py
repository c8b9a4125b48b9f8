"""A process of `test_faults.py`, which completes jobs until it is killed."""

import contextlib
import json

from ._adapter import rdb, run


async def transfer(tx, job):
    source, target, amount = json.loads(job.value)
    for account, change in [(source, -amount), (target, amount)]:
        balance = int((await tx.get(account)).value)
        tx.put(account, str(balance + change))
    tx.increment(f"done/{job.id}")
    tx.increment("deliveries", job.attempts)


async def work(queue):
    while True:
        with contextlib.suppress(rdb.Conflict, rdb.LeaseLost, rdb.OutcomeUnknown, rdb.Unavailable):
            async with queue.take(ttl=5) as job:
                await job.complete(lambda tx: transfer(tx, job))


if __name__ == "__main__":
    queue = rdb.connect().collection("bank").queue("jobs")
    run(work(queue))
