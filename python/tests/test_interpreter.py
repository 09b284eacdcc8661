"""Exit, signals, forks and event loops, each in a process of its own and against a Rust peer."""

import re
import signal
import socket

import pytest

from models import OSLO, Reading
from support import TIMEOUT, World


@pytest.mark.parametrize("ending", ["pass", "sys.exit()"])
def test_exit_with_open_handles_delivers_the_last_items(world: World, ending: str) -> None:
    world.rust()
    net = world.client()
    back, lock = net.consumer("readings.back", Reading), net.lock("l")
    script = world.script(f"""
        net = mosaik.blocking.Network(NAME, role="client")
        guard, queue = net.lock("l", lease=600).acquire(), net.queue("q")
        queue.push(1)
        job = queue.worker(lease=600).recv()
        async def echo(reading: Reading) -> Reading:
            return reading
        net.serve("echo", echo)
        net.serve("stuck", lambda: threading.Event().wait())
        def busy():
            caller = net.caller("advise", Reading)
            while True:
                caller.call(OSLO)
        def stuck():
            try:
                net.caller("stuck").call(timeout=600)
            except mosaik.Error:
                pass
        for work in (busy, busy, stuck, net.consumer("silent").recv, net.topic("t").reader().recv):
            threading.Thread(target=work, daemon=True).start()
        async def main():
            global out, waiting
            other = mosaik.Network(NAME)
            other.serve("echo", echo)
            waiting = asyncio.create_task(other.consumer("silent").recv())
            out = other.producer("readings", Reading)
            for number in range(1000):
                await out.send(Reading("oslo", number))
        asyncio.run(main())
        {ending}
    """)
    script.finish()
    assert [back.recv(TIMEOUT).celsius for _ in range(1000)] == list(range(1000))
    assert lock.try_acquire()
    net.queue("q").worker().recv(TIMEOUT).done()


def test_neither_destructors_nor_exit_wait_for_a_frozen_peer(world: World) -> None:
    peer = world.rust()
    script = world.script("""
        import gc
        net = mosaik.blocking.Network(NAME)
        out, table = net.producer("readings", Reading, lossless=True), net.map("records")
        out.send(OSLO)
        print("connected")
        input()
        out.send(OSLO)
        started = time.monotonic()
        del net, out, table
        gc.collect()
        print(time.monotonic() - started)
    """)
    assert script.line() == "connected"
    peer.send_signal(signal.SIGSTOP)
    script.proceed()
    # Dropping Rust's `Network` would take 5 s.
    assert float(*script.finish()) < 4


def test_a_slow_finalization_ends_waiting_threads_without_a_crash(world: World) -> None:
    script = world.script("""
        class Slow:
            def __del__(self, sleep=time.sleep):
                sleep(1.5)
        net, sys.slow = mosaik.blocking.Network(NAME), Slow()
        print("exiting")
    """)
    assert script.finish() == ["exiting"]


def test_ctrl_c_interrupts_every_blocking_wait(world: World) -> None:
    world.rust()
    script = world.script("""
        import signal
        with mosaik.blocking.Network(NAME) as net:
            lock, back = net.lock("report"), net.consumer("readings.back", Reading)
            lock.acquire()
            errors = []
            for wait in (
                back.recv,
                lock.acquire,
                net.wait_closed,
                net.caller("absent", timeout=600).call,
                net.topic("absent", timeout=600).worker("g").recv,
                lambda: net.producer("unheard").send(1),
                lambda: net.map("absent", timeout=600),
            ):
                try:
                    threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT)).start()
                    wait()
                except KeyboardInterrupt as error:
                    errors.append(error)
            net.producer("readings", Reading).send(OSLO)
            print(len(errors), back.recv() == OSLO)
            back.recv()
    """)
    assert script.line() == "7 True"
    script.send_signal(signal.SIGINT)
    script.finish(-signal.SIGINT)


@pytest.mark.parametrize("step", ["items.recv()", "out.send(1)"])
def test_ctrl_c_ends_an_event_loop_that_waits_or_never_needs_to(world: World, step: str) -> None:
    world.rust()
    script = world.script(f"""
        async def main():
            async with mosaik.Network(NAME) as net:
                items, out = net.consumer("readings.back"), net.producer("s", min_consumers=0)
                await net.caller("advise").call(OSLO)
                asyncio.get_running_loop().call_later(0.1, print, "running")
                while True:
                    await {step}
        asyncio.run(main())
    """)
    assert script.line() == "running"
    script.send_signal(signal.SIGINT)
    script.finish(-signal.SIGINT)


def test_the_guides_handler_for_sigterm_lets_running_calls_finish(world: World) -> None:
    script = world.script("""
        import signal
        async def slow():
            os.kill(os.getpid(), signal.SIGTERM)
            await stopping.wait()
            await asyncio.sleep(0.1)
            return 1
        async def main():
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
            async with mosaik.Network(NAME) as net:
                net.serve("slow", slow)
                await stopping.wait()
        stopping = asyncio.Event()
        asyncio.run(main())
    """)
    assert world.node().caller("slow").call(timeout=TIMEOUT) == 1
    script.finish()


