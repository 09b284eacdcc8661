"""Measures mosaik-net beside nats-py and eclipse-zenoh. Run it with `cargo xtask python bench`."""

import argparse
import contextlib
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

SYSTEMS = ["blocking", "asyncio", "nats", "zenoh", "zenoh-direct"]
CASES = ["bytes", "dataclasses", "calls", "start"]
TIMEOUT = 60
# How long a process gets to start listening. Its peer fails if that was too short.
HEAD_START = 1.0


@contextlib.contextmanager
def running(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def measure(system: str, case: str) -> float:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = str(probe.getsockname()[1])
    roles = ("handler", "caller") if case == "calls" else ("consumer", "producer")
    with contextlib.ExitStack() as stack:
        if system == "nats":
            stack.enter_context(
                running("nats-server", "-a", "127.0.0.1", "-p", port, "-l", "/dev/null")
            )
        ends, script = [], str(Path(__file__).with_name("ends.py"))
        for role in roles:
            ends.append(
                stack.enter_context(running(sys.executable, script, system, role, case, port))
            )
            time.sleep(HEAD_START)
        return float(ends[case == "calls"].communicate(timeout=TIMEOUT)[0])


def start_times(rounds: int) -> Iterator[float]:
    """Times whole processes that import the package, join, read a key from a server, and exit."""
    with tempfile.TemporaryDirectory() as data:
        name = Path(data).name
        code = "from mosaik_net.blocking import Network; "
        code += f"n = Network({name!r}, preset='local', role='client')"
        code += "; table = n.map('m', str, int); "
        with running(
            sys.executable,
            "-m",
            "mosaik_net",
            "server",
            "-q",
            "-n",
            name,
            "--role=keeper:1",
            "--data-dir",
            data,
        ):
            subprocess.check_call([sys.executable, "-c", code + "table.insert('k', 1)"])
            for _ in range(rounds):
                started = time.perf_counter()
                subprocess.check_call([sys.executable, "-c", code + "assert table.get('k') == 1"])
                yield time.perf_counter() - started


def report(label: str, samples: list[float], scale: float, unit: str) -> None:
    middle, low, high = (pick(samples) * scale for pick in (statistics.median, min, max))
    print(f"{label:26} {middle:6.0f} {unit} ({low:.0f} to {high:.0f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    options = parser.parse_args()
    if "nats" in options.systems and not shutil.which("nats-server"):
        parser.error("nats-server is not on the PATH; install it, or choose other --systems")
    for case in options.cases:
        if case == "start":
            report(case, list(start_times(4 * options.rounds)), 1e3, "ms")
            continue
        # The systems take turns, so that a slow period of the machine affects all of them.
        rounds = [{it: measure(it, case) for it in options.systems} for _ in range(options.rounds)]
        scale, unit = (1e6, "µs") if case == "calls" else (1e-3, "k/s")
        for system in options.systems:
            report(f"{case}, {system}", [it[system] for it in rounds], scale, unit)


if __name__ == "__main__":
    main()
