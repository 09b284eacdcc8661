"""What a program sends is what an identical program receives, or sending names the field."""

import enum
import math
import os
import sys
import types
from collections import OrderedDict
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID, uuid4

import pydantic
import pytest
from typing_extensions import TypedDict

import mosaik_net as mosaik
from generated import Generator
from models import Colour, NewReading, Reading
from mosaik_net import _classes
from support import TIMEOUT, World

SECRET = Annotated[str, pydantic.Field(exclude=True)]
SEEDS = range(int(os.environ.get("MOSAIK_PYTHON_SEEDS", "25")))


def test_generated_values_arrive_unchanged_in_the_encoding_of_rust(world: World) -> None:
    net, other = world.client(), world.node()
    for seed in SEEDS:
        name, (hint, sample) = str(seed), Generator(seed).any(4)
        values, encodings = map(list, zip(*(sample() for _ in range(8)), strict=True))
        with other.consumer(name, hint) as typed, other.consumer(name, mosaik.Raw) as raw:
            with net.producer(name, hint, min_consumers=2) as producer:
                for value in values:
                    producer.send(value, TIMEOUT)
            assert [typed.recv(TIMEOUT) for _ in values] == values, seed
            assert [raw.recv(TIMEOUT) for _ in values] == encodings, seed
        table, topic = net.map(name, int, hint), net.topic(name, hint)
        table.extend(enumerate(values))
        assert dict(table.items()) == dict(enumerate(values)), seed
        topic.publish_many(values)
        assert [it.value for it in topic.reader(until_end=True)] == values, seed


def test_generated_unions_convert_between_their_forms(world: World) -> None:
    net, converted = world.node(), 0
    for seed in range(4 * len(SEEDS)):
        flat, nested = (
            Generator(seed, it).union(2) for it in ("", ["Union", "UnionType"][seed % 2])
        )
        converted += mosaik.shape(flat.hint) != mosaik.shape(nested.hint)
        for ours, theirs in ((flat, nested), (nested, flat)):

            def echo(request: theirs.hint) -> tuple[str, theirs.hint]:
                return repr(request), request

            with net.serve(str(seed), echo):
                caller = net.caller(str(seed), ours.hint, tuple[str, ours.hint])
                for value, _ in (ours.sample() for _ in range(8)):
                    assert caller.call(value) == (repr(value), value), seed
    assert converted > len(SEEDS)


def model(hint: Any, value: Any, default: Any = ..., **config: Any) -> pydantic.BaseModel:
    return pydantic.create_model("Model", __config__=config, x=(hint, default))(x=value)


def holder(hint: Any, value: Any) -> Any:
    return make_dataclass("Holder", [("x", hint)])(value)


@dataclass
class Scaled:
    x: int

    def __post_init__(self) -> None:
        self.x *= 100


@dataclass
class Handwritten:
    x: int

    def __init__(self, x: int) -> None:
        self.x = x * 100


@dataclass
class Seeded:
    x: InitVar[int]


@dataclass
class Normalized:
    x: str
    length: int = field(init=False)

    def __post_init__(self) -> None:
        self.x, self.length = self.x.strip(), len(self.x)


class Open(pydantic.BaseModel, extra="allow"):
    cents: int = 0


class Nanos(datetime):
    """More precise than its base, as pandas' Timestamp is."""

    def __ne__(self, other: object) -> bool:
        return type(other) is not Nanos


class Multiple(dict[str, Any]):
    """Shows only the first value of a key, as Werkzeug's MultiDict does."""

    def __iter__(self) -> Any:
        return super().__iter__()

    def __getitem__(self, key: str) -> Any:
        return super().__getitem__(key)[0]


class Seasonal(tzinfo):
    def utcoffset(self, _: object) -> None:
        return None


