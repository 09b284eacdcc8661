# Generated from `_aio/_machines.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Clients of machines."""

import json
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any, Generic, Literal

from .. import _native
from .._arguments import write_id
from .._errors import InvalidValueError, UnreadableError
from .._hints import A, Q, R, T
from .._results import Recorded
from ._waiting import run

_NOTHING: Any = None
_MAX_VERSION = 2**32 - 1
_EPOCH = datetime.fromtimestamp(0, timezone.utc)
_MILLISECOND = timedelta(milliseconds=1)
#: A version's number, and a request without the fields that this version lacks.
_Reduced = tuple[int, _native.Data]


def _key(key: object) -> str | None:
    if key is None or isinstance(key, str):
        return key
    raise InvalidValueError(f"the key of a shard is text, not {key!r}")


def _reduced(
    codec: _native.Codec, data: _native.Data, found: tuple[_Reduced, _native.Data] | None
) -> _Reduced | None:
    """Returns the reduced request, if the fields that it lacks have their defaults in `data`."""
    if found is None:
        return None
    reduced, read_back = found
    try:
        return reduced if codec.encode(codec.decode(read_back)).is_same(data) else None
    except UnreadableError:
        return None


def _send(
    codec: _native.Codec,
    value: object,
    send: Callable[[_native.Data, _Reduced | None], "_native.Operation[_native.Data]"],
    reduce: Callable[[_native.Data], tuple[_Reduced, _native.Data] | None],
) -> _native.Data:
    """Sends a request. Fields that the active version lacks are left out if they have defaults."""
    data = codec.encode(value)
    first = _reduced(codec, data, reduce(data))
    try:
        return run(send(data, first))
    except InvalidValueError:
        second = _reduced(codec, data, reduce(data))
        if second is None or (first is not None and first[0] == second[0]):
            raise
    return run(send(data, second))


class History(Generic[T, R]):
    """Iterates over the commands that a machine has applied.

    Where commands are missing, this raises `GapError` once, and then continues after them.
    """

    def __init__(
        self, handle: _native.History, commands: _native.Codec, outcomes: _native.Codec
    ) -> None:
        self._handle, self._commands, self._outcomes = handle, commands, outcomes

    def __iter__(self) -> "History[T, R]":
        return self

    def __next__(self) -> Recorded[T, R]:
        found = run(self._handle.next())
        if found is None:
            raise StopIteration
        text, command, outcome = found
        fields = json.loads(text)
        return Recorded(
            time=_EPOCH + fields.pop("time_ms") * _MILLISECOND,
            command=self._commands.decode(command),
            outcome=None if outcome is None else self._outcomes.decode(outcome),
            **fields,
        )

    @property
    def begins_after(self) -> datetime | None:
        """The time up to which the history lacks commands, as far as reading has shown."""
        seconds = self._handle.begins_after()
        return None if seconds is None else datetime.fromtimestamp(seconds, timezone.utc)


class Machine(Generic[T, R, Q, A]):
    """Executes commands and queries on a machine whose members a Rust program runs."""

    def __init__(self, handle: _native.Machine, codecs: list[_native.Codec]) -> None:
        self._handle = handle
        self._commands, self._outcomes, self._queries, self._answers = codecs

    def execute(
        self, command: T, *, id: str | bytes | None = None, key: str | None = None
    ) -> R:
        """Returns the command's outcome, once a majority of the voters has stored it.

        A repeat of an `id` within two minutes or the last 100,000 ids is not applied, and gets the
        first outcome. Another command with that id raises `InvalidValueError`.

        `key` chooses the shard, unless the machine routes the command by a key of its own.
        A command at which the machine panics raises `SkippedError`.
        """
        given = None if id is None else write_id(id)
        data = _send(
            self._commands,
            command,
            lambda data, reduced: self._handle.execute(data, reduced, given, _key(key)),
            self._handle.reduce_command,
        )
        try:
            outcome: R = self._outcomes.decode(data)
        except UnreadableError as error:
            error.has_run = True
            raise
        return outcome

    def query(self, query: Q = _NOTHING, *, key: str | None = None) -> A:
        """Answers from a state that reflects every command that has returned before.

        `key` chooses the shard, unless the machine routes the query by a key of its own.
        """
        data = _send(
            self._queries,
            query,
            lambda data, reduced: self._handle.query(data, reduced, _key(key)),
            self._handle.reduce_query,
        )
        answer: A = self._answers.decode(data)
        return answer

    def history(
        self,
        start: Literal["first", "now"] | int | datetime = "first",
        *,
        shard: int | None = None,
        key: str | None = None,
        sender: str | None = None,
        named: str | None = None,
        follow: bool = False,
    ) -> History[T, R]:
        """Returns the commands from a time on, or from an index of one `shard`.

        `sender` selects a service's commands, and `named` one variant. With `follow`, the iteration
        waits for new commands. With credentials, this needs the right `audit`.
        """
        index, time_ms = None, None
        if isinstance(start, datetime) and start.utcoffset() is not None:
            time_ms = max(0, (start - _EPOCH) // _MILLISECOND)
        elif type(start) is int and 0 <= start < 2**64:
            index = start
        elif start not in ("first", "now"):
            raise InvalidValueError(
                f'expected "first", "now", an index, or a datetime with a time zone, not {start!r}'
            )
        is_shard = type(shard) is int and 0 <= shard < 256
        if shard is not None and (not is_shard or key is not None):
            raise InvalidValueError(f"give either a key or a shard's number from 0, not {shard!r}")
        handle = self._handle.history(
            start == "now", index, time_ms, shard, _key(key), [sender, named], follow
        )
        return History(handle, self._commands, self._outcomes)

    def version(self) -> int:
        """Returns the active version."""
        return run(self._handle.version())

    def activate(self, version: int) -> None:
        """Makes `version` the active one, once every voter can run it. This cannot be undone.

        After the timeout, `UnavailableError` names the voters that lack the version.
        If only some shards were activated, `UnknownOutcomeError` names them; repeat the call then.
        """
        if type(version) is not int or not 1 <= version <= _MAX_VERSION:
            raise InvalidValueError(f"a version is a whole number from 1, not {version!r}")
        run(self._handle.activate(version))

    def resume(self) -> int:
        """Lets timers and leaders' tasks run again after a restore.

        They may repeat what they did after the backup. Returns the number of shards that waited.
        """
        return run(self._handle.resume())
