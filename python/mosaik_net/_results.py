"""The plain objects that handles return."""

from dataclasses import dataclass
from datetime import datetime
from typing import Generic

from . import _native
from ._hints import K, T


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
