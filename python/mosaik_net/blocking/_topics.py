# Generated from `_aio/_topics.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Durable topics."""

import json
from collections.abc import Iterator, Iterable, Mapping
from datetime import datetime, timezone
from typing import Any, Generic, Literal, TypeAlias

from .. import _native
from .._arguments import at_least, named, not_empty, terms, timestamp
from .._errors import Error, InvalidValueError, UnreadableError
from .._hints import T
from .._logs import log
from .._results import DeadLetter, Item, PendingItem, Receipt, utc
from .._tickets import Rules, validators
from ._jobs import Job
from ._source import Source, take
from ._waiting import run

Start: TypeAlias = Literal["first", "now"] | int | datetime

# A publisher queues up to 64 MiB, and an item has up to 1 MiB.
_IN_FLIGHT = 64


def _bytes(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text


def _item(values: _native.Codec, stored: "_native._Item") -> Item[Any]:
    value, offset, seconds, key, origin, due, headers = stored
    accepted = datetime.fromtimestamp(seconds, timezone.utc)
    letter = DeadLetter(*origin) if origin else None
    return Item(values.decode(value), offset, accepted, key, letter, utc(due), dict(headers))


def _options(
    id: str | bytes | None,
    key: str | bytes,
    headers: Mapping[str, str] | None,
    after: float | None,
    at: datetime | None,
) -> dict[str, object]:
    not_empty(id=id)
    pairs = list(headers.items()) if headers else []
    if not all(isinstance(text, str) for pair in pairs for text in pair):
        raise InvalidValueError("the names and values of headers must be strings")
    return {
        "id": None if id is None else _bytes(id),
        "key": _bytes(key),
        "headers": pairs,
        "after": after,
        "at": timestamp(at),
    }


def _filter(key: str | bytes | None, prefix: str | bytes | None) -> "_native._Filter":
    not_empty(key=key, key_prefix=prefix)
    if key is not None and prefix is not None:
        raise InvalidValueError("give either `key` or `key_prefix`")
    return None if key is None else _bytes(key), None if prefix is None else _bytes(prefix)


def _offset(offset: int) -> int:
    """Refuses `None` in particular, which must not stand for all items."""
    if not isinstance(offset, int) or not 0 <= offset < 2**64:
        raise InvalidValueError(f"expected an offset, found {offset!r}")
    return offset


def topic_settings(
    name: str,
    limits: tuple[int | None, float | None, bool | None],
    timeout: float,
    rules: tuple[Rules, Rules, Rules, Rules],
) -> dict[str, object]:
    max_bytes, max_age, drop_oldest = limits
    at_least(0, max_bytes=max_bytes, max_age=max_age, timeout=timeout)
    both, publishers, readers, workers = (validators(it) for it in rules)
    return {
        "name": name,
        "max_bytes": max_bytes,
        "max_age": max_age,
        "drop_oldest": drop_oldest,
        "timeout": timeout,
        "publisher_tickets": both + publishers,
        "reader_tickets": both + readers,
        "worker_tickets": workers,
    }


class Topic(Generic[T]):
    """A log of items on the servers' disks. The first publisher or worker creates it."""

    def __init__(self, handle: _native.Topic, values: _native.Codec) -> None:
        self._handle, self._values = handle, values

    def publish(
        self,
        item: T,
        *,
        id: str | bytes | None = None,
        key: str | bytes = b"",
        headers: Mapping[str, str] | None = None,
        after: float | None = None,
        at: datetime | None = None,
    ) -> int:
        """Returns the item's offset, once a majority of the servers has synced it.

        An item with a recent `id` is not stored again, and raises `IdReusedError` if its key or
        value differs. Workers get the items of a `key` in order, and a delayed item only `after`
        some seconds, or `at` a time.
        """
        options = _options(id, key, headers, after, at)
        offset, _ = run(self._handle.publish(self._values.encode(item), options))
        return offset

    def publish_with_receipt(
        self,
        item: T,
        *,
        id: str | bytes | None = None,
        key: str | bytes = b"",
        headers: Mapping[str, str] | None = None,
        after: float | None = None,
        at: datetime | None = None,
    ) -> Receipt:
        """Like `publish`, and also tells whether the item has repeated an `id`."""
        options = _options(id, key, headers, after, at)
        return Receipt(*run(self._handle.publish(self._values.encode(item), options)))

    def batch(self) -> "Batch[T]":
        """Starts a batch of items that are stored together or not at all."""
        return Batch(self._handle, self._values)

    def cancel(self, id: str | bytes) -> bool:
        """Withdraws the delayed item with this id. Returns `False` if none is waiting."""
        not_empty(id=id)
        return run(self._handle.cancel(_bytes(id)))

    def publish_many(self, items: Iterable[T]) -> list[int]:
        """Checks all items, and publishes them in order with shared commits. See also `batch`."""
        checked = [self._values.encode(item) for item in items]
        run(self._handle.check(self._values, checked))
        offsets: list[int] = []
        try:
            for first in range(0, len(checked), _IN_FLIGHT):
                batch = checked[first : first + _IN_FLIGHT]
                for sent in [self._handle.publish(data, None) for data in batch]:
                    offset, _ = run(sent)
                    offsets.append(offset)
        except Error as error:
            error.has_run = None
            raise
        return offsets

    def reader(
        self,
        start: Start = "first",
        *,
        where: str | None = None,
        until_end: bool = False,
        key: str | bytes | None = None,
        key_prefix: str | bytes | None = None,
    ) -> "Reader[T]":
        """Replays the topic from an offset or a time, and then follows it unless `until_end`.

        The servers select by `key` or `key_prefix`, and the reader itself by `where`.
        """
        keys = _filter(key, key_prefix)
        return Reader(
            self._handle.reader(self._values, start, where, until_end, keys), self._values
        )

    def worker(
        self,
        group: str,
        *,
        start: Start = "first",
        lease: float = 30,
        max_attempts: int | None = 10,
        backoff: tuple[float, float] = (1, 600),
        prefetch: int = 1,
        until_empty: bool = False,
        key: str | bytes | None = None,
        key_prefix: str | bytes | None = None,
    ) -> "TopicWorker[T]":
        """Joins a consumer group, whose workers share the items. `start` applies to a new group.

        The worker claims `prefetch` items at a time. With `until_empty`, it ends when the group
        has finished every item that is due. A new group selects items by `key` or `key_prefix`, and
        keeps that filter. The other settings are those of `Queue.worker`.
        """
        at_least(1, prefetch=prefetch)
        claims, keys = terms(lease, backoff, max_attempts), _filter(key, key_prefix)
        return TopicWorker(
            self._handle.worker(named(group), start, claims, prefetch, until_empty, keys),
            self._values,
        )

    def dead_letters(self) -> "Topic[T]":
        """Returns the topic of the items that consumer groups have given up."""
        return Topic(self._handle.dead_letters(), self._values)

    def status(self) -> dict[str, Any]:
        """Returns the topic's size, settings and consumer groups."""
        return dict(json.loads(run(self._handle.status())))

    def pending(self, group: str) -> Iterator[PendingItem]:
        """Yields a consumer group's unfinished items, first those that have been tried."""
        items = self._handle.pending(named(group))
        while item := run(items.next()):
            offset, key, (state, attempts, worker, error, next_try) = item
            yield PendingItem(key, state, attempts, worker, error, utc(next_try), offset)

    def retry(self, group: str, offset: int) -> bool:
        """Gives a dead letter back to its group alone, or tries a failing item now.

        Returns whether the item was either.
        """
        return run(self._handle.retry(named(group), _offset(offset))) > 0

    def skip(self, group: str, offset: int) -> bool:
        """Ends an item for this group, and returns whether it was due and unfinished."""
        return run(self._handle.skip(named(group), _offset(offset)))

    def discard(self, group: str, offset: int) -> bool:
        """Gives up a dead letter for good, and returns whether the item was one."""
        return run(self._handle.discard(named(group), _offset(offset))) > 0

    def retry_dead_letters(self, group: str) -> int:
        """Gives all of a group's dead letters back to it, and returns their number."""
        return run(self._handle.retry(named(group), None))

    def discard_dead_letters(self, group: str) -> int:
        """Gives up all of a group's dead letters, and returns their number."""
        return run(self._handle.discard(named(group), None))

    def configure(
        self,
        *,
        max_bytes: int | None = None,
        max_age: float | None = None,
        drop_oldest: bool | None = None,
        require_ticket: Rules = (),
        require_publisher_ticket: Rules = (),
        require_reader_ticket: Rules = (),
        require_worker_ticket: Rules = (),
        without_tickets: bool = False,
        dry_run: bool = False,
    ) -> int:
        """Changes the given settings, and returns how many items the limits remove.

        A `max_age` of `math.inf` is no limit. Rules replace all earlier ones. With `dry_run`,
        nothing changes, and the topic must exist.
        """
        settings = topic_settings(
            "",
            (max_bytes, max_age, drop_oldest),
            0,
            (
                require_ticket,
                require_publisher_ticket,
                require_reader_ticket,
                require_worker_ticket,
            ),
        )
        if without_tickets and any(it for name, it in settings.items() if "tickets" in name):
            raise InvalidValueError("give either rules or `without_tickets`")
        return run(self._handle.configure(settings, without_tickets, dry_run))

    def delete(self) -> None:
        """Deletes the items, limits and consumer groups. `Network.drop` also removes the rest."""
        run(self._handle.delete())
        self._handle = self._handle.reopened()

    def reset_group(self, group: str, to: Start) -> int:
        """Moves a consumer group, and returns its new offset."""
        return run(self._handle.reset_group(group, to))

    def accept_loss(self) -> int:
        """Gives up the items that all servers lack, for good, and returns their number."""
        return run(self._handle.accept_loss())

    def delete_group(self, group: str) -> None:
        """Deletes a consumer group, so that it no longer holds items back from retention."""
        run(self._handle.delete_group(group))


class Batch(Generic[T]):
    """Up to 8,192 items with 2 MiB in all. Nothing is sent until `commit`."""

    def __init__(self, handle: _native.Topic, values: _native.Codec) -> None:
        self._handle, self._values = handle, values
        self._items: list[tuple[_native.Data, dict[str, object]]] = []

    def publish(
        self,
        item: T,
        *,
        id: str | bytes | None = None,
        key: str | bytes = b"",
        headers: Mapping[str, str] | None = None,
        after: float | None = None,
        at: datetime | None = None,
    ) -> "Batch[T]":
        """Adds an item, with the settings of `Topic.publish`."""
        self._items.append((self._values.encode(item), _options(id, key, headers, after, at)))
        return self

    def commit(self, *, expect_end: int | None = None) -> list[int]:
        """Stores all items or none, and returns their offsets.

        Each call stores the items that have no `id` again.
        With `expect_end`, raises `ConflictError` unless the first item would get that offset.
        """
        receipts = self.commit_with_receipts(expect_end=expect_end)
        return [receipt.offset for receipt in receipts]

    def commit_with_receipts(self, *, expect_end: int | None = None) -> list[Receipt]:
        """Like `commit`, and also tells which items have repeated an `id`."""
        expected = None if expect_end is None else _offset(expect_end)
        receipts = run(self._handle.batch(self._items, expected))
        return [Receipt(*receipt) for receipt in receipts]


class Reader(Source[Item[T]]):
    """Yields a topic's items in order. Raises `GapError` where retention has removed some."""

    def __init__(self, handle: _native.Reader, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._handle, self._values = handle, values

    def online(self, timeout: float | None = None) -> None:
        """Waits for the topic, and fixes the moment that "now" means. `recv` does this too."""
        run(self._handle.online(), timeout)

    def recv(self, timeout: float | None = None) -> Item[T]:
        return _item(self._values, take(self._handle.next(), timeout))


class TopicJob(Job[T]):
    """An item that a consumer group has leased to this worker."""

    def __init__(self, handle: _native.Job, item: Item[T], attempt: int) -> None:
        super().__init__(handle, item.value, attempt)
        self.offset, self.time, self.key = item.offset, item.time, item.key
        self.due, self.headers = item.due, item.headers


class TopicWorker(Source[TopicJob[T]]):
    """Yields this worker's share of a consumer group's items."""

    def __init__(self, handle: _native.Worker, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._handle, self._values = handle, values

    def online(self, timeout: float | None = None) -> None:
        """Creates the topic and the group if necessary. `recv` does this too."""
        run(self._handle.online(), timeout)

    def recv(self, timeout: float | None = None) -> TopicJob[T]:
        while True:
            stored, attempt, job = take(self._handle.next(), timeout)
            try:
                return TopicJob(job, _item(self._values, stored), attempt)
            except UnreadableError as error:
                log.warning("an item cannot be decoded, and becomes a dead letter: %s", error)
                job.reject(f"the item cannot be decoded: {error}")
