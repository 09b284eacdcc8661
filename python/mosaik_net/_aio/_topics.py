"""Durable topics."""

import json
from collections.abc import Iterable
from datetime import datetime, timezone
from typing import Any, Generic, Literal, TypeAlias

from .. import _native
from .._arguments import at_least, named, not_empty, terms
from .._errors import Error, UnreadableError
from .._hints import T
from .._logs import log
from .._results import DeadLetter, Item
from ._jobs import Job
from ._source import Source, take
from ._waiting import run

Start: TypeAlias = Literal["first", "now"] | int | datetime

# A publisher queues up to 64 MiB, and an item has up to 1 MiB.
_IN_FLIGHT = 64


def _bytes(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text


def _item(values: _native.Codec, stored: "_native._Item") -> Item[Any]:
    value, offset, seconds, key, origin = stored
    accepted = datetime.fromtimestamp(seconds, timezone.utc)
    return Item(
        values.decode(value), offset, accepted, key, DeadLetter(*origin) if origin else None
    )


class Topic(Generic[T]):
    """A log of items on the servers' disks. The first publisher or worker creates it."""

    def __init__(self, handle: _native.Topic, values: _native.Codec) -> None:
        self._handle, self._values = handle, values

    async def publish(
        self, item: T, *, id: str | bytes | None = None, key: str | bytes = b""
    ) -> int:
        """Returns the item's offset, once a majority of the servers has synced it.

        An item with a recent `id` is not stored again. Workers get the items of a `key` in order.
        """
        not_empty(id=id)
        return await run(
            self._handle.publish(
                self._values.encode(item), None if id is None else _bytes(id), _bytes(key)
            )
        )

    async def publish_many(self, items: Iterable[T]) -> list[int]:
        """Checks all items, and publishes them in order with shared commits. It is not atomic."""
        checked = [self._values.encode(item) for item in items]
        await run(self._handle.check(self._values, checked))
        offsets: list[int] = []
        try:
            for first in range(0, len(checked), _IN_FLIGHT):
                batch = checked[first : first + _IN_FLIGHT]
                for sent in [self._handle.publish(data, None, b"") for data in batch]:
                    offsets.append(await run(sent))
        except Error as error:
            error.has_run = None
            raise
        return offsets

    def reader(
        self, start: Start = "first", *, where: str | None = None, until_end: bool = False
    ) -> "Reader[T]":
        """Replays the topic from an offset or a time, and then follows it unless `until_end`."""
        return Reader(self._handle.reader(self._values, start, where, until_end), self._values)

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
        until_drained: bool = False,
    ) -> "TopicWorker[T]":
        """Joins a consumer group, whose workers share the items. `start` applies to a new group.

        The worker claims `prefetch` items at a time. With `until_empty`, it ends when the group
        has finished every item. The other settings are those of `Queue.worker`.
        """
        at_least(1, prefetch=prefetch)
        # `until_drained` is an alias that released programs use.
        until_empty = until_empty or until_drained
        return TopicWorker(
            self._handle.worker(
                named(group), start, terms(lease, backoff, max_attempts), prefetch, until_empty
            ),
            self._values,
        )

    def dead_letters(self) -> "Topic[T]":
        """Returns the topic of the items that consumer groups have given up."""
        return Topic(self._handle.dead_letters(), self._values)

    async def status(self) -> dict[str, Any]:
        """Returns the topic's size, settings and consumer groups."""
        return dict(json.loads(await run(self._handle.status())))

    async def reset_group(self, group: str, to: Start) -> int:
        """Moves a consumer group, and returns its new offset."""
        return await run(self._handle.reset_group(group, to))

    async def accept_loss(self) -> int:
        """Gives up the items that all servers lack, for good, and returns their number."""
        return await run(self._handle.accept_loss())

    async def delete_group(self, group: str) -> None:
        """Deletes a consumer group, so that it no longer holds items back from retention."""
        await run(self._handle.delete_group(group))


class Reader(Source[Item[T]]):
    """Yields a topic's items in order. Raises `GapError` where retention has removed some."""

    def __init__(self, handle: _native.Reader, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._handle, self._values = handle, values

    async def online(self, timeout: float | None = None) -> None:
        """Waits for the topic, and fixes the moment that "now" means. `recv` does this too."""
        await run(self._handle.online(), timeout)

    async def recv(self, timeout: float | None = None) -> Item[T]:
        return _item(self._values, await take(self._handle.next(), timeout))


class TopicJob(Job[T]):
    """An item that a consumer group has leased to this worker."""

    def __init__(self, handle: _native.Job, item: Item[T], attempt: int) -> None:
        super().__init__(handle, item.value, attempt)
        self.offset, self.time, self.key = item.offset, item.time, item.key


class TopicWorker(Source[TopicJob[T]]):
    """Yields this worker's share of a consumer group's items."""

    def __init__(self, handle: _native.Worker, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._handle, self._values = handle, values

    async def online(self, timeout: float | None = None) -> None:
        """Creates the topic and the group if necessary. `recv` does this too."""
        await run(self._handle.online(), timeout)

    async def recv(self, timeout: float | None = None) -> TopicJob[T]:
        while True:
            stored, attempt, job = await take(self._handle.next(), timeout)
            try:
                return TopicJob(job, _item(self._values, stored), attempt)
            except UnreadableError as error:
                log.warning("an item cannot be decoded, and becomes a dead letter: %s", error)
                job.reject(f"the item cannot be decoded: {error}")
