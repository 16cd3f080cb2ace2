"""Runs the asyncio clients on a thread, for callers that block.

A signal handler may interrupt a caller anywhere, and close the client. So callers and the loop's thread exchange messages
by `call_soon_threadsafe` and `SimpleQueue`, which are reentrant. Only a client's first call takes a lock.
"""

import asyncio
import contextlib
import functools
import queue
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from typing import Any, TypeVar

from vipkv._fork import claim_process, is_inherited
from vipkv.errors import ClosedError, UnresolvedError

T = TypeVar("T")

HandOver = Callable[[Callable[[], T]], Awaitable[T]]
"""Runs a function on the thread that waits for the call."""

_CLOSE_SECONDS = 5  # the loop may need a lock of the code that a signal has interrupted, such as that of a log


class _SharedLoop:
    """The event loop of all blocking clients in this process. With several loops, gRPC logs an error for many of its events.

    Its thread runs while a client that has made a call is open.
    """

    def __init__(self) -> None:
        self.thread: threading.Thread | None = None
        self._lock = threading.RLock()
        self._starting = False
        self._users: set[Runner] = set()

    def acquire(self, user: "Runner") -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._starting:
                raise RuntimeError("a signal handler cannot make a call while the code that it has interrupted makes the first one")
            try:
                self._starting = True
                if not self._users:
                    if self.thread:
                        self.thread.join()
                    self._loop = asyncio.new_event_loop()
                    thread = threading.Thread(target=self._serve, args=[self._loop], name="vipkv", daemon=True)
                    thread.start()
                    self.thread = thread
                self._users.add(user)
                return self._loop
            finally:
                self._starting = False

    def release(self, user: "Runner") -> bool:
        """Report whether the thread is about to end. Only that thread may call this."""
        if user not in self._users:  # `acquire` may hold the lock, and wait for this thread
            return False
        with self._lock:
            self._users.remove(user)
            if not self._users:
                self._loop.stop()
            return not self._users

    @staticmethod
    def _serve(loop: asyncio.AbstractEventLoop) -> None:
        with contextlib.closing(loop):
            loop.run_forever()
            if tasks := asyncio.all_tasks(loop):  # gRPC logs an error if one of its calls ends after its loop
                loop.run_until_complete(asyncio.wait(tasks, timeout=0.2))
            if tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks))
            loop.run_until_complete(loop.shutdown_asyncgens())


_shared = _SharedLoop()


