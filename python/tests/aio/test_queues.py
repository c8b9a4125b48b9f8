"""Work queues."""

from contextlib import AsyncExitStack

import pytest

from ..relay import lose_response, omit_results
from ._adapter import rdb, together
from .support import LONG, contents, fails, leases, until


async def complete_one(queue):
    async with queue.take(ttl=LONG) as job:
        await job.complete(lambda tx: tx.increment("sent"))
    return job.value, job.attempts


async def test_a_job_returns_until_it_is_completed(shop, cluster):
    mail = shop.queue("mail")
    first = await mail.put(b"\xff")
    await shop.transact(lambda tx: tx.push("mail", "b"))

    async with mail.take(ttl=LONG) as job:
        assert job.id == first
        with pytest.raises(ZeroDivisionError):
            await job.complete(lambda tx: 1 / 0)

    assert [await complete_one(mail) for _ in range(2)] == [(b"\xff", 2), (b"b", 1)]
    assert await contents(shop) == {"mail": b"2", "sent": b"2"}
    assert leases(cluster, shop.name) == []


async def test_a_worker_that_lost_its_claim_completes_nothing(shop, cluster):
    mail = shop.queue("mail")
    await mail.put("a")
    async with mail.take(ttl=LONG) as paused:
        cluster.json("DELETE", f"/v1/leases/{shop.name}/{paused.lease.id}")
        async with mail.take(ttl=LONG) as job:
            with fails(rdb.LeaseLost, "lease_lost"):
                await paused.complete(lambda tx: tx.increment("sent"))
            assert await job.complete(lambda tx: tx.get("sent")) is None
            with fails(rdb.LeaseLost, "lease_lost", "is complete"):
                await job.complete()


async def test_an_imported_claim_does_not_strand_its_job(db, shop, cluster):
    await shop.queue("mail").put("a")
    copy = db.collection(f"{shop.name}-2")
    async with shop.queue("mail").take(ttl=LONG):
        rows = cluster.rdbctl("export", shop.name)
    cluster.rdbctl("import", "--into", copy.name, "--layout=ordered", "--keep-leased", stdin=rows)

    assert await complete_one(copy.queue("mail")) == (b"a", 2)


async def test_a_take_passes_over_claimed_jobs_and_other_rows(shop):
    mail = shop.queue("mail")
    await mail.put(*map(str, range(40)))
    await shop.put("mail/00000000000000000001/note", "")
    await shop.queue("mail/urgent").put("other")

    async with AsyncExitStack() as claims:
        for number in range(40):
            job = await claims.enter_async_context(mail.take(ttl=LONG, wait=0))
            assert int(job.value) == number
        with fails(rdb.WaitTimeout, "wait_timeout", "a job in 'mail'"):
            await mail.take(wait=0.1).__aenter__()


async def test_workers_that_start_before_their_collection_get_one_job_each(shop):
    mail = shop.queue("mail")
    values = [b"%02d" % number for number in range(20)]

    *done, _ = await together(*[lambda: complete_one(mail)] * 20, lambda: mail.put(*values))

    assert sorted(done) == [(value, 1) for value in values]


@pytest.mark.parametrize("is_abandoned", [False, True])
async def test_an_idle_worker_watches_jobs_and_claims(relayed, relay, is_abandoned):
    mail = relayed.queue("mail")
    await mail.put("old")

    async with mail.take(ttl=LONG) as job:

        async def free_a_job():
            await until(lambda: relay.seen("/watch/"))
            await (relayed.delete(job.key) if is_abandoned else mail.put("new"))

        done, _ = await together(lambda: complete_one(mail), free_a_job)
    assert done == ((b"old", 2) if is_abandoned else (b"new", 1))


async def test_lost_responses_neither_strand_nor_repeat_a_job(relayed, relay):
    mail = relayed.queue("mail")
    await mail.put("a")
    relay.plan('"put"', lose_response, omit_results)
    relay.plan('"delete"', lose_response)

    await complete_one(mail)

    assert await contents(relayed) == {"mail": b"1", "sent": b"1"}
