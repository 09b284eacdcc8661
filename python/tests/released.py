"""Each kind of hint that release 0.6 supports, and the program that wrote `data-95a27974.tgz`.

With that release's package, and its `mosaik server -n released --role keeper:1 --data-dir data`,
`python released.py` ran once under Python 3.13 and once under 3.14.
"""

import sys
from dataclasses import dataclass
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, NewType
from uuid import UUID

import pydantic
from typing_extensions import NotRequired, TypeAliasType, TypedDict

import mosaik_net as mosaik
from models import Card, Cash, Colour, Everything, Place


class Options(TypedDict):
    name: Annotated[str, mosaik.Name("title")]
    size: NotRequired[int]


class Point(NamedTuple):
    x: int
    y: int = 0


class Account(pydantic.BaseModel):
    owner: str = pydantic.Field(alias="ownerName")
    cents: mosaik.u64 = pydantic.Field(default=1, gt=0)
    password: str = pydantic.Field(default="", exclude=True)


Spot = TypeAliasType("Spot", Point | Place)
Maybe = TypeAliasType("Maybe", int | None)


@dataclass(frozen=True)
class Trip:
    # Python 3.13 gives the two nested unions different names.
    to: Spot | str
    by: Annotated[Literal["bus", "car"] | int, "a line's number"] | bytes


PLACE, ID = Place("oslo", (1, -2), None, Colour.Green), UUID(int=7)
KEY = {
    Place: PLACE,
    UUID: ID,
    bytes: b"a",
    datetime: datetime(2026, 1, 2, 3, tzinfo=timezone.utc),
    date: date(2026, 1, 2),
    Decimal: Decimal("0.10"),
    frozenset[str]: frozenset("ab"),
    tuple[Literal["a", "b"], ...]: ("b",),
    Literal[1, 2]: 2,
    NewType("Id", int): 7,
    Spot | None: Point(1),
    None: None,
}
VALUE = KEY | {
    Everything: Everything(
        True, (1, -1, 2, 3, -4, 5, -6, 0.5), "é", b"a", b"b", b"abcd", PLACE, {1: Cash()}, []
    ),
    list[Options]: [{"name": "a"}, {"name": "b", "size": 2}],
    Account: Account(ownerName="ada"),
    set[float]: {1.5},
    Cash | Card: Card(4),
    Any: {"a": [b"\xff", 2**100, None]},
}
TRIPS = [Trip(PLACE, "bus"), Trip("rome", 7), Trip(Point(1), b"")]
# The hints of keys and values, and entries.
CASES = {
    "plain": (tuple[(*KEY,)], tuple[(*VALUE,)], {(*KEY.values(),): (*VALUE.values(),)}),
    "uuids": (UUID, UUID, {ID: ID}),
    "values": (str, Spot | str, {"a": Point(1), "b": PLACE, "c": "rome"}),
    "keys": (Trip, Trip, dict(zip(TRIPS, reversed(TRIPS), strict=True))),
    "optionals": (Maybe | None, Maybe | str, {None: 1, 1: None, 2: "a"}),
    "overlaps": (float | Annotated[int | str, ""] | str, Maybe | int, {1: None, "a": 1}),
}

if __name__ == "__main__":
    client = mosaik.blocking.Network("released", role="client")
    keeper = mosaik.blocking.Network("kept", data_dir="kept")
    for case, (key, value, entries) in CASES.items():
        name = f"{case}-{sys.version_info.minor}"
        client.topic(name, value).publish_many(entries.values())
        client.map(name, key, value).extend(entries)
        keeper.map(name, key, value, keep=True).extend(entries)
        place, job = [*entries.items()][-1]
        client.queue(f"jobs-{name}", value, key=key).push(job, key=place)
