"""Keys that are equal, but have several spellings."""

from dataclasses import dataclass
from datetime import datetime, time
from decimal import Decimal, localcontext
from typing import Any

import pytest

import mosaik_net as mosaik
from mosaik_net._spellings import unified
from support import TIMEOUT, World


@dataclass(frozen=True)
class Level:
    side: str
    price: Decimal | None


SHORT, LONG = Decimal("1.5"), Decimal("1.50")
# Some of these collide in a hash table, so their order of insertion shows.
SETS = [frozenset({number}) for number in range(64)]
EQUAL: list[tuple[Any, Any, Any]] = [
    (Decimal, LONG, Decimal("15000E-4")),
    (float, -0.0, 0.0),
    (datetime, *map(datetime.fromisoformat, ["2027-01-01T00:30+01:00", "2026-12-31T18:30-05:00"])),
    (time, time.fromisoformat("00:30+01:00"), time.fromisoformat("05:00+05:30")),
    (Level, Level("bid", LONG), Level("bid", SHORT)),
    (tuple[str, Any], ("bid", [LONG, -0.0]), ("bid", [SHORT, 0.0])),
    (dict[str, Decimal], {"b": LONG, "a": SHORT}, {"a": LONG, "b": SHORT}),
    (frozenset[frozenset[int]], frozenset(SETS), frozenset(reversed(SETS))),
]


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("1.500", "1.5"),
        ("-1E+2", "-100"),
        ("100.00", "100"),
        ("-0.00", "0"),
        ("0.00000010", "1E-7"),
        ("10E+999999", "1E+1000000"),
        ("1234567890123456789012345678901.10", "1234567890123456789012345678901.1"),
        ("-Infinity", "-Infinity"),
    ],
)
def test_the_stored_spelling_of_a_decimal_never_changes(given: str, stored: str) -> None:
    with localcontext() as context:
        context.prec = 2
        assert str(unified(Decimal(given))) == stored


@pytest.mark.parametrize("keep", [False, True])
async def test_equal_keys_are_one_key_of_a_map(world: World, keep: bool) -> None:
    net, peer = world.node() if keep else world.client(), world.node()
    for number, (hint, one, other) in enumerate(EQUAL[: 1 if keep else None]):
        assert one == other
        table = await net.map(f"m{number}", hint, int, keep=keep, timeout=TIMEOUT)
        await table.extend([(one, 1), (other, 2)])
        await table.insert(one, 3)
        assert not await table.insert_if_absent(other, 0)
        assert await table.add(other, 1) == 4
        assert await table.update(other, lambda count: (count or 0) + 1) == 5
        assert await table.transaction().expect(one, 5).insert(other, 6).commit()
        assert (await table.get(one), await table.size()) == (6, 1), hint
        untyped = await peer.map(f"m{number}", timeout=TIMEOUT)
        assert [await untyped.get(one), await untyped.get(other)] == [6, 6], hint
        assert await table.remove(one)
        assert not await table.contains(other)


async def test_equal_keys_are_one_key_of_a_queue(world: World) -> None:
    net = world.client()
    for number, (hint, one, other) in enumerate(EQUAL):
        jobs = await net.queue(f"q{number}", int, key=hint, timeout=TIMEOUT)
        assert await jobs.push(1, key=one, after=3_600)
        assert not await jobs.push(2, key=other), hint
        assert await jobs.get(other) == 1
        assert await jobs.cancel(other)
        assert await jobs.push(3, key=other)
        assert await jobs.remove(one)
    jobs = await net.queue("dead", int, key=Decimal, timeout=TIMEOUT)
    await jobs.push(1, key=SHORT)
    for repair in (jobs.retry, jobs.requeue, jobs.discard):
        await (await jobs.worker().recv(TIMEOUT)).reject("no")
        assert await repair(LONG)


async def test_other_keys_must_be_text_or_bytes(world: World) -> None:
    net = world.client()
    key: Any = LONG
    locks = await net.locks("locks", timeout=TIMEOUT)
    for use in (
        lambda: locks[key].acquire(),
        lambda: net.topic("topic", int).publish(1, key=key),
        lambda: net.machine("machine").execute(1, key=key),
        lambda: net.machine("machine").query(key=key),
        lambda: net.caller("function").call(key=key),
    ):
        with pytest.raises((mosaik.InvalidValueError, TypeError)):
            await use()


async def test_a_stored_spelling_is_found_first_until_a_migration_unifies_it(world: World) -> None:
    net = world.client()
    # Text is stored as it is given, as release 0.8 stores a decimal.
    texts = await net.map("book", str, int, timeout=TIMEOUT)
    await texts.extend({"1.5": 1, "1.50": 2, "2.0": 3})
    book = await net.map("book", Decimal, int)
    assert [await book.get(key) for key in (SHORT, LONG, Decimal("1.500"))] == [1, 2, 1]
    await book.extend({Decimal("3.0"): 4, Decimal("2.0"): 5})
    assert await book.transaction().expect(LONG, 2).insert(LONG, 6).commit()
    assert {key: size async for key, size in texts.items()} == {
        "1.5": 1,
        "1.50": 6,
        "2.0": 5,
        "3": 4,
    }
    await (await net.queue("jobs", int, key=str)).push(7, key="1.50")
    jobs = await net.queue("jobs", int, key=Decimal)
    assert not await jobs.push(8, key=LONG)
    assert await jobs.get(LONG) == 7

    old = mosaik.Predecessor(key=Decimal, value=int, convert=lambda price, size: (price, size))
    settings: dict[str, Any] = {"version": 2, "migrating_from": old, "timeout": TIMEOUT}
    with pytest.raises(mosaik.Error, match=r"1\.5"):
        await net.map("book", Decimal, int, **settings)
    await book.add(SHORT, 6)
    await book.remove(LONG)
    book = await net.map("book", Decimal, int, **settings)
    assert {str(key): size async for key, size in book.items()} == {"1.5": 7, "2": 5, "3": 4}
    jobs = await net.queue("jobs", int, key=Decimal, **settings)
    assert await jobs.get(SHORT) == 7
