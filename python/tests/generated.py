"""Random hints, with values and the bytes that serde's postcard format gives their Rust types."""

import dataclasses
import enum
import functools
import operator
import struct
import sys
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Annotated, Any, NamedTuple
from uuid import UUID

import pydantic
from typing_extensions import TypeAliasType, TypedDict

import mosaik_net as mosaik

Sample = tuple[Any, bytes]


class Kind(NamedTuple):
    hint: Any
    sample: Callable[[], Sample]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def sized(data: bytes) -> bytes:
    return varint(len(data)) + data


def joined(samples: list[Sample], build: Callable[..., Any], head: bytes = b"") -> Sample:
    return build([it[0] for it in samples]), head + b"".join(it[1] for it in samples)


TEXTS = {
    str: {"": "", "é\0😀": "é\0😀"},
    mosaik.char: {"😀": "😀"},
    date: {date.min: "0001-01-01"},
    datetime: {datetime(2026, 1, 2, tzinfo=timezone.utc): "2026-01-02T00:00:00+00:00"},
    time: {time(1, 2): "01:02:00", time.max: "23:59:59.999999"},
    timedelta: {
        timedelta(): "PT0S",
        timedelta(1, 10): "PT24H10S",
        -timedelta(0, 60.5): "-PT1M0.5S",
    },
    Decimal: {Decimal("0.10"): "0.10"},
    pydantic.HttpUrl: {pydantic.HttpUrl("https://a.example/?b"): "https://a.example/?b"},
}


class Generator:
    """`nesting` names inner unions, as release 0.6 does. The bytes are those of flat ones."""

    def __init__(self, seed: int, nesting: str = "") -> None:
        self.rng, self.nesting = Random(seed), nesting
        # `typing` reuses an earlier union that has the same members in another order.
        self.names = (f"N{seed}_{it}" for it in range(sys.maxsize))

    def any(self, depth: int) -> Kind:
        return self.union(depth) if depth and self.rng.random() < 0.3 else self.single(depth)

    def single(self, depth: int) -> Kind:
        compounds = [self.sequence, self.mapping, self.record, self.record]
        return self.rng.choice(compounds)(depth - 1) if self.rng.randint(0, depth) else self.leaf()

    def leaf(self) -> Kind:
        rng = self.rng
        bits, text = rng.choice([16, 32, 64, 128]), rng.choice([*TEXTS])
        numbers = [0, 2**bits - 1, 2**bits - 2, rng.getrandbits(bits)]
        hint, samples = rng.choice(
            [
                (getattr(mosaik, f"u{bits}"), [(it, varint(it)) for it in numbers]),
                (
                    getattr(mosaik, f"i{bits}"),
                    [(it >> 1 ^ -(it & 1), varint(it)) for it in numbers],
                ),
                (float, [(it, struct.pack("<d", it)) for it in (-0.0, 1e999, rng.random())]),
                (bool, [(False, b"\0"), (True, b"\1")]),
                (
                    rng.choice([bytes, mosaik.ByteVec]),
                    [(it, sized(it)) for it in (b"", bytes(200))],
                ),
                (UUID, [(UUID(int=it), sized(UUID(int=it).bytes)) for it in numbers]),
                *[(text, [(it, sized(form.encode())) for it, form in TEXTS[text].items()])] * 4,
            ]
        )
        return Kind(hint, lambda: rng.choice(samples))

    def sequence(self, depth: int) -> Kind:
        of, cls = self.any(depth), self.rng.choice([list, tuple])

        def sample() -> Sample:
            count = self.rng.randrange(4)
            return joined([of.sample() for _ in range(count)], cls, varint(count))

        return Kind(list[of.hint] if cls is list else tuple[of.hint, ...], sample)

    def mapping(self, depth: int) -> Kind:
        key, of = self.leaf(), self.any(depth)

        def sample() -> Sample:
            keys = dict(key.sample() for _ in range(self.rng.randrange(4))).items()
            return joined(
                [joined([it, of.sample()], tuple) for it in keys], dict, varint(len(keys))
            )

        return Kind(dict[key.hint, of.hint], sample)

    def record(self, depth: int) -> Kind:
        name, kinds = next(self.names), [self.any(depth) for _ in range(self.rng.randint(1, 3))]
        hints = {f"f{at}": it.hint for at, it in enumerate(kinds)}
        cls = self.rng.choice(
            [
                lambda: dataclasses.make_dataclass(name, hints.items()),
                lambda: NamedTuple(name, [*hints.items()]),
                lambda: TypedDict(name, hints),
                lambda: pydantic.create_model(name, **hints),
            ]
        )()

        def build(values: list[Any]) -> object:
            return cls(**dict(zip(hints, values, strict=True)))

        return Kind(cls, lambda: joined([it.sample() for it in kinds], build))

    def variant(self, depth: int) -> Kind:
        name, choice = next(self.names), self.rng.randrange(4)
        if choice == 0:
            (member,) = cls = enum.Enum(name, [name])
            return Kind(cls, lambda: (member, b""))
        fields = [self.any(depth) for _ in range(choice - 1)]
        cls = dataclasses.make_dataclass(
            name, [(f"f{at}", it.hint) for at, it in enumerate(fields)]
        )
        return Kind(cls, lambda: joined([it.sample() for it in fields], lambda it: cls(*it)))

    def union(self, depth: int) -> Kind:
        rng = self.rng
        count = rng.randint(1, 4)
        kinds = [(self.single if count == 1 else self.variant)(depth - 1) for _ in range(count)]
        hints, is_optional = [it.hint for it in kinds], count == 1 or rng.random() < 0.5
        for _ in range(is_optional * rng.randint(1, 2)):
            hints.insert(rng.randint(1, len(hints)), None)
        for _ in range(rng.randrange(len(hints) - 1)):
            inner, name = hints[0] | hints[1], next(self.names)
            flat = rng.choice([Annotated[inner, name], TypeAliasType(name, inner)])
            nested = TypeAliasType(name, Annotated[inner, mosaik.Name(self.nesting)])
            hints[:2] = [nested if self.nesting else flat]

        def sample() -> Sample:
            if is_optional and rng.random() < 0.3:
                return None, b"\0"
            value, data = kinds[index := rng.randrange(count)].sample()
            return value, b"\1" * is_optional + varint(index) * (count > 1) + data

        return Kind(functools.reduce(operator.or_, hints), sample)
