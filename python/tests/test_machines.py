"""Clients of a machine whose member is `crates/python/peer.rs`."""

from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Annotated

import pytest

import mosaik_net as mosaik
from models import NewReading, Reading
from support import TIMEOUT, World

Outcome = Annotated[mosaik.u64, mosaik.Name("Ok")] | Annotated[str, mosaik.Name("Err")]


@dataclass
class CalmReading(Reading):
    wind: float = 0.0


async def test_a_machine_takes_hinted_and_plain_values(world: World) -> None:
    world.start("python-peer", world.name, "weather")
    net = world.node()
    hinted = net.machine("weather", Reading, Outcome, str, Reading | None, timeout=TIMEOUT)
    plain = net.machine("weather", timeout=TIMEOUT)
    assert await hinted.execute(Reading("oslo", 3), id="first") == 1
    assert await hinted.execute(Reading("oslo", -300)) == "that is below absolute zero"
    assert await plain.execute({"site": "rome", "celsius": 20}) == {"Ok": 2}
    assert await plain.execute({"site": "oslo", "celsius": 3}, id=b"first") == {"Ok": 1}
    assert await hinted.query("rome") == Reading("rome", 20)
    assert await hinted.query("lima") is None
    assert await plain.query("oslo") == {"site": "oslo", "celsius": 3}

    with pytest.raises(mosaik.InvalidValueError, match="another command"):
        await hinted.execute(Reading("lima", 1), id="first")
    with pytest.raises(mosaik.InvalidValueError) as misfit:
        await plain.execute({"site": "lima", "celsius": "warm"})
    assert misfit.value.path == "celsius"
    with pytest.raises(mosaik.WrongTypeError, match="outcomes"):
        await net.machine("weather", Reading, float).execute(Reading("lima", 1))
    assert await plain.query("lima") is None

    assert await hinted.execute(Reading("lima", 1), key="lima") == 3
    assert await hinted.query("lima", key="lima") == Reading("lima", 1)
    with pytest.raises(mosaik.InvalidValueError, match="text"):
        await plain.query("lima", key=7)  # type: ignore[arg-type]

    assert await plain.version() == 1
    await plain.activate(1)
    with pytest.raises(mosaik.InvalidValueError):
        await plain.activate(-1)
    with pytest.raises(mosaik.UnavailableError) as absent:
        await net.machine("other", timeout=0.1).execute(1)
    assert absent.value.has_run is False


async def test_a_machine_routes_requests_and_skips_a_command_that_panics(world: World) -> None:
    world.start("python-peer", world.name, "weather", "stations")
    stations = world.node().machine("weather", timeout=TIMEOUT)
    reading = {"site": "Zürich", "celsius": 3}
    await stations.execute(reading)
    assert await stations.query("Zürich") == reading
    assert await stations.query("Zürich", key="Zürich") == reading
    with pytest.raises(mosaik.InvalidValueError, match="Zürich"):
        await stations.execute(reading, key="Bern")

    with pytest.raises(mosaik.SkippedError, match=r"peer\.rs") as skipped:
        await stations.execute({"site": "", "celsius": 1})
    assert skipped.value.has_run is False
    assert "a secret" not in str(skipped.value)
    assert await stations.query("") is None
    assert await stations.resume() == 0


async def test_a_new_field_may_be_sent_only_with_an_empty_default(world: World) -> None:
    world.start("python-peer", world.name, "weather")
    net = world.node()
    newer = net.machine("weather", CalmReading, Outcome, str, Reading | None, timeout=TIMEOUT)
    assert await newer.execute(CalmReading("oslo", 3)) == 1
    with pytest.raises(mosaik.InvalidValueError) as refused:
        await newer.execute(CalmReading("rome", 20, wind=9))
    assert (refused.value.path, refused.value.has_run) == ("wind", False)
    # The Rust program's default is unknown, so neither value can be left out.
    breezy = net.machine("weather", NewReading, Outcome, str, Reading | None, timeout=TIMEOUT)
    for wind in [0.5, 0.0]:
        with pytest.raises(mosaik.InvalidValueError):
            await breezy.execute(NewReading("rome", 20, wind=wind))
    assert await newer.execute(CalmReading("lima", 3)) == 2
    # Without a hint, no field has a default.
    with pytest.raises(mosaik.InvalidValueError):
        await net.machine("weather").execute({"site": "rome", "celsius": 20, "wind": None})
    assert await newer.query("rome") is None


async def test_no_command_runs_on_a_replacement_whose_outcomes_the_hint_cannot_read(
    world: World,
) -> None:
    first = world.start("python-peer", world.name, "weather")
    net = world.node()
    hinted = net.machine("weather", Reading, Outcome, str, Reading | None, timeout=TIMEOUT)
    assert await hinted.execute(Reading("oslo", 3)) == 1
    first.kill()
    first.wait()
    world.start("python-peer", world.name, "weather", "diary")
    assert await hinted.query("oslo") is None
    with pytest.raises(mosaik.WrongTypeError, match="outcomes"):
        await hinted.execute(Reading("rome", 20))
    assert await hinted.query("rome") is None


async def test_the_history_of_all_shards_is_read_filtered_and_followed(world: World) -> None:
    settings = ("MOSAIK_ROLE=keeper:1", "MOSAIK_DATA_DIR=data")
    world.start("env", *settings, "python-peer", world.name, "weather", "stations")
    stations = world.node(role="client").machine("weather", Reading, timeout=TIMEOUT)
    readings = [Reading(site, 3) for site in ("oslo", "rome", "lima")]
    followed = stations.history(follow=True)
    began = datetime.now(timezone.utc).replace(microsecond=0)
    for reading in readings:
        await stations.execute(reading)
        recorded = await followed.__anext__()
        assert (recorded.command, recorded.cause, recorded.skipped) == (reading, "client", None)
    assert recorded.time >= began
    assert followed.begins_after is None
    assert {found.command.site async for found in stations.history(began)} == {
        reading.site for reading in readings
    }
    last = stations.history(recorded.index, shard=recorded.shard)
    assert [found async for found in last] == [recorded]
    assert [found async for found in stations.history(sender="nobody")] == []
    with pytest.raises(mosaik.InvalidValueError, match="choose one"):
        await stations.history(recorded.index).__anext__()
    with pytest.raises(mosaik.InvalidValueError, match="time zone"):
        stations.history(datetime(2027, 1, 1))
