"""Calling and serving functions, and their tickets."""

import asyncio
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import mosaik_net as mosaik
from models import OSLO, NewReading, Reading
from support import TIMEOUT, World, eventually


async def test_python_calls_rust(world: World) -> None:
    world.rust()
    net = world.node()
    assert await net.caller("advise", Reading, str).call(OSLO) == "take a coat to oslo"
    with pytest.raises(mosaik.ApplicationError) as cold:
        await net.caller("advise").call({"site": "space", "celsius": -300})
    assert (cold.value.value, cold.value.has_run) == ("that is below absolute zero", True)
    with pytest.raises(mosaik.InvalidValueError, match="celsius: expected f64"):
        await net.caller("advise").call({"site": "rome", "celsius": "warm"})
    with pytest.raises(mosaik.WrongTypeError, match="returns text"):
        await net.caller("advise", Reading, int).call(OSLO)


async def test_a_handlers_outcome_reaches_callers_in_both_languages(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(reading: Reading) -> str:
        if reading.site in ("refused", "wrong error"):
            raise mosaik.ApplicationError(7 if reading.site == "refused" else -7)
        return {"oslo": "fine", "wrong response": 7, "who": mosaik.current_caller()}[reading.site]

    world.rust()
    world.node().serve("python", handle, error=mosaik.u32)
    net = world.node()
    direct, relay = net.caller("python", Reading), net.caller("relay", Reading)
    for site in ("absent", "wrong error", "wrong response"):
        assert "HandlerFailure" in await relay.call(Reading(site, 0))
        with pytest.raises(mosaik.HandlerFailure) as failed:
            await direct.call(Reading(site, 0))
        assert failed.value.has_run is None
    assert await relay.call(OSLO) == 'Ok("fine")'
    assert await relay.call(Reading("refused", 0)) == "Err(Application(7))"
    assert await direct.call(Reading("who", 0)) == net.id
    assert "KeyError: 'absent'" in caplog.text
    assert "panicked" not in caplog.text


async def test_a_generator_streams_its_responses(world: World) -> None:
    async def count(end: int):  # noqa: ANN202
        for number in range(abs(end)):
            yield number
        if end < 0:
            raise KeyError

    world.node().serve("count", count)
    caller = world.node().caller("count")
    assert [it async for it in caller.stream(300)] == list(range(300))
    with pytest.raises(mosaik.HandlerFailure):
        [it async for it in caller.stream(-3)]
    with pytest.raises(mosaik.WrongTypeError, match="use `stream`"):
        await caller.call(1)


async def test_a_request_without_a_hint_is_checked_against_the_current_handler(
    world: World,
) -> None:
    def old(reading: Reading) -> float:
        return reading.celsius

    def new(reading: NewReading) -> float:
        return reading.wind

    net, windy = world.node(), {**vars(OSLO), "wind": 9}
    caller = net.caller("f")
    async with net.serve("f", old):
        assert await caller.call(vars(OSLO)) == OSLO.celsius
        with pytest.raises(mosaik.InvalidValueError, match="wind: unknown field"):
            await caller.call(windy)
    net.serve("f", new)
    assert await caller.call(windy) == 9


def test_wrapped_coroutines_and_generators_are_served(world: World) -> None:
    world.script("""
        import functools
        def traced(function):
            return functools.wraps(function)(lambda request: function(request))
        async def double(number: int) -> int:
            await asyncio.sleep(0)
            return 2 * number
        async def count(end: int):
            for number in range(end):
                yield number
        async def main():
            net = mosaik.Network(NAME)
            net.serve("wrapped", traced(double))
            net.serve("lambda", lambda it: double(it))
            net.serve("count", traced(count))
            await net.wait_closed()
        asyncio.run(main())
    """)
    net = world.node()
    assert [net.caller(it).call(2) for it in ("wrapped", "lambda")] == [4, 4]
    assert list(net.caller("count").stream(2)) == [0, 1]


async def test_a_handler_that_exits_or_is_cancelled_is_logged(
    world: World, caplog: pytest.LogCaptureFixture
) -> None:
    net = world.node()

    async def cancelled() -> None:
        raise asyncio.CancelledError

    for name, handler in (("exits", lambda: sys.exit("no")), ("cancelled", cancelled)):
        net.serve(name, handler)
        with pytest.raises(mosaik.HandlerFailure):
            await net.caller(name).call()
        assert f"the handler of {name!r}" in caplog.text


def test_concurrent_calls_go_to_different_processes(world: World) -> None:
    barrier, nodes = threading.Barrier(2, timeout=TIMEOUT), [world.node(), world.node()]
    for net in nodes:
        net.serve("f", lambda waits, it=net.id: (waits and barrier.wait(), it)[1])
    caller, seen = world.node().caller("f"), set()
    eventually(lambda: seen.add(caller.call(False)) or len(seen) == 2)
    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(caller.call, True)
        eventually(lambda: barrier.n_waiting)
        assert {caller.call(True), first.result()} == seen


async def test_errors_tell_whether_the_call_may_have_run(world: World) -> None:
    caller = world.node().caller("f")
    with pytest.raises(mosaik.UnavailableError) as absent:
        await caller.call("pass", timeout=0.1)
    world.script("""
        net = mosaik.blocking.Network(NAME)
        actions = {"pass": int, "hang": threading.Event().wait, "die": lambda: os._exit(1)}
        net.serve("f", lambda name: actions[name]())
        net.wait_closed()
    """)
    await caller.call("pass")
    with pytest.raises(TimeoutError) as late:
        await caller.call("hang", timeout=1)
    with pytest.raises(mosaik.UnknownOutcomeError) as lost:
        await caller.call("die", timeout=TIMEOUT)
    assert [it.value.has_run for it in (absent, late, lost)] == [False, None, None]


def test_threads_serve_up_to_the_limit_and_finish_before_closing(world: World) -> None:
    net, barrier, threads = world.node(), threading.Barrier(5, timeout=TIMEOUT), set()

    def meet() -> int:
        threads.add(threading.get_ident())
        return barrier.wait()

    handler, caller = net.serve("meet", meet, concurrency=4), world.node().caller("meet")
    with ThreadPoolExecutor(9) as pool:
        calls = [pool.submit(caller.call) for _ in range(8)]
        barrier.wait()
        eventually(lambda: barrier.n_waiting == 4)
        closing = pool.submit(handler.close)
        barrier.wait()
        assert all(it.result() in range(5) for it in calls)
        closing.result()
    assert len(threads) == 4
    net.serve("meet", lambda: -1)
    assert caller.call() == -1


async def test_tickets_admit_peers_by_the_tools_rules(world: World) -> None:
    keys = world.tool("ticket key --id 1 office.key").finish()
    Path("office.jwks").write_text("\r\n".join(keys), "utf-16")
    rule = mosaik.Jwt("office.jwks", issuer="office", claims={"level": 2}, max_lifetime=7200)
    world.tool(
        "serve {n} f --require-caller-ticket "
        "keys=office.jwks,issuer=office,claim=level=2,max-lifetime=2h -- cat"
    )

    def issue(peer: str, level: int = 2) -> str:
        return mosaik.issue_ticket(
            "office.key", peer, expires_in=3600, issuer="office", claims={"level": level}
        )

    (identity,) = world.tool("id --create --identity-file ada.id").finish()
    Path("ada.jwt").write_text(f"Bearer {issue(identity)}\r\n", "utf-8-sig")
    ada, other = world.node(identity_file="ada.id", ticket_file=Path("ada.jwt")), world.node()
    assert await ada.caller("f", str, require_caller_ticket=rule).call("hi") == "hi"

    out, items = ada.producer("s", int, require_ticket=rule), other.consumer("s", int)
    ada.serve("g", lambda: 1, require_ticket=rule)
    await ada.map("m", keep=True, require_writer_ticket=rule)
    table = await other.map("m", require_writer_ticket=rule)
    other.add_ticket(issue(other.id, level=1))
    with pytest.raises(mosaik.NotAllowedError):
        await other.caller("g", require_ticket=rule).call(timeout=5)
    with pytest.raises(mosaik.NotAllowedError):
        await table.insert("a", 1)
    assert out.consumers == 0
    other.add_ticket(issue(other.id))
    await out.send(1, TIMEOUT)
    assert await items.recv(TIMEOUT) == await other.caller("g", require_ticket=rule).call()
    await table.insert("a", 1)

    mosaik.Jwt("office.jwks", peer_claim="nonce", audience="shop")
    mosaik.Jwt("office.jwks", peer_claim="nonce", allow_any_account=True)
    for unsafe in (
        mosaik.Jwt,
        lambda: mosaik.Jwt("office.jwks", issuer=None),
        lambda: mosaik.Jwt("office.jwks", subject=""),
        lambda: mosaik.Jwt("office.jwks", peer_claim="nonce", issuer="office"),
        lambda: mosaik.Jwt("office.jwks", peer_claim="aud", audience="shop"),
        lambda: ada.producer("t", require_ticket=None),
    ):
        with pytest.raises(mosaik.InvalidValueError):
            unsafe()


async def test_a_repeat_with_a_key_runs_on_no_other_handler(world: World) -> None:
    runs: list[int] = []

    def charge(order: int) -> int:
        runs.append(order)
        return len(runs)

    net = world.node()
    first = world.node().serve("charge", charge)
    for order in range(8):
        await net.caller("charge", int, int).call(order, key=str(order), timeout=TIMEOUT)
    net.serve("charge", charge)
    caller = net.caller("charge", int, int)
    await first.close()
    for order in range(8):
        with pytest.raises(mosaik.UnknownOutcomeError):
            await caller.call(order, key=str(order), timeout=1)
    assert await caller.call(8, key="8") == 9
