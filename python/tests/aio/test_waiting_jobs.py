"""Delayed jobs, time limits, and workers that wait for jobs."""

import time

import pytest

from cluster import PATIENCE_SECONDS

from ..relay import lose_response
from ._adapter import rdb, sleep, together
from .support import LONG, contents, fails, leases, until

HOUR = 3600


@pytest.fixture
def advance(monkeypatch):
    """Returns a function that advances the client's wall clock."""
    steps = []
    real = time.time
    monkeypatch.setattr(time, "time", lambda: real() + sum(steps))
    return steps.append


async def complete_one(queue, wait=None):
    async with queue.take(ttl=LONG, wait=wait) as job:
        await job.complete()
    return job.value


async def assert_idle(queue):
    with fails(rdb.WaitTimeout, "wait_timeout"):
        await complete_one(queue, wait=0)


async def test_delayed_jobs_arrive_in_the_order_of_their_times(shop, advance):
    mail = shop.queue("mail")
    await mail.put("late", delay=3 * HOUR)
    assert await mail.put(b"\xff", "second", delay=HOUR) is None
    assert await mail.put("now", delay=0)
    assert await complete_one(mail) == b"now"
    await assert_idle(mail)

    advance(2 * HOUR)
    assert [await complete_one(mail, wait=0) for _ in range(2)] == [b"\xff", b"second"]
    await assert_idle(mail)

    advance(2 * HOUR)
    assert await complete_one(mail, wait=0) == b"late"
    assert await contents(shop) == {"mail": b"4"}


async def test_a_retried_job_keeps_its_id_and_attempts(shop, cluster, advance):
    mail = shop.queue("mail")
    first = await mail.put("a")
    async with mail.take(ttl=LONG) as job:
        await job.retry(after=HOUR)
        with fails(rdb.LeaseLost, "lease_lost", "will be retried"):
            await job.complete()
    assert leases(cluster, shop.name) == []
    await assert_idle(mail)

    advance(HOUR + 1)
    async with mail.take(ttl=LONG, wait=0) as job:
        assert (job.id, job.value, job.attempts) == (first, b"a", 2)
        await job.complete()
    assert await contents(shop) == {"mail": b"1"}


async def postpone_one(queue):
    async with queue.take(ttl=LONG, wait=0) as job:
        await job.retry(after=HOUR)


async def test_a_retried_job_returns_although_its_key_is_the_longest(shop, advance):
    queue = shop.queue("q" * (1536 - len(f".delayed/at-{0:018}/{0:020}")))
    await queue.put("a")
    await postpone_one(queue)
    advance(HOUR + 1)

    assert await complete_one(queue, wait=0) == b"a"


@pytest.mark.parametrize("is_postponed", [False, True])
async def test_a_retried_job_does_not_replace_another_with_its_id(shop, advance, is_postponed):
    mail = shop.queue("mail")
    await mail.put("old")
    await postpone_one(mail)
    # A restore with --overwrite also sets the counter back.
    await shop.put("mail", "0")
    await mail.put("new")
    if is_postponed:
        await postpone_one(mail)
    advance(HOUR + 1)

    assert {await complete_one(mail, wait=0) for _ in range(2)} == {b"old", b"new"}
    assert await shop.count() == 1


@pytest.mark.parametrize("is_postponed", [False, True])
async def test_workers_drain_a_queue_whose_counter_was_set_back(shop, advance, is_postponed):
    mail = shop.queue("mail")
    await mail.put("old")
    if is_postponed:
        await postpone_one(mail)
    await mail.put("new", delay=HOUR)
    await shop.put("mail", "0")
    advance(HOUR + 1)

    assert [await complete_one(mail, wait=0) for _ in range(2)] == [b"old", b"new"]


async def test_a_worker_that_lost_its_claim_retries_nothing(shop):
    await shop.queue("mail").put("a")
    async with shop.queue("mail").take(ttl=LONG) as job:
        await shop.delete(job.key)
        with fails(rdb.LeaseLost, "lease_lost"):
            await job.retry(after=HOUR)
    assert await complete_one(shop.queue("mail"), wait=0) == b"a"


@pytest.mark.parametrize("is_put_first", [False, True])
async def test_an_idle_worker_wakes_when_a_job_is_due(relayed, relay, advance, is_put_first):
    mail = relayed.queue("mail")
    await mail.put("later", delay=9 * HOUR)
    if is_put_first:
        await mail.put("a", delay=HOUR)

    async def let_time_pass():
        await until(lambda: relay.seen("/watch/"))
        if not is_put_first:
            await mail.put("a", delay=HOUR)
        advance(HOUR + 1)

    assert await together(lambda: complete_one(mail), let_time_pass) == [b"a", None]


