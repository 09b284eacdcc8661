# Generated from `_aio/_maps.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Shared maps."""

import contextlib
from collections import deque
from collections.abc import Iterator, Callable, Iterable, Mapping
from typing import Any, Generic, TypeVar, overload

from .. import _native
from .._arguments import write_id
from .._errors import UnreadableError
from .._exclusions import Guard
from .._hints import K, T
from .._results import Changes, Token
from .._shapes import codec
from ._keys import Spellings, stored_key, stored_keys
from ._source import Source, take
from ._waiting import run

_D = TypeVar("_D")
_NUMBERS = codec(Any)


def _check_stored(handle: _native.Map, keys: list[_native.Data], guard: Guard) -> None:
    """Checks the values that a write to these keys would replace."""
    for key, exists in zip(keys, run(handle.contains_each(keys)), strict=True):
        if exists and (stored := run(handle.get(key))) is not None:
            guard(stored)


class Map(Generic[K, T]):
    """A map on the servers. Reads are linearizable, and a write returns once it is committed.

    An entry with a `ttl` is removed after that many seconds. A write with a recent `id` is not
    applied again, and returns its first result. An `id` needs servers, and no `keep=True`.
    """

    def __init__(
        self, handle: _native.Map, keys: _native.Codec, values: _native.Codec, guard: Guard | None
    ) -> None:
        self._handle, self._keys, self._values, self._guard = handle, keys, values, guard

    def _writer(self, id: str | bytes | None) -> _native.Map:
        return self._handle if id is None else self._handle.with_write_id(write_id(id))

    def _key(self, key: object) -> _native.Data:
        return stored_key(self._handle, self._keys.encode_key(key))

    @overload
    def get(self, key: K) -> T | None: ...
    @overload
    def get(self, key: K, default: _D) -> T | _D: ...
    def get(self, key: K, default: object = None) -> object:
        """Returns the value of `key`, or `default` if there is none."""
        found = run(self._handle.get(self._key(key)))
        return default if found is None else self._values.decode(found)

    def contains(self, key: K) -> bool:
        """Returns whether `key` has a value."""
        return run(self._handle.contains(self._key(key)))

    def size(self) -> int:
        """Returns the number of entries."""
        return run(self._handle.size())

    def insert(
        self, key: K, value: T, *, ttl: float | None = None, id: str | bytes | None = None
    ) -> None:
        """Adds an entry, or replaces its whole value unless `T` lacks or excludes a field of it."""
        self.extend([(key, value)], ttl=ttl, id=id)

    def extend(
        self,
        entries: Mapping[K, T] | Iterable[tuple[K, T]],
        *,
        ttl: float | None = None,
        id: str | bytes | None = None,
    ) -> None:
        """Inserts several entries atomically."""
        pairs = entries.items() if isinstance(entries, Mapping) else entries
        keys, values = [], []
        for key, value in pairs:
            keys.append(self._keys.encode_key(key))
            values.append(self._values.encode(value))
        places = stored_keys(self._handle, keys)
        if self._guard:
            _check_stored(self._handle, places, self._guard)
        data = list(zip(places, values, strict=True))
        run(self._writer(id).insert(data, ttl))

    def insert_if_absent(self, key: K, value: T, *, ttl: float | None = None) -> bool:
        """Adds an entry unless `key` has a value, and returns whether it did."""
        place, new = self._key(key), self._values.encode(value)
        is_written, _ = run(self._handle.exchange(place, None, new, ttl))
        return is_written

    def update(
        self, key: K, change: Callable[[T | None], T], *, ttl: float | None = None
    ) -> T:
        """Atomically replaces a value, or `None` if there is none, and returns the new one.

        `change` runs again if another write comes between, and can raise an exception to give up.
        """
        place = self._key(key)
        stored = run(self._handle.get(place))
        while True:
            new = change(None if stored is None else self._values.decode(stored))
            data = self._values.encode(new)
            if self._guard and stored is not None:
                self._guard(stored)
            is_written, stored = run(self._handle.exchange(place, stored, data, ttl))
            if is_written:
                return new

    def add(
        self, key: K, delta: float = 1, *, ttl: float | None = None, id: str | bytes | None = None
    ) -> T:
        """Atomically adds to a number and returns the sum. A new entry starts at 0, with `ttl`.

        An `id` needs a map of integers, and no `ttl`.
        """
        total: T = self._values.decode(
            run(self._writer(id).add(self._key(key), _NUMBERS.encode(delta), ttl))
        )
        return total

    def remove(self, key: K, *, id: str | bytes | None = None) -> bool:
        """Removes an entry, and returns whether it existed."""
        return run(self._writer(id).remove(self._key(key)))

    def clear(self) -> None:
        """Removes all entries."""
        run(self._handle.clear())

    def transaction(self) -> "Transaction[K, T]":
        """Starts changes to several entries that are made together, if its conditions hold."""
        return Transaction(self._handle, self._keys, self._values, self._guard)

    def items(self, prefix: str = "") -> Iterator[tuple[K, T]]:
        """Yields the entries of one snapshot whose keys begin with `prefix`, in any order."""
        for page in Watch[K, T](self._handle.entries(prefix), self._keys, self._values):
            for entry in page.entries:
                yield entry

    def watch(self, prefix: str = "") -> "Watch[K, T]":
        """Follows the entries whose keys begin with `prefix`."""
        return Watch(self._handle.changes(prefix), self._keys, self._values)

    def lossy(self) -> "Map[K, T]":
        """Returns a handle whose writes ignore other versions, and unknown or excluded fields."""
        return Map(self._handle.lossy(), self._keys, self._values, None)

    def fenced(self, token: Token) -> "Map[K, T]":
        """Returns a handle whose writes raise `LeaseLostError` once a later holder has written."""
        return Map(self._handle.fenced(token._token), self._keys, self._values, self._guard)


