"""The types of `crates/python/peer.rs`."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import Annotated

from mosaik_net import ByteVec, Length, Name, char, f32, i8, i32, i128, u8, u16, u32, u64, u128


@dataclass
class Reading:
    site: str
    celsius: float


@dataclass
class NewReading(Reading):
    wind: float = 0.5


class Colour(enum.Enum):
    RED = "Red"
    Green = 2


@dataclass(frozen=True)
class Place:
    city: str
    at: tuple[i32, i32]
    street: str | None
    colour: Colour


@dataclass
class Cash:
    pass


@dataclass
class Card:
    number: u64


@dataclass
class Everything:
    flag: bool
    numbers: tuple[u8, i8, u16, u64, int, u128, i128, f32]
    letter: char
    blob: bytes
    octets: ByteVec
    digest: Annotated[bytes, Length(4)]
    origin: Annotated[Place | None, Name("from")]
    payments: dict[u32, Cash | Card | Annotated[str, Name("Voucher")]]
    children: list[Everything]


OSLO = Reading("oslo", 4.5)
