"""What a running node owns, and closing it when the interpreter exits."""

import atexit
import contextlib
import os
import sys
import time
import weakref
from pathlib import Path
from typing import Protocol

from . import _errors, _logs, _native

# How long running calls get when their network closes, as in Rust.
_DRAIN_TIMEOUT = 3.0
_EXIT_TIMEOUT = 10.0


class _Producer(Protocol):
    _handle: _native.Producer


class Session:
    """Keeps handlers and locks alive, so that garbage collection never ends them."""

    def __init__(self, name: str, settings: dict[str, object]) -> None:
        global _process
        check_threads()
        _logs.start()
        _process = os.getpid()
        self.node = _native.Node.start(name, settings).wait()
        self.handlers: set[_native.Handler] = set()
        self.guards: set[_native.Guard] = set()
        self.producers: weakref.WeakSet[_Producer] = weakref.WeakSet()
        running.add(self)

    def abort_streams(self) -> None:
        """Keeps consumers from taking the streams of a failed program for complete."""
        for producer in list(self.producers):
            producer._handle.end_early()

    def stop_handlers(self) -> list["_native.Operation[None]"]:
        return [handler.stop(_DRAIN_TIMEOUT) for handler in list(self.handlers)]

    def close(self) -> None:
        """Closes the node without an event loop."""
        try:
            for stopped in self.stop_handlers():
                # A coroutine's loop may have ended already.
                with contextlib.suppress(_errors.TimeoutError):
                    stopped.wait(_DRAIN_TIMEOUT)
        finally:
            self.node.close()
        self.node.closed().wait()
        running.discard(self)


running: set[Session] = set()
_process: int | None = None
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_native.note_fork)


def check_threads() -> None:
    """Refuses green threads, because one that waits in the native module stops all others."""
    for module, test, patched in [
        ("gevent.monkey", "is_module_patched", "threading"),
        ("eventlet.patcher", "is_monkey_patched", "thread"),
    ]:
        if module in sys.modules and getattr(sys.modules[module], test)(patched):
            raise _errors.Error(
                f"mosaik needs real threads, but {module.split('.')[0]} has replaced them. Patch "
                "with thread=False, or use threaded or asyncio workers, such as gunicorn's gthread"
            )


def is_forked() -> bool:
    return _process != os.getpid()


def is_failure(error: BaseException | None) -> bool:
    """Returns whether a `with` block was left by anything but its end or `sys.exit(0)`."""
    return bool(error.code) if isinstance(error, SystemExit) else error is not None


def program_name() -> str:
    script = Path(getattr(sys.modules.get("__main__"), "__file__", None) or "python")
    return script.parent.name if script.stem == "__main__" else script.stem


@atexit.register
def _close_all() -> None:
    if is_forked():
        return
    _native.begin_exit()
    deadline, sessions = time.monotonic() + _EXIT_TIMEOUT, list(running)
    try:
        for stopped in [it for session in sessions for it in session.stop_handlers()]:
            # A handler whose `close` was interrupted has that call's longer timeout.
            with contextlib.suppress(_errors.TimeoutError):
                stopped.wait(_DRAIN_TIMEOUT)
        for session in sessions:
            # Outside a prompt, only an uncaught exception sets `last_value`.
            if hasattr(sys, "last_value") and not hasattr(sys, "ps1"):
                session.abort_streams()
            session.node.close()
        for session in sessions:
            session.node.closed().wait(max(0, deadline - time.monotonic()))
    except (_errors.TimeoutError, KeyboardInterrupt):
        _logs.log.warning("exiting before the network has closed; undelivered items are lost")
    finally:
        _logs.finish()
