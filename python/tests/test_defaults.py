"""The value of an optional field that the sender's type lacks."""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

import pydantic
import pytest
from typing_extensions import TypedDict

from support import TIMEOUT, World


@dataclass
class Old:
    name: str


@dataclass
class New:
    name: str
    note: str | None
    limit: int | None = 100


@dataclass
class Made:
    name: str
    note: str | None = None
    limit: int | None = field(default_factory=lambda: 100)


class Row(NamedTuple):
    name: str
    note: str | None
    limit: int | None = 100


class Model(pydantic.BaseModel):
    name: str
    note: str | None
    limit: int | None = 100


@pydantic.dataclasses.dataclass
class Checked:
    name: str
    note: str | None = pydantic.Field(max_length=9)
    limit: int | None = pydantic.Field(default_factory=lambda: 100)


class Entry(TypedDict):
    name: str
    limit: int | None


ADA = New("ada", None, 100)


@pytest.mark.parametrize("keep", [False, True])
def test_a_stored_value_gets_the_default_and_none_stays_none(world: World, keep: bool) -> None:
    net = world.node() if keep else world.client()
    net.map("m", int, Old, keep=keep, timeout=TIMEOUT).insert(1, Old("ada"))
    accounts = net.map("m", int, New)
    accounts.insert(2, New("bob", None, None))
    classes: list[Any] = [New, Made, Row, Model, Checked]
    for cls in classes:
        assert dict(net.map("m", int, cls).items()) == {
            1: cls(name="ada", note=None, limit=100),
            2: cls(name="bob", note=None, limit=None),
        }
    assert net.map("m", int, Entry).get(1) == {"name": "ada", "limit": None}
    assert not accounts.transaction().expect(1, New("ada", None, None)).remove(1).commit()
    assert accounts.transaction().expect(1, ADA).remove(2).commit()
    assert accounts.update(1, lambda account: account) == ADA


async def test_every_handle_fills_in_the_default(world: World) -> None:
    old, new = world.client(), world.node(role="client")
    await (await old.queue("q", list[Old], timeout=TIMEOUT)).push([Old("ada")])
    assert (await (await new.queue("q", list[New])).worker().recv(TIMEOUT)).value == [ADA]

    await old.topic("t", Old).publish(Old("ada"))
    assert (await new.topic("t", New).worker("w").recv(TIMEOUT)).value == ADA

    consumer = new.consumer("s", New)
    await old.producer("s", Old).send(Old("ada"))
    assert await consumer.recv(TIMEOUT) == ADA

    def rename(account: New) -> Old:
        return Old(f"{account.name} {account.limit}")

    new.serve("f", rename)
    answer = await old.caller("f", Old, New).call(Old("ada"), timeout=TIMEOUT)
    assert answer == New("ada 100", None, 100)
