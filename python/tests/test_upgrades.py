"""Data and peers of release 0.6, which nests unions."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import pytest

import mosaik_net as mosaik
from models import OSLO, Card, Cash, NewReading, Reading
from released import CASES
from support import TIMEOUT, World


def test_released_data_opens_unchanged_and_takes_writes(world: World) -> None:
    subprocess.run(["tar", "xf", Path(__file__).with_name("data-95a27974.tgz")], check=True)
    world.name = "kept"
    keeper = world.node(data_dir="kept")
    world.name = "released"
    client = world.client()

    def check(case: str, version: int) -> None:
        key, value, entries = CASES[case]
        name, (place, last) = f"{case}-{version}", [*entries.items()][-1]
        topic = client.topic(name, value, timeout=TIMEOUT)
        topic.publish_many(entries.values())
        assert [it.value for it in topic.reader(until_end=True)] == [*entries.values()] * 2
        stored = [it.value for it in client.topic(name).reader(until_end=True)]
        assert stored == stored[: len(entries)] * 2

        for table in (client.map(name, key, value), keeper.map(name, key, value, keep=True)):
            assert {it: table.get(it, "absent") for it in entries} == entries, name
            table.extend(entries)
            assert table.update(place, lambda it: it) == last
            assert (dict(table.items()), table.size()) == (entries, len(entries))

        queue = client.queue(f"jobs-{name}", value, key=key)
        for is_new in (False, True):
            assert queue.push(last, key=place) == is_new
            with queue.worker() as worker, worker.recv(TIMEOUT) as job:
                assert (job.key, job.value) == (place, last)

    # The groups of a copied directory wait before they serve, so the cases run at the same time.
    with ThreadPoolExecutor(2 * len(CASES)) as pool:
        for outcome in [pool.submit(check, case, it) for case in CASES for it in (13, 14)]:
            outcome.result()


FLAT = Annotated[Cash | Card, "paid at the till"] | str
# A `Name` keeps a union nested, so these are what release 0.6 makes of `FLAT`.
NESTED = [Annotated[Cash | Card, mosaik.Name(it)] | str for it in ("UnionType", "Union")]
VALUES = [Cash(), Card(7), "voucher"]


def test_one_handle_serves_flat_and_nested_peers_at_once(world: World) -> None:
    assert mosaik.shape(FLAT) == mosaik.shape(Cash | Card | str)
    net, peers = world.node(), [(world.node(), it) for it in [*NESTED, Cash | Card | str]]
    consumers = [peer.consumer("out", hint) for peer, hint in peers]
    out, back = net.producer("out", FLAT, min_consumers=3), net.consumer("back", FLAT)
    producers = [peer.producer("back", hint) for peer, hint in peers]
    for value in VALUES:
        out.send(value, TIMEOUT)
        for consumer, producer in zip(consumers, producers, strict=True):
            producer.send(consumer.recv(TIMEOUT), TIMEOUT)
            assert back.recv(TIMEOUT) == value

    for number, (node, hint) in enumerate([*peers, (net, FLAT)]):

        def only(values: list[hint]) -> hint:
            if len(values) > 1:
                raise mosaik.ApplicationError(values[1])
            return values[0]

        node.serve(str(number), only, error=hint)
        for other, its in peers if node is net else [(net, FLAT)]:
            caller = other.caller(str(number), list[its], its, error=its)
            assert [caller.call([it]) for it in VALUES] == VALUES
            with pytest.raises(mosaik.ApplicationError) as failed:
                caller.call(VALUES)
            assert failed.value.value == VALUES[1]


def test_an_open_handle_follows_the_first_writer_and_erases_no_field(world: World) -> None:
    @dataclass
    class Old:
        data: (
            Annotated[Annotated[NewReading, mosaik.Name("Reading")] | int, mosaik.Name("Union")]
            | str
        )

    @dataclass
    class New:
        data: Annotated[Reading | int, "measured"] | str

    net = world.client()
    new, old = net.map("m", str, New), world.node(role="client").map("m", str, Old)
    old.insert("a", Old(NewReading("oslo", 4.5)))
    new.insert("b", New(7))
    assert (new.get("a"), old.get("b")) == (New(OSLO), Old(7))
    with pytest.raises(mosaik.WrongTypeError, match="wind"):
        new.update("a", lambda it: it)
