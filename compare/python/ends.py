"""One process of a measurement: `ends.py SYSTEM ROLE CASE PORT`.

A consumer prints items per second, and a caller its median in seconds. The others run until killed.
"""

import asyncio
import itertools
import json
import os
import statistics
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import nats
import zenoh

import mosaik_net as mosaik

SYSTEM, ROLE, CASE, PORT = sys.argv[1:]
WARM_UP, DURATION = 1.0, 3.0
BLOB, REQUEST = os.urandom(1024), os.urandom(64)


@dataclass
class Reading:
    site: str
    sequence: int
    celsius: float


IS_TYPED = CASE == "dataclasses"
HINT: Any = Reading if IS_TYPED else bytes
ITEMS: Any = (
    (Reading("harbour", it, 21.5) for it in itertools.count())
    if IS_TYPED
    else itertools.repeat(BLOB)
)
# `vars` is several times as fast as `dataclasses.asdict`.
ENCODED = (json.dumps(vars(it)).encode() for it in ITEMS) if IS_TYPED else ITEMS


def meter() -> Callable[[], None]:
    """Returns the function to call after each item or call. It prints the result and exits."""
    step = 1000 if ROLE == "consumer" else 1
    left, times = step, list[float]()

    def tick() -> None:
        nonlocal left
        left -= 1
        if left:
            return
        left = step
        times.append(time.perf_counter())
        if times[-1] > times[0] + WARM_UP + DURATION:
            spans = [b - a for a, b in itertools.pairwise(times) if a > times[0] + WARM_UP]
            print(
                step / statistics.fmean(spans) if ROLE == "consumer" else statistics.median(spans),
                flush=True,
            )
            os._exit(0)

    return tick


tick = meter()


def mosaik_blocking() -> None:
    def echo(request: bytes) -> bytes:
        return request

    net = mosaik.blocking.Network(f"bench {PORT}", preset="local")
    if ROLE == "producer":
        producer = net.producer("s", HINT, lossless=True)
        for item in ITEMS:
            producer.send(item)
    elif ROLE == "consumer":
        for _ in net.consumer("s", HINT):
            tick()
    elif ROLE == "caller":
        caller = net.caller("f", bytes, bytes)
        while caller.call(REQUEST) == REQUEST:
            tick()
    else:
        net.serve("f", echo)
        net.wait_closed()


async def mosaik_asyncio() -> None:
    async def echo(request: bytes) -> bytes:
        return request

    net = mosaik.Network(f"bench {PORT}", preset="local")
    if ROLE == "producer":
        producer = net.producer("s", HINT, lossless=True)
        for item in ITEMS:
            await producer.send(item)
    elif ROLE == "consumer":
        async for _ in net.consumer("s", HINT):
            tick()
    elif ROLE == "caller":
        caller = net.caller("f", bytes, bytes)
        while await caller.call(REQUEST) == REQUEST:
            tick()
    else:
        net.serve("f", echo)
        await net.wait_closed()


async def nats_py() -> None:
    async def receive(message: Any) -> None:
        if IS_TYPED:
            Reading(**json.loads(message.data))
        tick()

    async def echo(message: Any) -> None:
        await message.respond(message.data)

    client = await nats.connect(f"nats://127.0.0.1:{PORT}")
    if ROLE == "producer":
        for data in ENCODED:
            await client.publish("s", data)
    elif ROLE == "caller":
        while (await client.request("s", REQUEST, timeout=10)).data == REQUEST:
            tick()
    else:
        await client.subscribe("s", cb=receive if ROLE == "consumer" else echo)
        await asyncio.Event().wait()


def eclipse_zenoh() -> None:
    def receive(sample: Any) -> None:
        data = sample.payload.to_bytes()
        if IS_TYPED:
            Reading(**json.loads(data))
        tick()

    def echo(query: Any) -> None:
        with query:
            query.reply("s", query.payload.to_bytes())

    address, listens = [f"tcp/127.0.0.1:{PORT}"], ROLE in ("consumer", "handler")
    settings = {
        "scouting": {"multicast": {"enabled": False}},
        "listen": {"endpoints": address if listens else []},
        "connect": {"endpoints": [] if listens else address},
    }
    session: Any = zenoh.open(zenoh.Config.from_json5(json.dumps(settings)))
    if ROLE == "producer":
        publisher = session.declare_publisher("s", congestion_control=zenoh.CongestionControl.BLOCK)
        for data in ENCODED:
            publisher.put(data)
    elif ROLE == "caller":
        querier = session.declare_querier("s", consolidation=zenoh.ConsolidationMode.NONE)
        while querier.get(payload=REQUEST).recv().ok.payload.to_bytes() == REQUEST:
            tick()
    else:
        declare = session.declare_subscriber if ROLE == "consumer" else session.declare_queryable
        callback = receive if ROLE == "consumer" else echo
        # A direct callback runs on Zenoh's own thread, which saves a handover.
        with declare("s", zenoh.handlers.Callback(callback, indirect=SYSTEM == "zenoh")):
            threading.Event().wait()


if SYSTEM.startswith("zenoh"):
    eclipse_zenoh()
elif SYSTEM == "blocking":
    mosaik_blocking()
else:
    asyncio.run(nats_py() if SYSTEM == "nats" else mosaik_asyncio())
