"""How the handles in this package wait. `blocking/_waiting.py` is the counterpart."""

import asyncio

from .._loop import run as run

IS_ASYNC = True
current_owner = asyncio.current_task


def handler_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