def test_a_value_that_would_change_is_refused_by_every_handle(world: World) -> None:
    net = world.client()
    doubled = Annotated[int, pydantic.AfterValidator(lambda it: it * 2)]
    values = [
        Scaled(2),
        Handwritten(2),
        Seeded(2),
        Open(x=1),
        model(pydantic.Base64Bytes, b"dGVzdA=="),
        model(pydantic.Base64Bytes, b"aGVsbG8="),
        model(pydantic.Json[list[int]], "[1]"),
        model(dict[str, list[doubled]], {"a": [0, 1]}),
        model(str, "secret", pydantic.Field(exclude=True)),
        pydantic.dataclasses.dataclass(make_dataclass("Checked", [("x", doubled)]))(1),
        model(TypedDict("Login", {"pw": SECRET}), {"pw": "secret"}),
        holder(SECRET, "secret"),
        model(str, "secret", pydantic.Field(None, exclude=True)),
        holder(Reading, NewReading("oslo", 1.0)),
        holder(float, 2**60 + 1),
        holder(float, Decimal("0.1")),
        holder(datetime, Nanos(2026, 1, 1)),
        holder(Any, Nanos(2026, 1, 1)),
        holder(dict[str, int], Multiple(a=[1, 2])),
        holder(set, {(1, 2)}),
        holder(time, time(tzinfo=Seasonal())),
        holder(pydantic.AwareDatetime, datetime(2026, 1, 1)),
    ]
    fields = [(f"f{at}", type(it) | None, None) for at, it in enumerate(values)]
    hint = make_dataclass("All", fields)
    table, jobs = net.map("m", str, hint), net.queue("q", hint)
    for send in [
        net.producer("s", hint, min_consumers=0).send,
        net.caller("f", hint).call,
        net.topic("t", hint).publish,
        jobs.push,
        lambda it: table.insert("key", it),
    ]:
        for at, value in enumerate(values):
            with pytest.raises(mosaik.InvalidValueError, match=rf"(?s)^f{at}\b.*\bx\b") as refused:
                send(hint(**{f"f{at}": value}))
            assert "secret" not in str(refused.value)
    assert table.size() == jobs.size() == 0
    key = model(str, "tenant", pydantic.Field("", exclude=True))
    with pytest.raises(mosaik.InvalidValueError, match=r"^x: .*different keys"):
        net.map("keys", type(key)).get(key)
    for options in ({}, {"frozen": True, "slots": True, "kw_only": True}):
        assert not _classes.record(make_dataclass("Plain", [("x", int)], **options)).may_change


class Early(pydantic.BaseModel):
    later: "Later | None" = None


class Later(pydantic.BaseModel):
    x: int


def test_real_models_arrive_unchanged_without_their_excluded_fields(world: World) -> None:
    assert mosaik.shape(Early) == "{ later: optional { x: i64 } }"
    net, moment = world.node(), datetime.now(timezone(timedelta(hours=2)))
    net.serve("echo", lambda it: it)
    for value in [
        Normalized(" a "),
        Open(),
        Early(later=Later(x=1)),
        model(str, " A ", str_strip_whitespace=True, str_to_lower=True),
        model(list[Colour | None], [*Colour, None], use_enum_values=True),
        model(list[timedelta], [timedelta.min, timedelta.max, -timedelta.resolution]),
        model(tuple[pydantic.AwareDatetime, time], (moment, moment.timetz())),
        model(pydantic.PostgresDsn, "postgres://ada@a.example,b.example/shop"),
        holder(dict[str, float], OrderedDict(a=1)),
        holder(str, enum.Enum("Word", {"A": "a"}, type=str).A),
        holder(datetime, type("Frozen", (datetime,), {})(2026, 1, 1)),
    ]:
        assert net.caller("echo", type(value), type(value)).call(value) == value
    rounded = model(list[mosaik.f32], [math.nan, 0.1])
    assert net.caller("echo", type(rounded)).call(rounded)["x"][1] == pytest.approx(0.1)
    for default in [
        pydantic.Field("none", exclude=True),
        pydantic.Field("none", exclude_if=bool),
        pydantic.Field(default_factory=lambda: f"none {uuid4()}", exclude=True),
    ]:
        login = model(str, "secret", default)
        for hint in (type(login), Any):
            assert net.caller("echo", hint).call(login)["x"].startswith("none")
    plain = make_dataclass("Login", [("x", SECRET, "none")])
    assert net.caller("echo", plain).call(plain("secret")) == {"x": "none"}
    assert net.caller("echo").call(Open(x=1)) == {"cents": 0, "x": 1}


def test_no_write_resets_a_stored_field_that_its_class_excludes(world: World) -> None:
    net = world.client()
    full = pydantic.create_model("Login", token=(str, ""), share=(mosaik.f32, 0.1))
    hiding = pydantic.create_model(
        "Login", token=(SECRET, ""), share=(mosaik.f32, pydantic.Field(0.1, exclude=True))
    )
    theirs, ours = (net.map("logins", str, list[it]) for it in (full, hiding))
    for write in [
        lambda it: it.insert("k", [hiding()]),
        lambda it: it.extend({"other": [], "k": [hiding()]}),
        lambda it: it.update("k", lambda stored: stored),
        lambda it: it.transaction().insert("k", [hiding()]).commit(),
    ]:
        theirs.insert("k", [full(token="secret")])
        with pytest.raises(mosaik.WrongTypeError, match=r"token.*lossy") as refused:
            write(ours)
        assert "secret" not in str(refused.value)
        assert theirs.get("k")[0].token == "secret"
        write(ours.lossy())
        assert theirs.get("k")[0].token == ""
        # Only defaults are stored now.
        write(ours)


