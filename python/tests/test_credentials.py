"""Every operation against every right, and the settings for credentials."""

import inspect
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

import mosaik_net as mosaik
from support import TIMEOUT, World, eventually

READ, WRITE, WORK = "read write manage", "write manage", "work manage"

ROWS: dict[str, tuple[str, Callable[[Any], object]]] = {
    "Map.get": (READ, lambda it: it.get("a")),
    "Map.contains": (READ, lambda it: it.contains("a")),
    "Map.size": (READ, lambda it: it.size()),
    "Map.items": (READ, lambda it: list(it.items())),
    "Map.watch": (READ, lambda it: it.watch().recv(TIMEOUT)),
    "Map.insert": (WRITE, lambda it: it.insert("a", 1)),
    "Map.extend": (WRITE, lambda it: it.extend({"a": 1})),
    "Map.insert_if_absent": (WRITE, lambda it: it.insert_if_absent("b", 1)),
    "Map.update": (WRITE, lambda it: it.update("a", lambda _: 7)),
    "Map.add": (WRITE, lambda it: it.add("a")),
    "Map.remove": (WRITE, lambda it: it.remove("a")),
    "Map.transaction": (WRITE, lambda it: it.transaction().insert("a", 1).commit()),
    "Map.clear": (WRITE, lambda it: it.clear()),
    "Queue.get": (f"{READ} work", lambda it: it.get("a")),
    "Queue.pending": (f"{READ} work", lambda it: list(it.pending())),
    "Queue.size": (f"{READ} work", lambda it: it.size()),
    "Queue.worker": (WORK, lambda it: it.worker().recv(TIMEOUT).done()),
    "Queue.push": (WRITE, lambda it: it.push(1)),
    "Queue.remove": (WRITE, lambda it: it.remove("a")),
    "Queue.requeue": (WRITE, lambda it: it.requeue("a")),
    "Queue.push_many": (WRITE, lambda it: it.push_many([1])),
    "Queue.retry": (WRITE, lambda it: it.retry("a")),
    "Queue.skip": (WRITE, lambda it: it.skip("a")),
    "Queue.discard": (WRITE, lambda it: it.discard("a")),
    "Queue.cancel": (WRITE, lambda it: it.cancel("a")),
    "Queue.retry_dead_letters": (WRITE, lambda it: it.retry_dead_letters()),
    "Queue.discard_dead_letters": (WRITE, lambda it: it.discard_dead_letters()),
    "Queue.clear": (WRITE, lambda it: it.clear()),
    "Lock.acquire": (WRITE, lambda it: it.acquire(TIMEOUT).release()),
    "Lock.try_acquire": (WRITE, lambda it: it.try_acquire().release()),
    "Topic.status": (f"{READ} work", lambda it: it.status()),
    "Topic.reader": ("read manage", lambda it: it.reader("first").recv(TIMEOUT)),
    "Topic.worker": (WORK, lambda it: it.worker("work").recv(TIMEOUT).done()),
    "Topic.publish": (WRITE, lambda it: it.publish(1)),
    "Topic.publish_with_receipt": (WRITE, lambda topic: topic.publish_with_receipt(1)),
    "Topic.publish_many": (WRITE, lambda it: it.publish_many([1])),
    "Topic.dead_letters": (WRITE, lambda it: it.dead_letters().publish(1)),
    "Topic.batch": (WRITE, lambda it: it.batch().publish(1).commit()),
    "Topic.cancel": (WRITE, lambda it: it.cancel("a")),
    "Topic.pending": ("read work manage", lambda it: list(it.pending("work"))),
    "Topic.reset_group": ("manage", lambda it: it.reset_group("g", "first")),
    "Topic.retry": ("manage", lambda it: it.retry("g", 0)),
    "Topic.skip": ("manage", lambda it: it.skip("g", 0)),
    "Topic.discard": ("manage", lambda it: it.discard("g", 0)),
    "Topic.retry_dead_letters": ("manage", lambda it: it.retry_dead_letters("g")),
    "Topic.discard_dead_letters": ("manage", lambda it: it.discard_dead_letters("g")),
    "Topic.configure": ("manage", lambda it: it.configure(max_age=60)),
    "Topic.delete_group": ("manage", lambda it: it.delete_group("g")),
    "Topic.accept_loss": ("manage", lambda it: it.accept_loss()),
    "Topic.delete": ("manage", lambda it: it.delete()),
    "Network.drop": ("manage", lambda it: it[0].drop(it[1], kind="queue")),
}


def issue(world: World, holder: str, options: str = "") -> Path:
    if not Path("root").exists():
        world.tool("credentials init root").finish()
    file = Path(holder.rsplit(maxsplit=1)[-1])
    file.touch(0o600)
    file.write_text("\n".join(world.tool(f"credentials issue root --{holder} {options}").finish()))
    return file


def handle(node: Any, kind: str, name: str) -> Any:
    if kind == "Network":
        return node, name
    types = {"Map": (str, int), "Lock": ()}.get(kind, (int,))
    return getattr(node, kind.lower())(name, *types)


