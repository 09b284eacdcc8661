"""Versions, migrations, and removing objects from servers."""

from dataclasses import replace
from typing import Any

import pytest

import mosaik_net as mosaik
from models import OSLO, Reading
from support import TIMEOUT, World

EUROS = mosaik.Predecessor(
    key=str, value=int, convert=lambda key, it: (key, it * 100), changing_meaning=True
)
KINDS = {
    "map": ({"value": int}, lambda it: it.insert("tea", 3), lambda it: it.get("tea")),
    "queue": (
        {"job": int},
        lambda it: it.push(3, key="tea"),
        lambda it: next(iter(it.worker())).value,
    ),
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_new_meaning_is_applied_once_and_refuses_old_programs(world: World, kind: str) -> None:
    net, (types, write, read) = world.client(), KINDS[kind]

    def prices(name: str = "prices", **settings: Any) -> Any:
        return getattr(net, kind)(name, key=str, timeout=TIMEOUT, **types, **settings)

    write(old := prices())
    with pytest.raises(mosaik.Error, match='key "tea"') as failed:
        prices(version=2, migrating_from=replace(EUROS, convert=lambda key, it: (key, it // 0)))
    assert isinstance(failed.value.__cause__, ZeroDivisionError)
    write(old)
    for _ in range(2):
        prices(version=2, migrating_from=EUROS)
    with pytest.raises(mosaik.Error, match="migration"):
        write(old)
    with pytest.raises(mosaik.WrongTypeError, match="version 2"):
        prices(version=1)
    latest = prices(version=3, migrating_from=mosaik.Predecessor(version=2))
    with pytest.raises(mosaik.WrongTypeError, match="version=3"):
        prices()
    assert read(latest) == 300
    write(prices("fresh", version=2, migrating_from=EUROS))


async def test_a_kept_map_migrates_after_a_restart(world: World) -> None:
    async with world.node(data_dir="kept") as net:
        await (await net.map("m", str, int, keep=True)).insert("tea", 3)
    for _ in range(2):
        async with world.node(data_dir="kept") as net:
            table = await net.map("m", str, int, keep=True, version=2, migrating_from=EUROS)
            assert await table.get("tea") == 300


def test_a_handle_follows_the_tools_migrations_until_the_name_is_dropped(world: World) -> None:
    net = world.client()
    net.map("m").insert("a", vars(OSLO))
    migrate = f"mosaik map migrate -n {world.name} --role client m --yes".split()
    world.start(*migrate, "--type", mosaik.shape(Reading)).finish()
    net.map("m", str, Reading, version=1).insert("b", OSLO)
    world.start(*migrate, "--to-version", "2").finish()
    assert dict(net.map("m", str, Reading).items()) == {"a": OSLO, "b": OSLO}
    assert [it["entries"] for it in net.objects() if it["state"] == "in use"] == [2]
    assert net.drop("m") == net.purge() == {"pending": [], "set_aside": []}
    with pytest.raises(mosaik.NotFoundError):
        net.drop("absent")
    with pytest.raises(mosaik.InvalidValueError, match="cluster"):
        world.node(cluster="production")