def test_timeouts_and_cancellations_swallow_nothing(world: World) -> None:
    world.rust()
    world.server()
    world.script("""
        import random
        random.seed(1)
        async def hastily(source):
            delay = 0.0005
            while True:
                delay *= 1.5
                task = asyncio.create_task(source.recv(random.random() * delay))
                await asyncio.sleep(random.random() * delay)
                task.cancel()
                try:
                    return await task
                except (asyncio.CancelledError, TimeoutError):
                    pass
        async def main():
            net = mosaik.Network(NAME, role="client")
            back, out = net.consumer("readings.back", Reading), net.producer("readings", Reading)
            for number in range(300):
                await out.send(Reading("oslo", number))
                assert (await hastily(back)).celsius == number
            queue, topic = await net.queue("q"), net.topic("t")
            for number in await topic.publish_many(range(30)):
                await queue.push(number)
            reader = topic.reader()
            assert [(await hastily(reader)).value for _ in range(30)] == list(range(30))
            for worker in (queue.worker(lease=600), topic.worker("g", lease=600)):
                done = []
                for _ in range(30):
                    async with await hastily(worker) as job:
                        done.append((job.value, job.attempt))
                assert sorted(done) == [(number, 1) for number in range(30)], done

            started, cancelled = asyncio.Event(), asyncio.Event()
            async def endless():
                try:
                    started.set()
                    await asyncio.Future()
                finally:
                    cancelled.set()
            mosaik.Network(NAME).serve("endless", endless)
            call = asyncio.create_task(net.caller("endless").call(timeout=600))
            await started.wait()
            call.cancel()
            await cancelled.wait()
        asyncio.run(main())
    """).finish()


def test_event_loops_share_handles_in_turn_and_at_once(world: World) -> None:
    world.rust()
    world.script("""
        from concurrent.futures import ThreadPoolExecutor
        net = mosaik.Network(NAME)
        back, out = net.consumer("readings.back", Reading), net.producer("readings", Reading)
        advise = net.caller("advise")
        async def once(number):
            assert (await advise.call(Reading(str(number), 0))).endswith(f" {number}")
            await out.send(Reading("oslo", number))
            return (await back.recv()).celsius
        assert [asyncio.run(once(number)) for number in range(3)] == [0, 1, 2]
        files = len(os.listdir("/dev/fd"))
        with ThreadPoolExecutor(4) as pool:
            assert sorted(pool.map(asyncio.run, map(once, range(200)))) == list(range(200))
        assert len(os.listdir("/dev/fd")) < files + 50
    """).finish()


@pytest.mark.parametrize(
    ("event", "error"), [("os.fork() == 0", "Forked"), ("net.close() is None", "Closed")]
)
def test_every_handle_refuses_after_a_fork_or_close(world: World, event: str, error: str) -> None:
    world.rust()
    lines = world.script(f"""
        with mosaik.blocking.Network(NAME) as net:
            out, back = net.producer("readings", Reading), net.consumer("readings.back", Reading)
            advise, table, lock = net.caller("advise"), net.map("records"), net.lock("report")
            guard, jobs, topic = lock.acquire(), net.queue("jobs"), net.topic("t")
            uses = [back.recv, advise.call, table.size, table.watch().recv, lock.acquire]
            uses += [jobs.worker().recv, topic.status, topic.reader().recv, net.inspect]
            uses += [lambda: out.send(OSLO), lambda: topic.publish(1), lambda: list(back)]
            uses += [lambda: net.map("m"), lambda: net.serve("f", len), lambda: net.consumer("s")]
            if {event}:
                for use in uses:
                    try:
                        use()
                    except mosaik.{error}Error as error:
                        print(error, error.has_run, guard.is_held)
                del uses, out, back, advise, table, jobs, topic
                sys.exit()
            assert os.wait()[1] == 0
            out.send(OSLO)
            assert back.recv() == OSLO and guard.is_held and not lock.try_acquire()
    """).finish()
    assert len(lines) == 15
    assert all(re.search('("spawn".*|network is closed) False False', it) for it in lines), lines


def test_a_child_is_a_node_if_spawned_or_forked_before_the_first_network(world: World) -> None:
    world.rust()
    lines = world.script("""
        import multiprocessing
        def ask():
            try:
                with mosaik.blocking.Network(NAME) as net:
                    print(net.caller("advise").call(OSLO))
            except mosaik.ForkedError:
                print("forked")
        if __name__ == "__main__":
            for method in ("fork", "spawn", "fork"):
                child = multiprocessing.get_context(method).Process(target=ask)
                child.start()
                child.join()
                mosaik.blocking.Network(NAME)
    """).finish()
    assert lines == ["take a coat to oslo"] * 2 + ["forked"]


def test_closing_frees_the_port_and_prefetched_jobs_while_handles_exist(world: World) -> None:
    world.rust()
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    net, other = world.node(role="client", port=port), world.client()
    other.topic("t").publish_many(range(3))
    caller, table, worker = (
        net.caller("advise"),
        net.map("m"),
        net.topic("t").worker("g", prefetch=3, lease=600),
    )
    watch = table.watch()
    caller.call(OSLO), table.size(), watch.recv(), worker.recv().done()
    net.close()
    world.node(port=port)
    with other.topic("t").worker("g").recv(TIMEOUT) as job:
        assert (job.value, job.attempt) == (1, 1)


@pytest.mark.parametrize("thread", [True, False])
def test_gevent_works_with_real_threads_and_is_named_otherwise(world: World, thread: bool) -> None:
    code = f"""if True:
        from gevent import monkey
        monkey.patch_all(thread={thread})
        import mosaik_net as mosaik
        with mosaik.blocking.Network({world.name!r}) as net:
            net.serve("f", lambda it: it + 1)
            print(net.caller("f").call(1))"""
    script = world.start("python", "-c", code)
    assert script.finish(int(thread)) == ([] if thread else ["2"])
    assert ("gevent has replaced" in script.log.read_text()) == thread
