"""Passes the library's log events to the loggers below `mosaik_net`."""

import contextlib
import logging
import threading

from . import _errors, _native

log = logging.getLogger("mosaik_net")

_LEVEL_INTERVAL = 1.0
_FLUSH_TIMEOUT = 2.0
_started = threading.Lock()
_flushing = threading.RLock()


def start() -> None:
    _native.set_log_level(log.getEffectiveLevel())
    if _started.acquire(blocking=False):
        threading.Thread(target=_follow, name="mosaik logging", daemon=True).start()


def _follow() -> None:
    while True:
        with contextlib.suppress(_errors.TimeoutError):
            _native.logged().wait(_LEVEL_INTERVAL)
        with _flushing:
            _native.set_log_level(log.getEffectiveLevel())
            _flush()


def _flush() -> None:
    records, dropped = _native.take_logs()
    for level, module, message in records:
        logging.getLogger(".".join([log.name, *module.split("::")[1:2]])).log(level, "%s", message)
    if dropped:
        log.warning("dropped %d log records while the interpreter was busy", dropped)


def finish() -> None:
    """Logs the last events, and keeps the thread from writing during finalization."""
    if _flushing.acquire(timeout=_FLUSH_TIMEOUT):
        _flush()