class Transaction(Generic[K, T]):
    """Changes, and conditions on the map before them. Nothing happens until `commit`."""

    def __init__(
        self, handle: _native.Map, keys: _native.Codec, values: _native.Codec, guard: Guard | None
    ) -> None:
        self._handle, self._keys, self._values, self._guard = handle, keys, values, guard
        self._expected: list[tuple[Spellings, _native.Data | None]] = []
        self._changes: list[tuple[Spellings, _native.Data | None, float | None]] = []

    def expect(self, key: K, value: T | None) -> "Transaction[K, T]":
        """Requires that `get(key)` returns `value`, which is `None` for an absent key."""
        expected = None if value is None else self._values.encode(value)
        self._expected.append((self._keys.encode_key(key), expected))
        return self

    def insert(self, key: K, value: T, *, ttl: float | None = None) -> "Transaction[K, T]":
        """Adds an entry, or replaces its whole value."""
        self._changes.append((self._keys.encode_key(key), self._values.encode(value), ttl))
        return self

    def remove(self, key: K) -> "Transaction[K, T]":
        """Removes an entry if it exists."""
        self._changes.append((self._keys.encode_key(key), None, None))
        return self

    def commit(self) -> bool:
        """Makes all changes and returns `True`, or none if a condition does not hold."""
        expected = []
        for spellings, value in self._expected:
            key = stored_key(self._handle, spellings)
            stored = run(self._handle.get(key))
            is_same = stored is not None and self._is_read_as(stored, value)
            expected.append((key, stored if is_same else value))
        keys = stored_keys(self._handle, [change[0] for change in self._changes])
        changes = [(key, *change[1:]) for key, change in zip(keys, self._changes, strict=True)]
        if self._guard:
            replaced = [key for key, value, _ in changes if value is not None]
            _check_stored(self._handle, replaced, self._guard)
        return run(self._handle.transact(expected, changes))

    def _is_read_as(self, stored: _native.Data, value: _native.Data | None) -> bool:
        """Compares as `get` shows a value: with sorted sets and defaults, and possibly `None`."""
        read = self._values.decode(stored)
        if value is None:
            return read is None
        return value.is_same(self._values.encode(read))


class Watch(Source[Changes[K, T]]):
    """Yields a snapshot of a map, and then the changes of each write."""

    def __init__(self, handle: _native.Entries, keys: _native.Codec, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._postponed: deque[Changes[K, T]] = deque()
        self._handle, self._keys, self._values = handle, keys, values

    def recv(self, timeout: float | None = None) -> Changes[K, T]:
        """Raises `UnreadableError` if the changes that follow leave out an entry."""
        with contextlib.suppress(IndexError):
            return self._postponed.popleft()
        is_snapshot, changed = take(self._handle.next(), timeout)
        changes: Changes[K, T] = Changes(is_snapshot, [], [])
        errors = []
        for key, value in changed:
            try:
                if value is None:
                    changes.removed.append(self._keys.decode(key))
                else:
                    changes.entries.append((self._keys.decode(key), self._values.decode(value)))
            except UnreadableError as error:
                errors.append(error)
        if errors:
            self._postponed.append(changes)
            raise errors[0]
        return changes
