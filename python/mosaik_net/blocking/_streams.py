# Generated from `_aio/_streams.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Producers and consumers."""

from typing import Generic

from .. import _native, _session
from .._errors import GapError
from .._hints import T
from .._logs import log
from ._source import Source, take
from ._waiting import run


class Producer(Generic[T]):
    """Sends the items of a stream. Leaving its `with` block closes it."""

    def __init__(self, handle: _native.Producer) -> None:
        self._handle = handle

    def send(self, item: T, timeout: float | None = None) -> None:
        """Puts an item into the buffer. Waits while that is full, or there are too few consumers.

        After a timeout or a cancellation, the item has not been sent.
        """
        waiting = self._handle.send(item)
        if waiting is not None:
            run(waiting, timeout)

    @property
    def consumers(self) -> int:
        """The number of connected consumers."""
        return self._handle.consumers()

    def close(self, timeout: float | None = None) -> None:
        """Ends the stream. Raises `UndeliveredError` unless every consumer confirms every item."""
        finishing = self._handle.finish()
        if finishing is not None:
            run(finishing, timeout)

    def __enter__(self) -> "Producer[T]":
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if _session.is_forked():
            return
        if _session.is_failure(error):
            self._handle.end_early()
        self.close()


class Consumer(Source[T]):
    """Receives the items of every producer of a stream, in each producer's order."""

    def __init__(
        self, handle: _native.Consumer, name: str, items: _native.Codec, allow_gaps: bool
    ) -> None:
        super().__init__(handle.close)
        self._handle, self._name, self._items, self._allow_gaps = handle, name, items, allow_gaps

    def recv(self, timeout: float | None = None) -> T:
        item: T = self._handle.try_recv()
        while item is ...:
            try:
                item = self._items.decode(take(self._handle.recv(), timeout))
            except GapError as gap:
                if not self._allow_gaps:
                    raise
                log.warning("stream %r: %s", self._name, gap)
        return item

    def __next__(self) -> T:
        item: T = self._handle.try_recv()
        return super().__next__() if item is ... else item