class _Call:
    """One blocking call. Its methods run on the loop."""

    def __init__(self) -> None:
        self.jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()  # for the caller; None ends the call
        self.task: asyncio.Task[Any] | None = None
        self._cancelled = False

    def start(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        if not self._cancelled:
            self.task = asyncio.create_task(coroutine)
            self.task.add_done_callback(self._end)

    def _end(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled():
            task.exception()  # the caller may have left
        self.jobs.put(None)

    def cancel(self) -> None:
        self._cancelled = True
        if self.task:
            self.task.cancel()
        else:
            self.jobs.put(None)

    async def hand_over(self, f: Callable[[], Any]) -> Any:
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        result, error = None, None

        def job() -> None:
            nonlocal result, error
            if self._cancelled:
                return
            try:
                result = f()
            except Exception as err:
                error = err
            _post(loop, done.set)

        self.jobs.put(job)
        await done.wait()
        if error is not None:
            raise error
        return result


class Runner:
    """Runs the calls of one client. It takes the loop with the first call, so a client that has made none survives a fork."""

    def __init__(self, close_client: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._close_client = close_client
        self._loop: asyncio.AbstractEventLoop | None = None
        self._calls: set[_Call] = set()  # a call joins before it checks _closed, so `close` misses none
        self._background: set[asyncio.Task[None]] = set()
        self._closed = False

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return self._run(_Call(), coroutine)

    def run_with_callbacks(self, start: Callable[[HandOver[Any]], Coroutine[Any, Any, T]]) -> T:
        """Run a call whose callbacks belong on this thread, where they may block and use the client."""
        call = _Call()
        return self._run(call, start(call.hand_over))

    def _run(self, call: _Call, coroutine: Coroutine[Any, Any, T]) -> T:
        loop = None
        try:
            self._calls.add(call)
            loop = self._open_loop()
            _post(loop, lambda: call.start(coroutine))
            while job := call.jobs.get():
                job()
        except BaseException:
            if loop:
                _post(loop, call.cancel)  # after a KeyboardInterrupt
            else:
                coroutine.close()
            raise
        finally:
            self._calls.discard(call)
        if not call.task or call.task.cancelled():
            coroutine.close()
            raise ClosedError("the client is closed")
        try:
            result: T = call.task.result()
        except UnresolvedError as err:
            if not isinstance(again := err._again, functools.partial):  # it may have passed here before, in a nested call
                err._again = functools.partial(lambda: self.run(again()))
            raise
        return result

    def _open_loop(self) -> asyncio.AbstractEventLoop:
        claim_process()
        _check_thread()
        if self._loop is None and not self._closed:
            self._loop = _shared.acquire(self)
            if self._closed:  # `close` may have found no loop
                self.start(lambda: self._shut_down(queue.SimpleQueue()))
        if self._loop is None or self._closed:
            raise ClosedError("the client is closed")
        return self._loop

    def start(self, f: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run f in the background, if the client has a loop. A garbage collection may call this on any thread."""

        def spawn() -> None:
            self._background.add(task := asyncio.create_task(f()))
            task.add_done_callback(self._background.discard)

        if self._loop and not is_inherited():
            _post(self._loop, spawn)

    def iterate(self, source: AsyncGenerator[T, None], ahead: int) -> Generator[T, None, None]:
        """Yield the elements of a generator. It runs up to `ahead` elements at a time, to save changes of thread."""

        async def take() -> tuple[list[T], Exception | None]:
            elements: list[T] = []
            try:
                while len(elements) < ahead:
                    elements.append(await anext(source))
            except Exception as err:
                return elements, err
            return elements, None

        async def close() -> None:
            with contextlib.suppress(RuntimeError):  # it is still running, and its cancellation will end it
                await source.aclose()

        try:
            error = None
            while error is None:
                elements, error = self.run(take())
                yield from elements
            if not isinstance(error, StopAsyncIteration):
                raise error
        finally:
            if not self._closed:
                self.start(close)

    def close(self) -> None:
        _check_thread()
        was_closed, self._closed = self._closed, True
        if was_closed or self._loop is None or is_inherited():
            return
        done: queue.SimpleQueue[threading.Thread | None] = queue.SimpleQueue()
        self.start(lambda: self._shut_down(done))
        with contextlib.suppress(queue.Empty):  # the loop completes the work by itself
            if ending := done.get(timeout=_CLOSE_SECONDS):
                ending.join(_CLOSE_SECONDS)

    async def _shut_down(self, done: queue.SimpleQueue[threading.Thread | None]) -> None:
        """Close the client. `done` then gets the loop's thread if that ends too, or else None."""
        try:
            await self._close_client()
            # The calls in progress now fail, and report whether a write is in doubt. What is left waits for a callback.
            if tasks := [call.task for call in self._calls.copy() if call.task]:
                await asyncio.wait(tasks, timeout=1)
        finally:
            for call in self._calls.copy():
                call.cancel()
            done.put(threading.current_thread() if _shared.release(self) else None)


class BlockingIterator(Generator[T, None, None]):
    """Yields the elements of a LiveIterator, and calls `on_none` in place of each None."""

    def __init__(self, runner: Runner, source: AsyncGenerator[T | None, None], on_none: Callable[[], object] | None = None) -> None:
        self._runner = runner
        self._source = source
        self._on_none = on_none
        self._closed = False

    async def _next(self) -> T | None:
        return None if self._closed else await anext(self._source, None)  # the source ends only by `close` or an error

    def send(self, value: None) -> T:
        try:
            while not self._closed:
                if (element := self._runner.run(self._next())) is not None:
                    return element
                if self._on_none and not self._closed:
                    self._on_none()
        except BaseException:
            self.close()
            raise
        raise StopIteration

    def throw(self, typ: Any, val: Any = None, tb: Any = None, /) -> T:
        self.close()
        return super().throw(typ, val, tb)

    def close(self) -> None:
        """End the iteration, also from another thread or a signal handler."""
        self._closed = True
        self._runner.start(self._source.aclose)


def _post(loop: asyncio.AbstractEventLoop, f: Callable[[], object]) -> None:
    with contextlib.suppress(RuntimeError):  # the loop is closed, which has ended all calls
        loop.call_soon_threadsafe(f)


def _check_thread() -> None:
    if threading.current_thread() is _shared.thread:
        raise RuntimeError("a blocking client cannot be used on the thread of its event loop, for example by a handler of its log")