async def test_competing_workers_move_each_due_job_once(shop, cluster, ca, advance):
    values = [b"%03d" % number for number in range(120)]
    await shop.queue("mail").put(*values, delay=HOUR)
    advance(HOUR + 1)

    async def work():
        async with rdb.connect(cluster.url(), ca=ca, timeout=PATIENCE_SECONDS) as db:
            return [await complete_one(db.collection(shop.name).queue("mail")) for _ in range(30)]

    done = await together(*[work] * 4)

    assert sorted(value for share in done for value in share) == values
    assert await contents(shop) == {"mail": b"120"}


async def test_large_due_jobs_move_in_several_steps(shop, advance):
    mail = shop.queue("mail")
    for _ in range(14):
        await mail.put(b"\xff" * 1_000_000, delay=HOUR)
    advance(HOUR + 1)

    for _ in range(14):
        assert len(await complete_one(mail, wait=0)) == 1_000_000


async def test_lost_responses_repeat_no_delayed_job(relayed, relay, advance):
    mail = relayed.queue("mail")
    relay.plan('{"put":{"key":"mail.delayed', lose_response, lose_response)
    relay.plan('"push"', lose_response)
    await mail.put("a", delay=HOUR)
    advance(HOUR + 1)

    assert await complete_one(mail) == b"a"
    assert await contents(relayed) == {"mail": b"1"}


async def test_a_delayed_put_with_a_key_can_be_repeated(shop, advance):
    for key in ["one", "one", "two"]:
        await shop.queue("mail").put("a", delay=HOUR, idempotency_key=key)
        advance(1)
    assert await shop.count("mail.delayed/") == 2


async def test_a_queue_may_be_named_like_the_delayed_jobs_of_another(shop, advance):
    await shop.queue("mail.delayed").put("other")
    await shop.queue("mail").put("a", delay=HOUR)
    advance(HOUR + 1)

    assert await complete_one(shop.queue("mail"), wait=0) == b"a"
    assert await complete_one(shop.queue("mail.delayed"), wait=0) == b"other"


@pytest.mark.parametrize("delay", [-1, float("inf"), float("nan"), 1e30, "1", None])
async def test_a_wrong_delay_is_rejected(closed_port, delay):
    async with rdb.connect(closed_port) as db:
        with pytest.raises((TypeError, ValueError), match="delay"):
            await db.collection("c").queue("mail").put("a", delay=delay)


async def test_a_job_is_delivered_again_after_its_time_limit(shop, suspend):
    mail = shop.queue("mail")
    await mail.put("a")
    async with mail.take(ttl=9 * LONG, time_limit=LONG) as hung:
        assert not hung.lost
        suspend(LONG)

        async with mail.take(ttl=LONG, wait=PATIENCE_SECONDS) as job:
            assert job.attempts == 2
            with fails(rdb.LeaseLost, "lease_lost", "time limit"):
                await hung.complete()


async def test_idle_workers_and_delayed_jobs_add_nothing_to_the_cost_of_a_job(relayed, relay):
    workers = 12
    mail = relayed.queue("mail")
    await mail.put(*["later"] * 500, delay=HOUR)
    done = []

    async def work():
        done.append(await complete_one(mail))

    async def produce():
        # Each worker has searched once, and the one that watches has searched again.
        await until(lambda: len(relay.seen('"range"')) > workers and relay.seen("/watch/"))
        relay.requests.clear()
        for number in range(workers):
            await mail.put("a")
            await until(lambda number=number: len(done) > number)
            await sleep(0.05)

    await together(*[work] * workers, produce)

    # The workers' first searches may still compete for the first job.
    assert len(relay.seen("ttl_ms")) <= 2 * workers
    assert len(relay.seen("/watch/")) <= 2 * workers
    assert len(relay.seen('"range"')) <= 4 * workers


async def test_a_worker_behind_another_keeps_its_own_wait(relayed, relay):
    mail = relayed.queue("mail")
    await relayed.put("a", "")

    async def give_up_and_put():
        await until(lambda: relay.seen("/watch/"))
        with fails(rdb.WaitTimeout, "wait_timeout"):
            await complete_one(mail, wait=0.1)
        await mail.put("a")

    assert await together(lambda: complete_one(mail), give_up_and_put) == [b"a", None]
