# Generated from `_aio/_queues.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Job queues."""

import hashlib
import secrets
from collections.abc import Iterator, Iterable
from datetime import datetime
from typing import Generic

from .. import _native
from .._arguments import terms, timestamp, write_id
from .._errors import InvalidValueError, UnreadableError
from .._hints import K, T
from .._logs import log
from .._results import Pending, Token, utc
from ._jobs import Job
from ._keys import stored_key
from ._source import Source, take
from ._waiting import run


class Queue(Generic[T, K]):
    """A queue whose jobs run at least once, and have one worker at a time."""

    def __init__(self, handle: _native.Queue, keys: _native.Codec, values: _native.Codec) -> None:
        self._handle, self._keys, self._values = handle, keys, values

    def _writer(self, id: str | bytes | None) -> _native.Queue:
        return self._handle if id is None else self._handle.with_write_id(write_id(id))

    def _key(self, key: object) -> _native.Data:
        return stored_key(self._handle, self._keys.encode_key(key))

    def push(
        self,
        value: T,
        *,
        key: K | None = None,
        priority: int = 0,
        after: float | None = None,
        at: datetime | None = None,
        id: str | bytes | None = None,
    ) -> bool:
        """Adds a job, or returns `False` if its key is in the queue. The lowest priority is first.

        With a key, a push can be repeated after `UnknownOutcomeError`. The default is a random one.
        A job that is due `after` some seconds, or `at` a time, can be cancelled until then.
        A push with a recent `id` returns `True` and adds nothing, even if its job is done. An `id`
        needs servers, and no `keep=True`.
        """
        place = self._key(self._new_key(id) if key is None else key)
        job = self._values.encode(value)
        return run(self._writer(id).push(priority, place, job, after, timestamp(at)))

    def push_many(self, values: Iterable[T], *, priority: int = 0) -> None:
        """Adds all of these jobs or none, with random keys."""
        jobs = [(self._keys.encode(self._new_key()), self._values.encode(it)) for it in values]
        run(self._handle.extend(priority, jobs))

    def lossy(self) -> "Queue[T, K]":
        """Returns a handle that pushes a job even if a connected writer cannot read it."""
        return Queue(self._handle.lossy(), self._keys, self._values)

    def _new_key(self, id: str | bytes | None = None) -> str | int:
        # A repeat must be the same write, and so have the same key.
        bits = secrets.token_bytes(16) if id is None else hashlib.sha256(write_id(id)).digest()[:16]
        outline = self._handle.key_outline
        if outline == "text":
            return bits.hex()
        if outline in ("u64", "i64", "u128", "i128"):
            return int.from_bytes(bits, "big") >> 65
        raise InvalidValueError(f"a job needs a key, because this queue's keys are {outline}")

    def worker(
        self,
        *,
        lease: float = 30,
        max_attempts: int | None = None,
        backoff: tuple[float, float] = (0.1, 600),
        until_idle: bool = False,
    ) -> "QueueWorker[T, K]":
        """Claims jobs. With `until_idle`, it ends when none is ready.

        A dead worker's job returns after `lease`. The delay after a failure doubles from the first
        value of `backoff` to the second, and `max_attempts` failures make a dead letter.
        """
        return QueueWorker(
            self._handle.worker(terms(lease, backoff, max_attempts), until_idle),
            self._keys,
            self._values,
        )

    def size(self) -> int:
        """Returns the number of jobs, including running and delayed ones and dead letters."""
        return run(self._handle.size())

    def remove(self, key: K, *, id: str | bytes | None = None) -> bool:
        """Removes a job, and returns whether it existed."""
        return run(self._writer(id).remove(self._key(key)))

    def clear(self) -> None:
        """Removes all jobs."""
        run(self._handle.clear())

    def get(self, key: K) -> T | None:
        """Returns the value of a job, or `None` if there is no such job."""
        found = run(self._handle.get(self._key(key)))
        value: T | None = None if found is None else self._values.decode(found)
        return value

    def pending(self) -> Iterator[Pending[K]]:
        """Yields all jobs with their workers and errors. Those that have been tried come first."""
        jobs = self._handle.pending()
        while job := run(jobs.next()):
            key, (state, attempts, worker, error, next_try) = job
            yield Pending(self._keys.decode(key), state, attempts, worker, error, utc(next_try))

    def retry(self, key: K) -> bool:
        """Starts a dead letter afresh, or a failing job now. Returns whether it was either."""
        return run(self._handle.retry(self._key(key)))

    def skip(self, key: K) -> bool:
        """Removes a job in any state, as `remove` does."""
        return self.remove(key)

    def discard(self, key: K) -> bool:
        """Removes a job only if it is a dead letter, and returns whether it was."""
        return run(self._handle.discard(self._key(key)))

    def cancel(self, key: K) -> bool:
        """Removes a job only if it is not due yet, and returns whether it did."""
        return run(self._handle.cancel(self._key(key)))

    def retry_dead_letters(self) -> int:
        """Starts all dead letters afresh, and returns their number."""
        return run(self._handle.retry_dead_letters())

    def discard_dead_letters(self) -> int:
        """Removes all dead letters, and returns their number."""
        return run(self._handle.discard_dead_letters())

    def requeue(self, key: K) -> bool:
        """Starts a dead letter afresh, and returns whether it was one."""
        return run(self._handle.requeue(self._key(key)))


class QueueJob(Job[T], Generic[T, K]):
    """A job of a queue, with its key and fencing token."""

    def __init__(self, handle: _native.Job, value: T, attempt: int, key: K, token: Token) -> None:
        super().__init__(handle, value, attempt)
        self.key, self.token = key, token


class QueueWorker(Source[QueueJob[T, K]]):
    """Yields the jobs that it claims from a queue."""

    def __init__(self, handle: _native.Claims, keys: _native.Codec, values: _native.Codec) -> None:
        super().__init__(handle.close)
        self._handle, self._keys, self._values = handle, keys, values

    def recv(self, timeout: float | None = None) -> QueueJob[T, K]:
        while True:
            key, value, token, attempt, job = take(self._handle.next(), timeout)
            try:
                return QueueJob(
                    job, self._values.decode(value), attempt, self._keys.decode(key), Token(token)
                )
            except UnreadableError as error:
                log.warning("a job cannot be decoded, which counts as a failure: %s", error)
                job.retry(None, "the job cannot be decoded")
