# Generated from `_aio/_locks.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Locks across processes."""

from .. import _native, _session
from .._arguments import named
from .._results import Token
from ._waiting import current_owner, run


class Guard:
    """Holds a lock until `release`, the end of its `with` block, or the network's close."""

    def __init__(
        self, session: _session.Session, token: _native.Token, handle: _native.Guard
    ) -> None:
        self._handle, self._session = handle, session
        self.token = Token(token)
        session.guards.add(handle)

    @property
    def is_held(self) -> bool:
        """Whether the lease is known to last."""
        return self._handle.is_held()

    def lost(self, timeout: float | None = None) -> None:
        """Waits until the lock is released, or its lease could not be renewed."""
        run(self._handle.lost(), timeout)

    def release(self) -> None:
        """Frees the lock. Raises `LeaseLostError` if it was not held all the time."""
        releasing = self._release()
        if releasing is not None:
            run(releasing)

    def _release(self) -> "_native.Operation[None] | None":
        self._session.guards.discard(self._handle)
        return self._handle.release()

    def __enter__(self) -> "Guard":
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if _session.is_forked():
            return
        if error is None:
            self.release()
        else:
            # In the background, so that no other error can hide this one.
            self._release()


class Lock:
    """A lock that has one holder in the whole network. Its `with` block holds it."""

    def __init__(self, handle: _native.Lock, session: _session.Session, name: str = "") -> None:
        self._handle, self._session, self._name = handle, session, name
        self._entered: dict[object, Guard] = {}

    def acquire(self, timeout: float | None = None) -> Guard:
        """Waits for the lock, in turn with the other waiters."""
        held = run(self._handle.acquire(self._name, True), timeout)
        assert held is not None
        return Guard(self._session, *held)

    def try_acquire(self) -> Guard | None:
        """Takes the lock if it is free."""
        held = run(self._handle.acquire(self._name, False))
        return None if held is None else Guard(self._session, *held)

    def __enter__(self) -> Guard:
        owner = current_owner()
        if owner in self._entered:
            raise RuntimeError("the lock is not reentrant")
        guard = self._entered[owner] = self.acquire()
        return guard

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        # A generator may be resumed by another task or thread than the one that entered.
        guard = self._entered.pop(current_owner(), None) or self._entered.pop(
            next(iter(self._entered))
        )
        guard.__exit__(kind, error, trace)


class Locks:
    """Any number of locks by name, such as one for each order. A free one takes no space."""

    def __init__(self, handle: _native.Lock, session: _session.Session) -> None:
        self._handle, self._session = handle, session

    def __getitem__(self, name: str) -> Lock:
        return Lock(self._handle, self._session, named(name))
