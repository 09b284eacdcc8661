"""Type hints, and the values that they describe."""

import itertools
import math
import pickle
import random
import sys
from array import array
from dataclasses import dataclass, field, replace
from datetime import date, datetime, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal, NamedTuple, NewType
from uuid import UUID

import pydantic
import pytest
from typing_extensions import NotRequired, TypedDict

import mosaik_net as mosaik
from models import OSLO, Card, Cash, Colour, Everything, NewReading, Place, Reading
from support import TIMEOUT, World


def everything(rng: random.Random, depth: int) -> Everything:
    def integer(bits: int, is_signed: bool = False) -> int:
        return rng.choice([0, 2**bits - 1, rng.getrandbits(bits)]) - is_signed * 2 ** (bits - 1)

    text = "".join(rng.choices("aé\0\n😀", k=rng.randrange(5)))
    widths = [(8,), (8, True), (16,), (64,), (64, True), (128,), (128, True)]
    place = Place(text, (integer(32, True), 0), rng.choice([None, text]), rng.choice(list(Colour)))
    return Everything(
        rng.random() < 0.5,
        (*(integer(*it) for it in widths), rng.choice([0.5, -math.inf])),
        rng.choice("a😀"),
        rng.randbytes(rng.randrange(300)),
        rng.randbytes(rng.randrange(3)),
        rng.randbytes(4),
        rng.choice([None, place]),
        {
            integer(32): rng.choice([Cash(), Card(integer(64)), text])
            for _ in range(rng.randrange(4))
        },
        [everything(rng, depth - 1) for _ in range(rng.randrange(depth))],
    )


async def test_random_values_return_unchanged_from_rust(world: World) -> None:
    world.rust()
    net = world.node()
    back = net.consumer("everything.back", Everything)
    out = net.producer("everything", Everything)
    for seed in range(200):
        value = everything(random.Random(seed), 3)
        await out.send(value, TIMEOUT)
        assert await back.recv(TIMEOUT) == value, seed


async def test_values_without_hints_and_raw_bytes_reach_rust(world: World) -> None:
    world.rust()
    net = world.node()
    back, out = net.consumer("readings.back"), net.producer("readings")
    for item in (OSLO, {"celsius": 4.5, "site": "oslo"}):
        await out.send(item)
        assert await back.recv(TIMEOUT) == {"site": "oslo", "celsius": 4.5}
    digits = net.consumer("digits.back", mosaik.Raw)
    await net.producer("digits", mosaik.Raw).send(b"0042")
    assert await digits.recv(TIMEOUT) == b"42"
    assert await net.caller("double", mosaik.Raw).call(b"21") == b"42"


class Options(TypedDict):
    name: str
    size: NotRequired[int]


class Point(NamedTuple):
    x: int
    y: int = 0


class Account(pydantic.BaseModel):
    owner_name: str = pydantic.Field(alias="ownerName")
    cents: mosaik.u64 = pydantic.Field(default=1, gt=0)


@dataclass(frozen=True, slots=True, kw_only=True)
class Stamped:
    day: date
    tags: frozenset[str] = frozenset()
    total: int = field(init=False, default=3)


def test_python_types_survive_a_call(world: World) -> None:
    net = world.node()
    cases = [
        (list[Options], [{"name": "a"}, {"name": "b", "size": 2}]),
        (dict[Point, set[int]], {Point(1): {3, 2}}),
        (Account, Account(ownerName="ada")),
        (Stamped, Stamped(day=date(2026, 1, 2), tags=frozenset("a"))),
        (
            tuple[datetime, Decimal, UUID],
            (datetime.now(timezone.utc), Decimal("0.10"), UUID(int=7)),
        ),
        (list[float | int | str | None], [1.5, 2**60 + 1, "1", None]),
        (list[Reading | NewReading], [OSLO, NewReading("rome", 1.0, 2.0)]),
        (tuple[Literal["a", "b"], ...], ("b", "a")),
        (NewType("Id", int), 7),
        (list[mosaik.u8], [1, 2]),
        (tuple[mosaik.u8, mosaik.u8], (1, 2)),
        (None, None),
        (Literal[1, 2], 2),
        (dict[str, Any], {"a": [b"\xff", 2**100, -1, True, {(1, 2): None}]}),
    ]
    for number, (hint, value) in enumerate(cases):

        def echo(request: hint) -> hint:
            return request

        net.serve(str(number), echo)
        assert repr(net.caller(str(number), hint, hint).call(value)) == repr(value)
    net.serve("sum", lambda it: sum(it))
    for hint in (list[float], Any):
        assert net.caller("sum", hint).call(array("d", [1, 2])) == 3


