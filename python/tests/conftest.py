"""Gives each test a network of its own, and runs each `async` test against both APIs."""

import asyncio
import inspect
import os
import runpy
import secrets
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import mosaik_net as mosaik
from support import World

unasync = runpy.run_path(str(Path(__file__).parents[1] / "unasync.py"))["unasync"]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if inspect.iscoroutinefunction(metafunc.function):
        metafunc.parametrize("api", ["asyncio", "blocking"])


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    test = pyfuncitem.function
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    if pyfuncitem.funcargs["api"] == "asyncio":
        asyncio.run(test(**arguments))
    else:
        lines, first = inspect.getsourcelines(test)
        source, names = "\n" * (first - 1) + unasync("".join(lines)), dict(test.__globals__)
        exec(compile(source, test.__code__.co_filename, "exec"), names)
        names[test.__name__](**arguments)
    return True


@pytest.fixture
def api() -> str:
    return "blocking"


@pytest.fixture
def world(api: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    # The path of a socket must be shorter than `tmp_path` is.
    with tempfile.TemporaryDirectory() as runtime:
        monkeypatch.setenv("MOSAIK_RUNTIME_DIR", runtime)
        monkeypatch.setenv("MOSAIK_PRESET", "local")
        for variable in ("MOSAIK_NETWORK_KEY", "MOSAIK_NETWORK_KEY_FILE", "MOSAIK_OPEN"):
            monkeypatch.delenv(variable, raising=False)
        monkeypatch.setenv("PYTHONUNBUFFERED", "1")
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent))
        monkeypatch.setenv("PATH", sysconfig.get_path("scripts"), prepend=os.pathsep)
        monkeypatch.chdir(tmp_path)
        world = World(secrets.token_hex(8), mosaik if api == "asyncio" else mosaik.blocking)
        yield world
        world.close()
