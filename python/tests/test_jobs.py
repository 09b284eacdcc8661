"""Queues and topics."""

import json
import signal
from datetime import datetime, timezone

import pydantic
import pytest

import mosaik_net as mosaik
from models import OSLO, Card, NewReading, Reading
from support import TIMEOUT, World, eventually


async def test_each_ending_of_a_job_has_its_effect(world: World) -> None:
    net = world.client()
    queue, topic = await net.queue("q", Reading), net.topic("t", Reading)
    assert [await queue.push(OSLO, key="k") for _ in range(2)] == [True, False]
    assert [await topic.publish(OSLO, id="k") for _ in range(2)] == [0, 0]
    for worker in (queue.worker(backoff=(0, 0)), topic.worker("g", backoff=(0, 0))):
        attempts = []
        for ending in (KeyboardInterrupt, KeyError):
            job = await worker.recv(TIMEOUT)
            attempts.append(job.attempt)
            with pytest.raises(ending):
                async with job:
                    raise ending
        attempts.append((await worker.recv(TIMEOUT)).attempt)
        await (await worker.recv(TIMEOUT)).retry(after=0.1)
        async with await worker.recv(TIMEOUT) as job:
            assert (job.value, job.is_held) == (OSLO, True)
            await job.reject("no")
        assert [*attempts, job.attempt, job.is_held] == [1, 1, 2, 4, False]
    dead = await topic.dead_letters().reader().recv(TIMEOUT)
    assert (dead.value, dead.dead_letter) == (OSLO, mosaik.DeadLetter("g", 0, 4, "no"))
    assert await queue.requeue("k")
    await queue.push(OSLO, key="urgent", priority=-1)
    keys = []
    async for job in queue.worker(until_idle=True):
        async with job:
            keys.append(job.key)
    assert (keys, await queue.size()) == (["urgent", "k"], 0)


async def test_a_topic_is_replayed_and_shares_types_with_rust(world: World) -> None:
    world.rust()
    net = world.client()
    log, items = net.topic("log", Reading), [Reading("oslo", it) for it in range(200)]
    assert await log.publish_many(items) == list(range(200))
    assert [it.value async for it in log.reader(50, where="celsius < 60", until_end=True)] == items[
        50:60
    ]
    first = await log.reader(datetime(2020, 1, 1, tzinfo=timezone.utc)).recv(TIMEOUT)
    assert (first.offset, first.time.year > 2020) == (0, True)
    await net.caller("forward").call()
    assert (await net.topic("log.back", NewReading).reader().recv()).value == NewReading("oslo", 0)
    with pytest.raises(mosaik.WrongTypeError, match="number"):
        await net.topic("log", Card).publish(Card(1))
    with pytest.raises(mosaik.WrongTypeError, match="number"):
        await net.topic("log", Card).worker("wrong").recv(TIMEOUT)
    assert await log.reset_group("rust", "now") == 200
    assert await log.accept_loss() == 0
    await log.delete_group("rust")
    assert (await log.status())["groups"] == []


class Positive(pydantic.BaseModel):
    number: pydantic.PositiveInt


class Unchecked(pydantic.BaseModel):
    number: int


async def test_a_value_that_fails_validation_holds_no_other_up(world: World) -> None:
    net = world.client()
    queue, topic = await net.queue("q", Positive), net.topic("t", Positive)
    with pytest.raises(mosaik.InvalidValueError, match=r"^number: "):
        await queue.push(Positive.model_construct(number=0))
    for number in (0, 1):
        await (await net.queue("q", Unchecked)).push(Unchecked(number=number))
        await net.topic("t", Unchecked).publish(Unchecked(number=number))
    for worker in (queue.worker(), topic.worker("g")):
        async with await worker.recv(TIMEOUT) as job:
            assert job.value.number == 1
    assert await queue.size() == 1
    assert (await net.topic("t.dead").reader().recv(TIMEOUT)).value == {"number": 0}
    table = await net.map("m", int, Positive)
    await (await net.map("m", int, Unchecked)).extend({it: Unchecked(number=it) for it in (0, 1)})
    watch = table.watch()
    with pytest.raises(mosaik.UnreadableError, match="greater than 0"):
        await watch.recv(TIMEOUT)
    assert (await watch.recv(TIMEOUT)).entries == [(1, Positive(number=1))]


