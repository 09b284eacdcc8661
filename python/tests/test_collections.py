"""Maps and locks, and finding the collection that a name stands for."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

import mosaik_net as mosaik
from models import OSLO, Card, Colour, NewReading, Place, Reading
from support import TIMEOUT, World


async def test_a_map_is_written_read_and_watched(world: World) -> None:
    table = await world.client().map("prices", str, mosaik.u64)
    await table.extend({"tea/green": 250, "apple": 45})
    async with table.watch("tea/") as changes:
        assert await changes.recv(TIMEOUT) == mosaik.Changes(True, [("tea/green", 250)], [])
        await table.insert("tea/black", 1, ttl=0.2)
        assert await changes.recv(TIMEOUT) == mosaik.Changes(False, [("tea/black", 1)], [])
        assert await changes.recv(TIMEOUT) == mosaik.Changes(False, [], ["tea/black"])
    assert [await table.insert_if_absent("pear", it) for it in (1, 2)] == [True, False]
    assert await table.add("apple", -5) == 40
    assert [await table.remove("pear") for _ in range(2)] == [True, False]
    assert (await table.get("pear", 0), await table.contains("apple")) == (0, True)
    assert {key: it async for key, it in table.items()} == {"tea/green": 250, "apple": 40}
    assert world.tool("map get {n} prices apple").finish() == ["40"]


async def test_a_write_with_an_id_takes_effect_once(world: World) -> None:
    async with world.node(data_dir="kept") as alone:
        kept = await alone.map("kept", str, int, keep=True)
        with pytest.raises(mosaik.InvalidValueError, match="needs servers"):
            await kept.insert("k", 1, id="a")
    net = world.client()
    table, untyped, jobs = await net.map("m", str, int), await net.map("u"), await net.queue("q")
    for write, result in 2 * [
        (lambda: table.insert("k", 1, id="a"), None),
        (lambda: table.add("k", id=b"b"), 2),
        (lambda: table.remove("k", id="c"), True),
        (lambda: jobs.push(1, id="a"), True),
        (lambda: jobs.push(2, key="k", after=3600, id="b"), True),
        (lambda: jobs.remove("k", id="c"), True),
    ]:
        assert await write() == result
    for write, text in [
        (lambda: table.insert("k", 2, id="b"), "a different write"),
        (lambda: table.remove("k", id="a"), "a different write"),
        (lambda: table.insert("k", 2, id=""), "empty"),
        (lambda: table.add("k", ttl=1, id="d"), "no ttl"),
        (lambda: untyped.add("k", id="d"), "a map of integers"),
    ]:
        with pytest.raises(mosaik.InvalidValueError, match=text):
            await write()
    assert (await table.size(), await jobs.size()) == (0, 1)


def test_concurrent_updates_are_all_applied(world: World) -> None:
    table = world.client().map("m", str, Card)
    with ThreadPoolExecutor(4) as pool:
        counts = pool.map(
            lambda _: table.update("k", lambda it: Card(it.number + 1 if it else 0)), range(40)
        )
        assert sorted(it.number for it in counts) == list(range(40))


async def test_the_collections_of_a_rust_program_are_found(world: World) -> None:
    world.rust()
    net = world.node()
    records, jobs = await net.map("records", str, Reading), await net.queue("jobs", Reading)
    changes = records.watch()
    await changes.recv(TIMEOUT)
    await jobs.push(OSLO)
    assert (await changes.recv(TIMEOUT)).entries == [("oslo", OSLO)]
    assert await (await net.map("records")).get("oslo") == vars(OSLO)

    places, place = await net.map("places", Place, mosaik.u64), Place("a", (1, 2), None, Colour.RED)
    await places.insert(place, 1)
    assert [it async for it in places.items()] == [(place, 1)]
    for keep in (False, True):
        with pytest.raises(mosaik.WrongTypeError, match=r"to u64, but .* to i64"):
            await net.map("places", Place, int, keep=keep)
    async with await net.lock("report") as one, (await net.locks("orders"))["17"] as other:
        assert (one.is_held, other.is_held) == (True, True)
    with pytest.raises(mosaik.UnavailableError, match="mosaik server"):
        await net.map("absent", timeout=0.2)


async def test_a_changed_type_is_converted_or_refused(world: World) -> None:
    net = world.client()
    old, new = [await net.map("m", str, list[it]) for it in (Reading, NewReading)]
    await old.insert("k", [OSLO])
    windy = await new.update("k", lambda it: [replace(it[0], wind=it[0].wind + 1)])
    assert await old.get("k") == [OSLO]
    with pytest.raises(mosaik.WrongTypeError, match="wind"):
        await old.update("k", lambda it: it)
    with pytest.raises(mosaik.WrongTypeError, match=r"wind.*lossy"):
        await old.insert("k", [OSLO])
    with pytest.raises(mosaik.WrongTypeError, match="wind"):
        await old.extend({"other": [], "k": [OSLO]})
    with pytest.raises(mosaik.WrongTypeError, match="wind"):
        await old.transaction().insert("k", [OSLO]).commit()
    with pytest.raises(mosaik.WrongTypeError, match="number"):
        await net.map("m", str, list[Card])
    await (await net.queue("q", Reading)).push(OSLO)
    with pytest.raises(mosaik.WrongTypeError, match="number"):
        await net.queue("q", Card)
    with pytest.raises(mosaik.WrongTypeError, match="to i64"):
        await net.map("m", str, int)
    assert await new.get("k") == windy == [NewReading("oslo", 4.5, 1.5)]
    await old.lossy().insert("k", [])
    assert await new.get("k") == []


async def test_a_handle_that_has_not_heard_of_a_newer_type_erases_nothing(world: World) -> None:
    net = world.client()
    old, new = [await net.map("m", str, it) for it in (Reading, NewReading)]
    await old.insert("other", OSLO)
    windy = NewReading("oslo", 4.5, 1.5)
    await new.insert("k", windy)
    with pytest.raises(mosaik.WrongTypeError, match="wind"):
        await old.insert("k", OSLO)
    assert await new.get("k") == windy


async def test_a_kept_map_survives_a_crash_and_is_not_replaced_by_an_empty_one(
    world: World,
) -> None:
    world.script("""
        net = mosaik.blocking.Network(NAME, data_dir="kept")
        net.map("m", str, Reading, keep=True).insert("k", OSLO)
        os._exit(0)
    """).finish()
    for wrong in (int, int, object):
        async with world.node(data_dir="kept") as net:
            with pytest.raises(mosaik.WrongTypeError, match="text to struct"):
                await net.map("m", str, wrong, keep=True)
    await world.node(data_dir="kept").map("m", str, Reading, keep=True)
    assert await (await world.node().map("m")).get("k") == vars(OSLO)


async def test_a_lock_has_one_holder_and_fences_earlier_ones(world: World) -> None:
    net, other = world.client(), world.node(role="client")
    lock, rival, table = await net.lock("l"), await other.lock("l"), await net.map("m")
    async with lock as first:
        with pytest.raises(TimeoutError):
            await rival.acquire(timeout=0.2)
        with pytest.raises(RuntimeError, match="reentrant"):
            await lock.__aenter__()
    await first.lost(TIMEOUT)
    # Dropping the guard must not release the lock.
    token = (await rival.acquire(TIMEOUT)).token
    assert int(token) > int(first.token)
    await table.fenced(token).insert("k", 2)
    with pytest.raises(mosaik.LeaseLostError):
        await table.fenced(first.token).insert("k", 1)
    assert await lock.try_acquire() is None
    await other.close()
    assert await lock.try_acquire()


async def test_a_handle_that_guessed_its_types_fails_when_a_later_program_states_them(
    world: World,
) -> None:
    early, late = world.client(), world.node(role="client")
    table, queue = await early.map("m"), await early.queue("q", Reading)
    watch, worker = table.watch(), queue.worker()
    await watch.recv(TIMEOUT)
    await (await late.map("m", str, int)).insert("a", 1)
    await (await late.queue("q", Reading, key=int)).push(OSLO)
    for source in (watch, worker):
        with pytest.raises(mosaik.WrongTypeError, match="open it again"):
            await source.recv(TIMEOUT)
    with pytest.raises(mosaik.WrongTypeError) as refused:
        await table.insert("b", 2)
    assert refused.value.has_run is False


def test_servers_never_replace_a_kept_map_by_an_empty_one(world: World) -> None:
    with world.node(data_dir="kept") as net:
        net.map("m", str, int, keep=True).insert("stock", 100)
    with world.node(role="client", data_dir="kept") as net:
        world.server()
        with pytest.raises(mosaik.UnavailableError):
            net.map("m", str, int, timeout=8)
        assert net.map("m", str, int, keep=True, timeout=TIMEOUT).get("stock") == 100


def test_no_private_copy_is_kept_beside_a_stopped_server(world: World) -> None:
    server = world.server()
    with world.node(role="client") as net:
        net.map("m", str, int, timeout=TIMEOUT).insert("stock", 100)
    server.terminate()
    server.wait(TIMEOUT)
    net = world.node()
    for keep, limit in ((False, 1), (True, 5)):
        with pytest.raises(mosaik.UnavailableError, match="mosaik keeper forget") as refused:
            net.map("m", str, int, keep=keep, timeout=limit)
        assert "keep=True" not in str(refused.value)
    world.tool("keeper forget {n}").finish()
    assert net.map("m", str, int, keep=True, timeout=TIMEOUT).get("stock") is None