def test_every_operation_takes_its_right(world: World) -> None:
    methods = {
        f"{kind}.{name}"
        for kind in ("Map", "Queue", "Lock", "Locks", "Topic")
        for name, _ in inspect.getmembers(getattr(mosaik, kind), inspect.isfunction)
        if not name.startswith("_")
    }
    assert methods | {"Network.drop"} == {*ROWS, "Map.fenced", "Map.lossy", "Queue.lossy"}
    world.tool(f"server {{n}} --data-dir data --credentials {issue(world, 'server')}")
    admin = world.node(credentials=issue(world, "admin"))
    for service in ("nothing", "read", "write", "work", "manage"):
        if service != "nothing":
            world.tool(f"grant {{n}} --credentials admin {service} --{service} {service}").finish()
        for row in ("Map.insert", "Queue.push", "Topic.publish"):
            ROWS[row][1](handle(admin, row.split(".")[0], service))
        admin.topic(service, int).reset_group("work", "first")
        node = world.node(credentials=issue(world, f"service {service}"))
        for row, (rights, run) in ROWS.items():
            print(service, row)
            if row.startswith("Queue.") and row.endswith("_dead_letters"):
                admin.queue(service, int).push(1)
                admin.queue(service, int).worker().recv(TIMEOUT).reject("no")
            refused = pytest.raises(mosaik.NotAllowedError, match=f"`mosaik grant {service} --")
            with nullcontext() if service in rights else refused:
                run(handle(node, row.split(".")[0], service))
        with pytest.raises(mosaik.NotAllowedError, match="is no admin"):
            node.purge()


def test_every_operation_of_a_machine_takes_its_right(world: World) -> None:
    rows: dict[str, tuple[str, Callable[[Any], object]]] = {
        "version": (f"{READ} audit", lambda it: it.version()),
        "history": ("audit manage", lambda machine: list(machine.history())),
        "query": (READ, lambda it: it.query("oslo")),
        "execute": (WRITE, lambda it: it.execute({"site": "oslo", "celsius": 3})),
        "activate": ("manage", lambda it: it.activate(1)),
        "resume": ("manage", lambda machine: machine.resume()),
    }
    assert {it for it in vars(mosaik.Machine) if not it.startswith("_")} == {*rows}
    server = f"MOSAIK_CREDENTIALS_FILE={issue(world, 'server')}"
    settings = ("MOSAIK_ROLE=keeper:1", "MOSAIK_DATA_DIR=data", server)
    world.start("env", *settings, "python-peer", world.name, "weather")
    issue(world, "admin")
    for service in ("read", "write", "work", "audit", "manage"):
        world.tool(f"grant {{n}} --credentials admin {service} --{service} weather").finish()
        node = world.node(credentials=issue(world, f"service {service}"))
        for rights, run in rows.values():
            refused = pytest.raises(mosaik.NotAllowedError, match=f"`mosaik grant {service} --")
            with nullcontext() if service in rights else refused:
                run(node.machine("weather", timeout=TIMEOUT))


def test_streams_and_functions_take_their_rights(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    world.tool(f"server {{n}} --data-dir data --credentials {issue(world, 'server')}")
    issue(world, "admin")
    world.tool("grant {n} --credentials admin shop --work answer --write news").finish()
    shop, billing = (
        world.node(credentials=issue(world, f"service {it}")) for it in ("shop", "billing")
    )
    shop.serve("answer", lambda: 42)
    producer, consumer = shop.producer("news", int), billing.consumer("news", int)
    caller = billing.caller("answer", timeout=TIMEOUT)
    with pytest.raises(mosaik.NotAllowedError, match="mosaik grant billing --write answer"):
        caller.call()
    eventually(lambda: "mosaik grant billing --read news" in caplog.text)
    assert producer.consumers == 0

    world.tool("grant {n} --credentials admin billing --write answer --read news").finish()
    producer.send(1, TIMEOUT)
    assert consumer.recv(TIMEOUT) == 1
    assert caller.call() == 42


def test_files_come_from_the_environment_and_peers_can_be_required(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def double(number: int) -> int:
        return 2 * number

    files = [
        issue(world, f"service {name}", "--no-servers") for name in ("shop", "billing", "other")
    ]
    with pytest.raises(mosaik.InvalidValueError, match="the root's secret"):
        world.node(credentials="root")
    with pytest.raises(mosaik.InvalidValueError, match="needs a network with credentials"):
        world.node().producer("news", require_service="billing")
    monkeypatch.setenv("MOSAIK_CREDENTIALS_FILE", str(files[0]))
    shop, billing, other = (world.node(credentials=it) for it in (None, *files[1:]))
    shop.serve("double", double, require_service="billing")
    assert billing.caller("double", int, int, require_service="shop").call(2) == 4
    with pytest.raises(mosaik.NotAllowedError):
        other.caller("double", int, int, require_service="shop").call(2)
    refused, admitted = (
        it.consumer("news", int, require_service="shop") for it in (other, billing)
    )
    producer = shop.producer("news", int, require_service=["billing"])
    producer.send(1, TIMEOUT)
    assert admitted.recv(TIMEOUT) == 1
    with pytest.raises((TimeoutError, mosaik.NotAllowedError)):
        refused.recv(1)
