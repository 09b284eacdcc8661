# Generated from `_aio/_source.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""What everything that yields items has in common."""

from collections.abc import Callable
from typing import Generic, TypeVar

from .. import _native, _session
from .._errors import ClosedError, EndOfStream
from .._hints import T
from ._waiting import run

_S = TypeVar("_S")


class Source(Generic[T]):
    """An iterator that several tasks or threads can share, and that goes on after an exception."""

    def __init__(self, close: Callable[[], None]) -> None:
        self._close = close
        self._is_closed = False

    def recv(self, timeout: float | None = None) -> T:
        """Waits for the next item. A timeout or a cancellation loses none."""
        raise NotImplementedError

    def close(self) -> None:
        """Stops receiving, and ends the loops over this object."""
        self._is_closed = True
        if not _session.is_forked():
            self._close()

    def __iter__(self: _S) -> _S:
        return self

    def __next__(self) -> T:
        try:
            return self.recv()
        except EndOfStream:
            pass
        except ClosedError:
            if not self._is_closed:
                raise
        raise StopIteration

    def __enter__(self: _S) -> _S:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def take(operation: "_native.Operation[_S | None]", timeout: float | None) -> _S:
    item = run(operation, timeout)
    if item is None:
        raise EndOfStream("there are no more items")
    return item
