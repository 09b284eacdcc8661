"""The nodes and processes of one test."""

import asyncio
import os
import queue
import signal
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import mosaik_net as mosaik

TIMEOUT = 60 * float(os.environ.get("TIME_FACTOR", "1"))
ROOT = Path(__file__).resolve().parents[2]

# A shell starts background jobs with SIGINT ignored, and their children would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition never came true"
        time.sleep(0.05)


class Process(subprocess.Popen[str]):
    def __init__(self, command: list[str], log: Path) -> None:
        self.log = log
        with log.open("w") as errors:
            super().__init__(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True
            )
        self._lines: queue.Queue[str | None] = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        with self.stdout:
            for line in self.stdout:
                self._lines.put(line.rstrip("\n"))
        self._lines.put(None)

    def line(self) -> str | None:
        return self._lines.get(timeout=TIMEOUT)

    def proceed(self) -> None:
        """Lets the script's `input()` return."""
        print(file=self.stdin, flush=True)

    def finish(self, code: int = 0) -> list[str]:
        """Returns the remaining output of a process that must end with `code`, and not crash."""
        lines = list(iter(self.line, None))
        assert self.wait(TIMEOUT) == code, self.log.read_text()
        for sign in ("panicked", "Fatal Python error", *(["Traceback"] if code == 0 else [])):
            assert sign not in self.log.read_text(), self.log.read_text()
        return lines


class World:
    def __init__(self, name: str, api: ModuleType) -> None:
        self.name, self._api = name, api
        self._nodes: list[Any] = []
        self._processes: list[Process] = []

    def node(self, **settings: Any) -> mosaik.Network:
        self._nodes.append(self._api.Network(self.name, **settings))
        return self._nodes[-1]

    def start(self, *command: str) -> Process:
        self._processes.append(Process(list(command), Path(f"{len(self._processes)}.log")))
        return self._processes[-1]

    def tool(self, arguments: str) -> Process:
        return self.start("mosaik", *arguments.format(n=f"-n {self.name}").split())

    def rust(self) -> Process:
        """Starts `crates/python/peer.rs`."""
        return self.start("python-peer", self.name)

    def server(self) -> Process:
        return self.tool("server {n} --role keeper:1 --data-dir data")

    def client(self) -> mosaik.Network:
        """Starts a server, and returns a node that uses it."""
        self.server()
        return self.node(role="client")

    def script(self, code: str) -> Process:
        file = Path(f"script{len(self._processes)}.py")
        imports = "import asyncio, os, sys, threading, time\nimport mosaik_net as mosaik\n"
        file.write_text(
            f"{imports}from models import *\nNAME = {self.name!r}\n{textwrap.dedent(code)}"
        )
        return self.start(sys.executable, str(file))

    def close(self) -> None:
        try:
            for node in self._nodes:
                if closing := node.close():
                    asyncio.run(closing)
        finally:
            for process in self._processes:
                process.kill()
                process.wait()
                process.stdin.close()
                print(process.args, process.log.read_text()[-3000:])
