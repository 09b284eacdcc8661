"""Streams."""

import contextlib
import logging
import random
from uuid import UUID

import pytest

import mosaik_net as mosaik
from models import Card, NewReading, Reading
from support import TIMEOUT, World, eventually


async def test_a_lossless_stream_arrives_whole_and_filtered(world: World) -> None:
    world.script("""
        with mosaik.blocking.Network(NAME).producer("s", Reading, lossless=True, buffer=8) as out:
            for number in range(5000):
                out.send(Reading("oslo", number))
    """)
    items = world.node().consumer("s", NewReading, where="celsius >= 100", until_end=True)
    assert [it async for it in items] == [NewReading("oslo", it) for it in range(100, 5000)]
    with pytest.raises(mosaik.EndOfStream):
        await items.recv()


async def test_byte_strings_of_any_size_pass_between_all_hints_for_them(world: World) -> None:
    sizes = [int(2 ** random.Random(seed).uniform(0, 17)) - 1 for seed in range(100)]
    blobs = [random.Random(size).randbytes(size) for size in sizes]
    cases = [(bytes, bytes, blobs), (bytes, object, blobs), (object, bytes, blobs)]
    cases += [(UUID, UUID, [UUID(int=7)] * 100)]
    here, there = world.node(), world.node()
    for name, (sent, received, values) in enumerate(cases):
        items = here.consumer(str(name), received)
        async with there.producer(str(name), sent, lossless=True) as out:
            for value in values:
                await out.send(value)
        assert [await items.recv(TIMEOUT) for _ in values] == values


async def test_a_misspelled_field_in_a_filter_is_named(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    net = world.node()
    async with world.node().producer("s", Reading), net.consumer("s", where="celcius > 1"):
        eventually(lambda: 'the field "celcius"' in caplog.text)
    with pytest.raises(mosaik.InvalidValueError, match="celcius"):
        net.topic("t", Reading).reader(where="celcius > 1")


async def test_a_send_that_timed_out_is_not_delivered(world: World) -> None:
    out = world.node().producer("s", bytes)
    with pytest.raises(TimeoutError) as late:
        await out.send(b"first", timeout=0.05)
    assert late.value.has_run is False
    items = world.node().consumer("s", bytes)
    await out.send(memoryview(b"second"))
    assert (await items.recv(TIMEOUT), out.consumers) == (b"second", 1)
    items.close()
    assert [it async for it in items] == []


async def test_a_slow_consumer_learns_how_many_items_it_has_missed(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    strict, lenient = (world.node().consumer("s", bytes, allow_gaps=it) for it in (False, True))
    out = world.node().producer("s", bytes, lossless=False, min_consumers=0)
    eventually(lambda: out.consumers == 2)
    for _ in range(60):
        await out.send(bytes(1 << 20))
    received = missed = 0
    while received + missed < 60:
        try:
            received += bool(await strict.recv(TIMEOUT))
        except mosaik.GapError as gap:
            missed += gap.missed or 0
    assert 0 < missed == 60 - received
    # This consumer can never ask for the number.
    with pytest.raises(mosaik.UndeliveredError):
        await out.close()
    while "has missed" not in caplog.text:
        with contextlib.suppress(TimeoutError):
            await lenient.recv(0.1)


async def test_a_producer_waits_by_default_and_a_gap_is_raised_in_its_place(world: World) -> None:
    items, net = world.node().consumer("s", bytes), world.node()
    out, sent = net.producer("s", bytes), 0
    await out.send(bytes([sent]), timeout=TIMEOUT)
    # A lossy producer would disconnect the consumer within this timeout.
    with contextlib.suppress(TimeoutError):
        for sent in range(1, 100):
            await out.send(bytes([sent]) * (1 << 20), timeout=7)
    assert sent < 99
    assert out.consumers == 1
    with contextlib.suppress(mosaik.UndeliveredError):
        await net.close()
    received: list[int] = []
    with contextlib.suppress(mosaik.GapError):
        while True:
            received.append((await items.recv(TIMEOUT))[0])
    assert 0 < len(received) < sent
    assert received == list(range(len(received)))


@pytest.mark.parametrize("block", ["if out", "with out", "with net"])
def test_the_stream_of_a_failed_program_is_incomplete(world: World, block: str) -> None:
    items = world.node().consumer("s", int, until_end=True)
    world.script(f"""
        net = mosaik.blocking.Network(NAME)
        out = net.producer("s", int)
        {block}:
            out.send(1)
            raise KeyError
    """).finish(1)
    assert items.recv(TIMEOUT) == 1
    with pytest.raises(mosaik.GapError, match="incomplete"):
        items.recv(TIMEOUT)


async def test_a_wrong_type_is_raised_logged_and_reported(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    here, there = world.node(), world.node(node_name="sensor")
    async with there.producer("s", Reading):
        items = here.consumer("s", Card)
        with pytest.raises(mosaik.WrongTypeError, match="number"):
            await items.recv(TIMEOUT)
        eventually(
            lambda: any(
                it[:2] == ("mosaik_net.streams", logging.WARNING) and "number" in it[2]
                for it in caplog.record_tuples
            )
        )
        eventually(lambda: "type" in str(here.inspect()["problems"]))
    assert here.peers() == [there.id]
    assert (await here.inspect_peer(there.id))["node"] == {"id": there.id, "name": "sensor"}

    items, untyped = here.consumer("untyped", Card), there.producer("untyped")
    await untyped.send({"number": "one"})
    with pytest.raises(mosaik.UnreadableError):
        await items.recv(TIMEOUT)
