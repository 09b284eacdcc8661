"""A function's signature, and the threads and tasks that run its handler."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
import typing
from collections.abc import Callable
from typing import Any

from . import _classes, _loop, _native
from ._arguments import named
from ._errors import ApplicationError, Error
from ._hints import Raw
from ._logs import log
from ._shapes import codec
from ._tickets import Rules, validators

_request: contextvars.ContextVar[_native.Request] = contextvars.ContextVar("mosaik request")


def current_caller() -> str:
    """Returns the id of the node whose call this handler is running."""
    request = _request.get(None)
    if request is None:
        raise RuntimeError("current_caller() works only inside a handler")
    return request.caller()


class Signature:
    """What callers and handlers must agree on. The native module reads the attributes."""

    def __init__(
        self,
        name: str,
        request: object,
        response: object,
        error: object,
        *rules: Rules,
        services: list[str],
    ) -> None:
        self.name = named(name)
        hints = (Raw if request == Raw and it is Any else it for it in (request, response, error))
        self.request, self.response, self.error = map(codec, hints)
        self.services = services
        self.tickets, self.caller_tickets, self.handler_tickets = map(validators, rules)

    def result(self, is_ok: bool, data: _native.Data) -> Any:
        try:
            value = (self.response if is_ok else self.error).decode(data)
        except Error as error:
            error.has_run = True
            raise
        if is_ok:
            return value
        raise ApplicationError(value)


class Function:
    """A program's callable, and what its definition says about it."""

    def __init__(self, function: Callable[..., Any]) -> None:
        if not callable(function):
            raise TypeError(f"a handler must be a function, not {function!r}")
        code: Any = function
        while isinstance(code, functools.partial):
            code = code.func
        if not inspect.isroutine(code):
            code = type(code).__call__
        # A decorator's plain wrapper may pass a generator on.
        layers = (code, inspect.unwrap(code))
        is_async_stream = any(map(inspect.isasyncgenfunction, layers))
        self.is_async = is_async_stream or inspect.iscoroutinefunction(code)
        self.is_streaming = is_async_stream or any(map(inspect.isgeneratorfunction, layers))
        hints = _classes.hints_of(code)
        self.response = hints.get("return", Any)
        if self.is_streaming:
            self.response = next(iter(typing.get_args(self.response)), Any)
        self.call: Callable[[Any], Any] = function
        self.request: object = Any
        # Some built-in functions do not tell their parameters.
        with contextlib.suppress(ValueError):
            self._bind(inspect.signature(function), hints)

    def _bind(self, signature: inspect.Signature, hints: dict[str, Any]) -> None:
        function: Callable[..., Any] = self.call
        if not signature.parameters:
            self.call, self.request = lambda _: function(), None
            return
        try:
            (parameter,) = signature.bind(None).arguments
        except TypeError:
            raise TypeError(
                f"a handler takes one request, not {signature}; combine the values in a dataclass"
            ) from None
        self.request = hints.get(parameter, Any)


class Dispatcher:
    """Pulls requests from the native handler until that stops."""

    def __init__(
        self, handler: _native.Handler, signature: Signature, function: Function, concurrency: int
    ) -> None:
        self._handler, self._signature, self._function = handler, signature, function
        self._lock = threading.Lock()
        self._idle_threads, self._unstarted_threads = 1, concurrency - 1

    def start(self, loop: asyncio.AbstractEventLoop | None) -> None:
        self._loop = loop
        if not self._function.is_async:
            self._start_thread(self._work)
        elif loop is None:
            self._start_thread(lambda: asyncio.run(self._dispatch()))
        else:
            task = loop.create_task(self._dispatch(), name=f"mosaik {self._signature.name}")
            # When the loop ends, callers must turn to other handlers.
            task.add_done_callback(lambda _: self._handler.stop(0))

    def _start_thread(self, work: Callable[[], None]) -> None:
        threading.Thread(target=work, name=f"mosaik {self._signature.name}", daemon=True).start()

    def _work(self) -> None:
        while (request := self._handler.next().wait()) is not None:
            # A thread cannot be cancelled.
            if isinstance(request, int):
                continue
            with self._lock:
                if self._idle_threads == 1 and self._unstarted_threads:
                    # If no thread can start, as during exit, the existing ones take turns.
                    with contextlib.suppress(RuntimeError):
                        self._start_thread(self._work)
                        self._idle_threads += 1
                        self._unstarted_threads -= 1
                self._idle_threads -= 1
            self._run(request)
            with self._lock:
                self._idle_threads += 1

    def _begin(self, request: _native.Request) -> Any:
        _request.set(request)
        return self._function.call(self._signature.request.decode(request.data))

    def _run(self, request: _native.Request) -> None:
        encode = self._signature.response.encode
        try:
            if not self._function.is_streaming:
                return request.finish(True, encode(self._complete(self._begin(request))))
            with contextlib.closing(self._begin(request)) as responses:
                for response in responses:
                    if not request.send(encode(response)).wait():
                        break
            request.finish(True, None)
        except BaseException as error:
            self._fail(request, error)

    def _complete(self, result: object) -> object:
        """Runs the coroutine that a lambda or a decorator's plain wrapper has returned."""
        if not inspect.iscoroutine(result):
            return result
        if self._loop is None:
            return asyncio.run(result)
        return asyncio.run_coroutine_threadsafe(result, self._loop).result()

    async def _dispatch(self) -> None:
        tasks: dict[int, asyncio.Task[None]] = {}
        # The ids of the requests whose callers have left.
        abandoned: set[int] = set()

        def forget(request: _native.Request, task: asyncio.Task[None]) -> None:
            del tasks[request.id]
            if request.id in abandoned:
                abandoned.remove(request.id)
            elif task.cancelled():
                log.error("the handler of %r was cancelled during a call", self._signature.name)
            # Fails the call unless it has been answered.
            request.finish(False, None)

        try:
            while (request := await _loop.run(self._handler.next())) is not None:
                if not isinstance(request, int):
                    task = tasks[request.id] = asyncio.create_task(self._await(request))
                    task.add_done_callback(functools.partial(forget, request))
                elif request in tasks:
                    abandoned.add(request)
                    tasks[request].cancel()
        finally:
            for task in tasks.values():
                task.cancel()

    async def _await(self, request: _native.Request) -> None:
        encode = self._signature.response.encode
        try:
            if not self._function.is_streaming:
                return request.finish(True, encode(await self._begin(request)))
            async with contextlib.aclosing(self._begin(request)) as responses:
                async for response in responses:
                    if not await _loop.run(request.send(encode(response))):
                        break
            request.finish(True, None)
        except Exception as error:
            self._fail(request, error)

    def _fail(self, request: _native.Request, error: BaseException) -> None:
        if isinstance(error, ApplicationError):
            try:
                return request.finish(False, self._signature.error.encode(error.value))
            except Error as misfit:
                error = misfit
        # At exit, mosaik itself ends daemon threads with a bare `SystemExit`.
        if not isinstance(error, SystemExit) or threading.main_thread().is_alive():
            log.error("the handler of %r has failed", self._signature.name, exc_info=error)
        request.finish(False, None)
