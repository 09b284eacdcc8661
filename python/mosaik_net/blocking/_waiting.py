"""How the handles in this package wait. `_aio/_waiting.py` is the counterpart."""

import asyncio
import threading
from typing import TypeVar

from .. import _native

_T = TypeVar("_T")

IS_ASYNC = False
current_owner = threading.current_thread


def run(operation: "_native.Operation[_T]", timeout: float | None = None) -> _T:
    return operation.wait(timeout)


def handler_loop() -> asyncio.AbstractEventLoop | None:
    """Returns `None`, because a blocking call would stall a handler in its own thread's loop."""
    return None
