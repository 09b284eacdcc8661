"""Awaits native operations in whichever event loop is running."""

import asyncio
import weakref
from typing import TypeVar

from . import _native

_T = TypeVar("_T")


class _Waiters:
    """The waiting operations of one loop, which owns this object until it is closed."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        # Keeps the loop's id from being reused while it is a key in `_by_loop`.
        self._loop = loop
        self.wakeups = _native.Wakeups()
        self.futures: dict[int, asyncio.Future[None]] = {}
        try:
            loop.add_reader(self.wakeups.fileno(), self._wake)
        except NotImplementedError:
            raise RuntimeError("mosaik needs a SelectorEventLoop, or the blocking API") from None

    def _wake(self) -> None:
        for key in self.wakeups.take():
            future = self.futures.get(key)
            if future is not None and not future.done():
                future.set_result(None)


_by_loop: weakref.WeakValueDictionary[int, _Waiters] = weakref.WeakValueDictionary()


async def run(operation: "_native.Operation[_T]", timeout: float | None = None) -> _T:
    loop, key = asyncio.get_running_loop(), id(operation)
    waiters = _by_loop.get(id(loop))
    if waiters is None:
        waiters = _by_loop[id(loop)] = _Waiters(loop)
    try:
        result = operation.poll(waiters.wakeups, key, timeout)
        while result is ...:
            woken = waiters.futures[key] = loop.create_future()
            await woken
            result = operation.resume(waiters.wakeups, key, timeout)
        return result
    finally:
        waiters.futures.pop(key, None)
        # A traceback may keep the operation alive, and with it a turn at its handle.
        operation.cancel()
