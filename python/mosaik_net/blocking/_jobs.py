# Generated from `_aio/_jobs.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""What the jobs of queues and topics have in common."""

import contextlib
from typing import Generic, TypeVar

from .. import _native
from .._errors import (
    ClosedError,
)
from .._hints import T
from ._waiting import run

_J = TypeVar("_J")


def _text(error: object) -> str:
    """Replaces the lone surrogates that names of files can have."""
    return str(error).encode(errors="backslashreplace").decode()


class Job(Generic[T]):
    """Work that is leased to this process, which renews the lease until the job ends.

    Leaving its `with` block calls `done`. An exception calls `retry` instead, with its type as
    the error, and a cancellation or Ctrl-C calls `release`. Each ending raises `LeaseLostError` if
    it comes too late.
    """

    def __init__(self, handle: _native.Job, value: T, attempt: int) -> None:
        self._handle = handle
        self.value = value
        self.attempt = attempt
        """Which attempt this is, starting at 1."""
        handle.begin()

    @property
    def is_held(self) -> bool:
        """Whether the lease is known to last."""
        return self._handle.is_held()

    def done(self) -> None:
        """Completes the job."""
        run(self._handle.done())

    def retry(self, after: float | None = None, *, error: object = None) -> None:
        """Fails this attempt. The job returns after this many seconds, or the worker's backoff.

        `pending` shows the first 512 bytes of `error` as text.
        """
        run(self._handle.retry(after, None if error is None else _text(error)))

    def release(self) -> None:
        """Hands the job back at once, without counting this attempt."""
        run(self._handle.release())

    def reject(self, reason: str = "rejected by a worker") -> None:
        """Makes the job a dead letter. `pending` shows the first 512 bytes of the reason."""
        run(self._handle.reject(reason))

    def __enter__(self: _J) -> _J:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if not self._handle.is_open():
            return
        if error is None:
            return self.done()
        # The verdict goes out in the background, so that no other error can hide this one.
        with contextlib.suppress(ClosedError):
            if isinstance(error, Exception | SystemExit):
                # The message may have the job's data, or a secret.
                self._handle.retry(None, _text(type(error).__qualname__))
            else:
                self._handle.release()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.value!r}, attempt {self.attempt}>"