# The oldest version of Python, a definition of `X`, a value, and the shape.
HINTS = [
    (
        11,
        "class X(TypedDict): a: Annotated[NotRequired[int], Name('b')]",
        "{}",
        "{ b: default i64 }",
    ),
    (10, "@dataclass\nclass X: a: int; log: 'ClassVar[Absent]' = None", "X(1)", "{ a: i64 }"),
    (14, "@dataclass\nclass X: a: int; log: ClassVar[Absent]", "X(1)", "{ a: i64 }"),
    (10, "@dataclass\nclass X: _: KW_ONLY; a: int; b: InitVar[int] = 0", "X(a=1)", "{ a: i64 }"),
    (11, "@dataclass\nclass X: a: list[Self]", "X([X([])])", "T1 = { a: [T1] }"),
    (11, "class X(BaseModel): a: Self | None", "X(a=X(a=None))", "T1 = { a: optional T1 }"),
    (12, "type P[V, K] = dict[K, V]\nX = P[int, str]", "{'a': 1}", "map from text to i64"),
    (12, "type P[T] = T | list[P[T]]\nX = P[int]", "[1]", "T1 = enum { int: i64, list: [T1] }"),
    (15, "X = set[frozendict[str, int]]", "{frozendict(a=1)}", "[map from text to i64]"),
    (15, "X = dict[str, Any]", "frozendict(a=frozendict())", "map from text to anything"),
    (
        10,
        "X = Annotated[list[int] | int, ''] | list[str]",
        "['a']",
        "enum { UnionType: enum { list: [i64], int: i64 }, list: [text] }",
    ),
]


def test_legal_hints_have_shapes(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    net = world.node()
    net.serve("echo", lambda it: it)
    imports = "from dataclasses import *\nfrom typing import *\n"
    for _, source, value, shape in (it for it in HINTS if it[0] <= sys.version_info.minor):
        for future in ("", "from __future__ import annotations\n"):
            monkeypatch.setitem(sys.modules, "case", case := types.ModuleType("case"))
            vars(case).update(Name=mosaik.Name, BaseModel=pydantic.BaseModel)
            exec(f"{future}{imports}{source}\nvalue = {value}", vars(case))
            assert mosaik.shape(case.X) == shape
            assert net.caller("echo", case.X, case.X).call(case.value) == case.value


def test_shared_references_stop_at_the_size_limit(world: World) -> None:
    net, wide = world.node(), make_dataclass("Wide", [("x" * 10_000, bool)])
    for number, (hint, value, cause) in enumerate(
        [(Any, "x" * 10_000, "64 MiB"), (wide, wide(True), "million parts"), (None, 1, "expected")]
    ):
        for _ in range(40):
            hint, value = list[hint] if hint is not None else None, [value, value]
        with pytest.raises(mosaik.InvalidValueError, match=cause):
            net.producer(str(number), hint).send(value)


async def test_publish_many_checks_every_limit_first(world: World) -> None:
    net = world.client()
    await net.topic("t", str).publish("first")
    for hint, last in [(str, "x" * (1 << 20)), (Any, "x" * (1 << 20)), (Any, 7)]:
        with pytest.raises(mosaik.Error, match=r"^\[100]") as refused:
            await net.topic("t", hint).publish_many(["a"] * 100 + [last])
        assert refused.value.has_run is False
    assert await net.topic("t", str).publish("second") == 1


@pytest.mark.parametrize("is_field", [True, False])
def test_the_tool_converts_the_text_of_uuids_for_every_handle(world: World, is_field: bool) -> None:
    net, text = world.client(), str(ref := uuid4())
    hint = make_dataclass("Order", [("ref", UUID), ("blob", bytes)])
    order, line = hint(ref, b"a"), f'{{"ref":"{text}","blob":"a"}}'
    if not is_field:
        hint, order, line = UUID, ref, text

    def run(arguments: str, *more: str) -> str:
        tool = world.start("mosaik", *arguments.split(), *more, "-n", world.name)
        if not more:
            print(line, file=tool.stdin)
        tool.stdin.close()
        tool.finish()
        return tool.log.read_text()

    def note(request: hint) -> None:
        seen.append(request)

    topic, table, jobs = net.topic("t", hint), net.map("m", UUID, hint), net.queue("q", hint)
    consumer, seen = net.consumer("s", hint), []
    net.serve("f", note)
    for declare in (topic.publish, jobs.push, lambda it: table.insert(uuid4(), it)):
        declare(order)
    for command in ("topic pub t", "queue push q", f"map set m {text}", "call f", "pub s"):
        assert "36 bytes" not in run(command)
    seen += [it.value for it in topic.reader(until_end=True)]
    seen += [it.value for it in jobs.worker(until_idle=True, backoff=(600, 600))]
    assert [*seen, table.get(ref), consumer.recv(TIMEOUT)] == [order] * 7
    if is_field:
        assert "36 bytes" in run("topic pub t", line.replace('"a"', f'"{text}"'))
        assert topic.reader(2).recv(TIMEOUT).value == hint(ref, text.encode())