HOLDER = """
    import ctypes
    net = mosaik.blocking.Network(NAME, role="client")
    held = [net.lock("l", lease=5).acquire()]
    held += [net.queue("q").worker(lease=5).recv(), net.topic("t").worker("g", lease=5).recv()]
    print("holding")
    {}
    for lease in held:
        try:
            with lease:
                print(lease.is_held)
        except mosaik.LeaseLostError:
            print("lost")
"""


def test_a_worker_that_holds_the_gil_for_30_s_keeps_its_claims(world: World) -> None:
    net = world.client()
    queue, topic = net.queue("q"), net.topic("t")
    queue.push(1)
    topic.publish(1)
    # `PyDLL` calls C without releasing the GIL.
    worker = world.script(HOLDER.format("assert ctypes.PyDLL(None).sleep(30) == 0"))
    assert worker.line() == "holding"
    assert list(topic.worker("g", until_empty=True)) == []
    assert worker.finish() == ["True"] * 3
    assert queue.size() == 0


def test_a_suspended_worker_learns_that_its_claims_are_lost(world: World) -> None:
    net = world.client()
    queue, topic = net.queue("q"), net.topic("t")
    queue.push(1)
    topic.publish(1)
    worker = world.script(HOLDER.format("input()"))
    assert worker.line() == "holding"
    worker.send_signal(signal.SIGSTOP)
    with queue.worker().recv(TIMEOUT), topic.worker("g").recv(TIMEOUT), net.lock("l"):
        worker.send_signal(signal.SIGCONT)
        worker.proceed()
        assert worker.finish() == ["False", "lost"] * 3


@pytest.mark.parametrize("worker", ['queue("q").worker(', 'topic("t").worker("g", prefetch=3, '])
def test_killed_workers_lose_no_job(world: World, worker: str) -> None:
    net = world.client()
    queue, results = net.queue("q"), net.map("results", int, int)
    for number in net.topic("t").publish_many(range(30)):
        queue.push(number)
    script = f"""
        net = mosaik.blocking.Network(NAME, role="client")
        results, steps = net.map("results", int, int), iter(range(1000))
        def step():
            if next(steps) == {{}}:
                os.kill(os.getpid(), 9)
        for job in net.{worker}lease=5):
            with job:
                step()
                results.add(job.value)
                step()
            step()
    """
    for fatal_step in (0, 4, 8, 9):
        world.script(script.format(fatal_step)).finish(-signal.SIGKILL)
    world.script(script.format(None))
    eventually(lambda: sum(runs for _, runs in results.items()) == 31)
    assert sorted(key for key, _ in results.items()) == list(range(30))


def test_the_tool_tells_binary_keys_apart(world: World) -> None:
    topic = world.client().topic("t", str)
    for key in (b"\xfe", b"\xff", b"text"):
        topic.publish("x", key=key)
    lines = world.tool("topic sub {n} t --details --until-end").finish()
    assert [json.loads(it).get("key_hex") for it in lines] == ["fe", "ff", None]
    work = "topic work {n} t --group g --until-empty -- printenv MOSAIK_JOB_KEY_HEX"
    assert sorted(world.tool(work).finish()) == ["", "fe", "ff"]


def test_a_restored_queue_does_not_look_drained(world: World) -> None:
    server = world.server()
    before = world.node(role="client")
    for number in range(3):
        before.queue("full", int).push(number)
    before.queue("empty", int).push(0, key="k")
    assert before.queue("empty", int).remove("k")
    before.close()
    world.tool("group backup data saved").finish()
    server.kill()
    server.wait()
    world.tool("group restore saved restored --recover").finish()
    world.tool("server {n} --role keeper:1 --data-dir restored")
    after, values = world.node(role="client"), []
    # Without jobs to wait for, the worker must not wait for a lease.
    assert list(after.queue("empty", int).worker(until_idle=True, lease=10 * TIMEOUT)) == []
    for job in after.queue("full", int).worker(until_idle=True, lease=5):
        with job:
            values.append(job.value)
    assert values == [0, 1, 2]
