"""The plain objects that handles return."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Generic, Literal

from . import _native
from ._hints import K, R, T


@dataclass(frozen=True)
class DeadLetter:
    """Where an item of a topic's dead letters comes from."""

    group: str
    offset: int
    attempts: int
    reason: str


@dataclass(frozen=True)
class Item(Generic[T]):
    """An item of a topic. `time` is when the servers accepted it."""

    value: T
    offset: int
    time: datetime
    key: bytes
    dead_letter: DeadLetter | None
    due: datetime | None = field(default=None, repr=False)
    """When consumer groups get a delayed item. Readers get it at once."""
    headers: Mapping[str, str] = field(default_factory=dict, hash=False, repr=False)


@dataclass(frozen=True)
class Receipt:
    """What has become of a published item."""

    offset: int
    is_repeat: bool | None
    """Whether the topic had the item's id, and stored nothing. `None` if the server cannot tell."""


@dataclass(frozen=True)
class Pending(Generic[K]):
    """An unfinished job of a queue, or item of a consumer group."""

    key: K
    state: Literal["ready", "blocked", "running", "delayed", "dead"]
    attempts: int
    worker: str | None
    """The name and short id of the node that has the job, or had it last."""
    error: str | None
    """Why the latest failed attempt has failed."""
    next_try: datetime | None


@dataclass(frozen=True)
class PendingItem(Pending[bytes]):
    """An unfinished item of a consumer group."""

    offset: int


def utc(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, timezone.utc)


@dataclass(frozen=True)
class Changes(Generic[K, T]):
    """The effect of one write on a map. No key is both in `entries` and in `removed`."""

    is_snapshot: bool
    """Whether `entries` is the whole content, as at the start and after missed changes."""
    entries: list[tuple[K, T]]
    removed: list[K]


class Token:
    """A fencing token. `int(token)` is higher for each later holder of the same lock or job."""

    def __init__(self, token: _native.Token) -> None:
        self._token = token

    def __int__(self) -> int:
        return self._token.number()

    def __repr__(self) -> str:
        return f"Token({int(self)})"


@dataclass(frozen=True)
class Recorded(Generic[T, R]):
    """A command in a machine's history. Commands that were sent together share an `index`."""

    shard: int
    index: int
    time: datetime
    version: int
    cause: str
    """`client`, `leader`, `timer`, or from another shard `send`, `call` or `reply`."""
    sender: str | None
    command: T
    outcome: R | None
    """`None` if the command was skipped, or its outcome had more than 1 MiB."""
    from_shard: int | None = None
    skipped: str | None = None
    """Where the command has panicked."""
