"""The exceptions. `crates/python/src/failure.rs` raises them by name."""

import asyncio
import builtins
import sys
from typing import Any


class Error(Exception):
    """The base of all of mosaik's exceptions."""

    has_run: bool | None = False
    """Whether the operation took effect. `None` means that it may have, even later."""


class ApplicationError(Error):
    """A function's own error. A handler raises it, and the caller gets it with its `value`."""

    has_run = True

    def __init__(self, value: Any) -> None:
        super().__init__(value)
        self.value = value


class HandlerFailure(Error):
    """A handler raised another exception, or returned a value that does not fit its type."""


class InvalidValueError(Error, ValueError):
    """A value does not fit its type or exceeds a limit, or a setting is invalid."""

    path: str = ""
    """The field at fault, such as `items[2].price`."""


class IdReusedError(InvalidValueError):
    """An earlier item of the topic has this id, and another key or value.

    If this was a retry of that item, it is already stored. Only a different item needs a new id.
    The order of a dictionary's entries is part of the value, because readers get that order.
    """

    offset: int
    """The earlier item's offset."""


class ConflictError(Error):
    """A topic does not end where a batch expects."""

    next: int
    """The offset that the topic's next item will get."""


class DisplacedError(Error):
    """A merge has discarded acknowledged writes. This call has not run, and can be repeated."""


class SkippedError(Error):
    """A machine has panicked at a command, so all its members have skipped the command."""


class UnreadableError(Error):
    """One received value cannot be converted to this program's type."""

    path: str = ""


class WrongTypeError(Error):
    """This program's types are incompatible with those of a peer, or of stored data."""


if sys.version_info >= (3, 11):
    _Timeout = builtins.TimeoutError
else:

    class _Timeout(builtins.TimeoutError, asyncio.TimeoutError):
        pass


class TimeoutError(Error, _Timeout):
    """The `timeout` has passed."""


class UnavailableError(Error):
    """No handler or server was found in time."""


class UnknownOutcomeError(Error):
    """Contact was lost after the request had been sent, or only some shards were activated."""


class NotAllowedError(Error):
    """This node lacks a ticket or a grant, or states other ticket rules than its peers."""


class NotFoundError(Error):
    """The topic or consumer group does not exist."""


class FullError(Error):
    """A topic, queue, handler or server has no room."""


class LeaseLostError(Error):
    """A job or lock is no longer this program's, or its fencing token is out of date."""


class GapError(Error):
    """Items were lost. Receiving again continues with the others."""

    missed: int | None = None
    """The number of lost items, if it is known."""


class UndeliveredError(Error):
    """A producer has closed, and a consumer lacks some of its items."""

    missed: int | None = None


class EndOfStream(Error, EOFError):
    """`recv` was called after the last item. A loop simply ends there."""


class ClosedError(Error):
    """The handle or its network is closed."""


class ForkedError(Error, RuntimeError):
    """This process was forked from one in which mosaik was running."""
