# Generated from `_aio/_calls.py` by `python/unasync.py`. Do not edit.
# fmt: off
"""Callers and handlers."""

from collections.abc import Iterator
from typing import Any, Generic

from .. import _native, _session
from .._arguments import not_empty
from .._functions import Signature
from .._hints import R, T
from ._waiting import run

_NOTHING: Any = None


class Caller(Generic[T, R]):
    """Calls a function on whichever node serves it, including this one."""

    def __init__(self, handle: _native.Caller, signature: Signature, timeout: float) -> None:
        self._handle, self._signature, self._timeout = handle, signature, timeout

    def call(
        self, request: T = _NOTHING, *, timeout: float | None = None, key: str | None = None
    ) -> R:
        """Returns the response, or raises the handler's `ApplicationError`.

        The timeout includes finding a handler. Calls with the same `key` run once, if they come
        within two minutes. A repeat whose handler has gone raises `UnknownOutcomeError`.
        """
        not_empty(key=key)
        data = self._signature.request.encode(request)
        calling = self._handle.call(data, self._timeout if timeout is None else timeout, key)
        response: R = self._signature.result(*run(calling))
        return response

    def stream(
        self, request: T = _NOTHING, *, timeout: float | None = None
    ) -> Iterator[R]:
        """Yields the responses of a handler that is a generator. The timeout applies to each."""
        data = self._signature.request.encode(request)
        responses = self._handle.stream(data, self._timeout if timeout is None else timeout)
        while (response := run(responses.next())) is not None:
            yield self._signature.result(*response)


class Handler:
    """Serves a function until it or its network is closed."""

    def __init__(self, handle: _native.Handler, session: _session.Session) -> None:
        self._handle, self._session = handle, session
        session.handlers.add(handle)

    def close(self, timeout: float = 30) -> None:
        """Sends new calls to other handlers, and cancels running ones after the timeout."""
        run(self._handle.stop(timeout))
        self._session.handlers.discard(self._handle)

    def __enter__(self) -> "Handler":
        return self

    def __exit__(self, *_: object) -> None:
        if not _session.is_forked():
            self.close()