async def test_a_misfit_is_refused_with_its_path_by_every_handle(world: World) -> None:
    net = world.client()
    good = everything(random.Random(0), 1)
    table, jobs = await net.map("map", str, Everything), await net.queue("queue", Everything)
    senders = [
        net.producer("s", Everything).send,
        net.caller("f", Everything).call,
        net.topic("t", Everything).publish,
        jobs.push,
        lambda it: table.insert("key", it),
    ]
    for path, fields in [
        ("flag", {"flag": 1}),
        ("numbers", {"numbers": (1, 2)}),
        ("numbers[0]", {"numbers": (256,) + (0,) * 7}),
        ("numbers[0]", {"numbers": (True,) + (0,) * 7}),
        ("numbers[4]", {"numbers": (0,) * 4 + (1.0,) * 4}),
        ("numbers[7]", {"numbers": (0,) * 7 + (1e300,)}),
        ("letter", {"letter": "ab"}),
        ("blob", {"blob": "text"}),
        ("digest", {"digest": b"abc"}),
        ("origin.city", {"origin": Place("\ud800", (0, 0), None, Colour.RED)}),
        ("origin.colour", {"origin": Place("", (0, 0), None, "Red")}),
        ("payments[7].number", {"payments": {7: Card(-1)}}),
        ("children[0]", {"children": [None]}),
    ]:
        for send in senders:
            with pytest.raises(mosaik.InvalidValueError) as refused:
                await send(replace(good, children=[good, replace(good, **fields)]))
            assert (refused.value.path, refused.value.has_run) == (f"children[1].{path}", False)
    assert await table.size() == await jobs.size() == 0
    assert vars(pickle.loads(pickle.dumps(refused.value))) == vars(refused.value)


def test_unusable_values_hints_and_settings_name_the_cause(world: World) -> None:
    net = world.node()
    cycle = []
    cycle.append(cycle)
    anything, options = net.producer("a", min_consumers=0), net.producer("b", Options)

    @dataclass
    class Odd:
        file: Path

    for action, cause in [
        (lambda: anything.send(cycle), "contains itself"),
        (lambda: anything.send(10**5000), "128 bits"),
        (lambda: anything.send({"a": object()}), "class object"),
        (lambda: anything.send(bytes(65 << 20)), "64 MiB"),
        (lambda: options.send({}), "name: missing"),
        (lambda: options.send({"name": "", "sise": 1}), "no field 'sise'"),
        (lambda: net.producer("a"), "already has"),
        (lambda: net.producer(" "), "blank"),
        (lambda: net.producer("d", date).send(datetime.now()), "found a datetime"),
        (lambda: net.producer("e", list[int] | list[str]), "same name"),
        (lambda: net.consumer("c", Odd), "Odd.file"),
        (lambda: net.consumer("c", where="a >"), "criteria"),
        (lambda: net.consumer("c").recv(math.nan), "seconds"),
        (lambda: net.topic("t", mosaik.Raw), "only streams"),
        (lambda: net.topic("t").reader(datetime(2026, 1, 1)), "time zone"),
        (lambda: net.serve("f", divmod), "one request"),
        (lambda: net.topic("t").publish(1, id=""), "id is empty"),
        (lambda: net.caller("f").call(key=""), "key is empty"),
        (lambda: net.map("m", secret=""), "secret is empty"),
        (lambda: net.map("m", secret="sesame"), "fewer than 32"),
        (lambda: net.queue("q", secret="sesame"), "fewer than 32"),
        (lambda: net.lock("l", secret="sesame"), "fewer than 32"),
        (lambda: net.consumer("c", where=True), "invalid where: 'bool'"),
        (lambda: world.node(port="4000"), "invalid port: 'str'"),
        (lambda: world.node(preset="nearby"), "preset"),
        (lambda: world.node(identity_file="absent"), "absent"),
    ]:
        with pytest.raises((mosaik.InvalidValueError, TypeError), match=cause):
            action()


def test_extreme_settings_work_or_are_refused_by_name(world: World) -> None:
    net, names = world.client(), map(str, itertools.count())
    queue, topic, table = net.queue("q"), net.topic("t"), net.map("m")
    topic.publish(1)

    def produce(**settings: Any) -> None:
        net.producer(next(names), min_consumers=0, **settings).send(1)

    def serve(**settings: Any) -> None:
        net.serve(name := next(names), lambda: 1, **settings)
        net.caller(name).call()

    def work(**settings: Any) -> None:
        queue.push(1)
        for worker in (queue.worker(**settings), topic.worker(next(names), **settings)):
            with worker:
                worker.recv(TIMEOUT).retry()

    for use, settings in [
        (produce, ["buffer", "history"]),
        (serve, ["concurrency"]),
        (work, ["lease", "max_attempts"]),
        (lambda backoff: work(backoff=(backoff, backoff)), ["backoff"]),
        (lambda **it: net.consumer("s", **it).close(), ["history"]),
        (lambda **it: net.lock("l", **it).acquire(TIMEOUT).release(), ["lease"]),
        (lambda **it: table.insert("k", 1, **it), ["ttl"]),
    ]:
        for name, value in itertools.product(settings, (-1, sys.maxsize, 2**70, math.inf, "1")):
            try:
                use(**{name: value})
            except (mosaik.InvalidValueError, TypeError, OverflowError) as error:
                described = " ".join([str(error), *getattr(error, "__notes__", [name])])
                assert name in described
