"""Seeing, repairing, scheduling and managing work, and the fixtures for applications."""

import time
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

import mosaik_net as mosaik
from mosaik_net.testing import Server
from support import TIMEOUT, World


async def test_a_failing_job_is_seen_and_repaired(world: World) -> None:
    net = world.client()
    queue, topic = await net.queue("q", int), net.topic("t", int)
    for job in range(3):
        await queue.push(job, key=str(job))
        await topic.publish(job)
    table: list[tuple[Any, tuple[str, ...], Any]] = [(queue, (), str), (topic, ("g",), int)]
    for handle, group, name in table:
        worker = handle.worker(*group, backoff=(600, 600), max_attempts=2)
        with pytest.raises(KeyError):
            async with await worker.recv(TIMEOUT):
                raise KeyError("secret")
        # An exception does not wait for its verdict's commit.
        deadline, listed = time.monotonic() + TIMEOUT, [it async for it in handle.pending(*group)]
        while listed[0].state == "running" and time.monotonic() < deadline:
            listed = [it async for it in handle.pending(*group)]
        failing, *others = listed
        assert (failing.state, failing.attempts, failing.error) == ("delayed", 1, "KeyError")
        assert failing.worker
        assert failing.next_try > datetime.now(timezone.utc)
        assert [it.state for it in others] == ["ready", "ready"]
        assert await handle.skip(*group, name(1))
        assert await handle.retry(*group, name(0))
        await (await worker.recv(TIMEOUT)).retry(error="bad name \udcff")
        await (await worker.recv(TIMEOUT)).reject("no")
        dead = [(it.state, it.error) async for it in handle.pending(*group)]
        assert sorted(dead) == [("dead", "bad name \\udcff"), ("dead", "no")]
        assert await handle.discard(*group, name(0))
        assert [await handle.retry_dead_letters(*group) for _ in range(2)] == [1, 0]
        job = await worker.recv(TIMEOUT)
        assert (job.value, job.attempt) == (2, 1)
        await job.reject("no")
        assert await handle.discard_dead_letters(*group) == 1
        assert [it async for it in handle.pending(*group)] == []


async def test_a_delayed_job_can_be_cancelled_and_does_not_run_early(world: World) -> None:
    net = world.client()
    queue, topic = await net.queue("q", int), net.topic("t", int)
    table: list[tuple[Any, Any, str, Any]] = [
        (queue, queue.push, "key", queue.worker()),
        (topic, topic.publish, "id", topic.worker("g")),
    ]
    for handle, push, name, worker in table:
        for wrong in ({"after": 367 * 86_400}, {"after": -1}, {"after": 1, "at": datetime.now()}):
            with pytest.raises(mosaik.InvalidValueError):
                await push(0, **wrong)
        await push(1, at=datetime.now(timezone.utc) + timedelta(hours=1), **{name: "later"})
        started = time.time()
        await push(2, after=0.5)
        async with await worker.recv(TIMEOUT) as job:
            assert job.value == 2
            assert time.time() >= started + 0.499
        assert [await handle.cancel("later") for _ in range(2)] == [True, False]


async def test_headers_filters_and_batches(world: World) -> None:
    topic = world.client().topic("t", int)
    batch = topic.batch().publish(1, key="a/1", headers={"Trace": "x"}).publish(2, key="b")
    assert await batch.commit(expect_end=0) == [0, 1]
    with pytest.raises(mosaik.ConflictError) as conflict:
        await batch.commit(expect_end=0)
    assert conflict.value.next == 2
    with pytest.raises(mosaik.InvalidValueError):
        await topic.batch().publish(3).publish(4, headers={"a": "x" * 5_000}).commit()
    assert [it.value async for it in topic.reader(until_end=True)] == [1, 2]
    assert [it.value async for it in topic.reader(key="b", until_end=True)] == [2]
    assert (await topic.worker("g", key_prefix="a/").recv(TIMEOUT)).headers == {"trace": "x"}
    with pytest.raises(mosaik.InvalidValueError, match='the key prefix "a/"'):
        await topic.worker("g", key="b").recv(TIMEOUT)


async def test_python_manages_what_the_tool_manages(world: World) -> None:
    net = world.client()
    topic, queue = net.topic("t", int), await net.queue("q", int)
    await topic.publish_many(range(100))
    assert await topic.configure(max_bytes=1024, dry_run=True) == 0
    assert await topic.configure(max_bytes=1024, drop_oldest=True, dry_run=True) == 100
    with pytest.raises(mosaik.NotFoundError):
        await net.topic("mistyped", int).configure(max_bytes=1024, dry_run=True)
    assert [(it["name"], it["first"]) for it in await net.topics()] == [("t", 0)]
    assert await topic.configure(max_bytes=1024, drop_oldest=True) == 100
    await topic.delete()
    assert await net.topics() == []
    assert await topic.publish(1) == 100

    await queue.push_many([1, 2])
    await queue.push(3, key="k")
    assert (await queue.size(), await queue.get("k"), await queue.get("other")) == (3, 3, None)
    await queue.clear()
    assert await queue.size() == 0

    stock = await net.map("stock", str, int)
    await stock.insert("a", 5)
    move = stock.transaction().expect("a", 5).expect("b", None).remove("a").insert("b", 5)
    assert [await move.commit() for _ in range(2)] == [True, False]
    assert [it async for it in stock.items()] == [("b", 5)]
    await stock.clear()
    assert await stock.size() == 0

    # A `HashSet` of Rust is stored in any order, like this list.
    await (await net.map("tags", str, list[int])).insert("a", [2, 1])
    tags = await net.map("tags", str, set[int])
    for expected in ({1, 3}, {1, 2}):
        change = tags.transaction().expect("a", expected).remove("a")
        assert await change.commit() == (expected == {1, 2})


async def test_a_test_gets_a_network_of_its_own(
    mosaik_server: Server, mosaik_network: mosaik.blocking.Network, api: str
) -> None:
    assert mosaik_network.topic("t", int).publish(1) == 0
    with Server() as other:
        for server, offset in ((mosaik_server, 1), (other, 0)):
            net: Any = server.network() if api == "asyncio" else server.blocking_network()
            assert await net.topic("t", int).publish(2) == offset


async def test_receipts_tell_repeats_from_new_items(world: World) -> None:
    topic = world.client().topic("t", int)
    for is_repeat in (False, True):
        assert await topic.publish_with_receipt(1, id="a") == mosaik.Receipt(0, is_repeat)
    with pytest.raises(mosaik.IdReusedError) as reused:
        await topic.publish(2, id="a")
    assert (reused.value.offset, reused.value.has_run) == (0, False)
    batch = topic.batch().publish(1, id="a").publish(3, id="b")
    assert await batch.commit_with_receipts() == [mosaik.Receipt(0, True), mosaik.Receipt(1, False)]
    assert await batch.commit() == [0, 1]
