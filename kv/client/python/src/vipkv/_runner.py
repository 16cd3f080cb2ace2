"""Runs the asyncio clients on a thread, for callers that block."""

import asyncio
import concurrent.futures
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


class _SharedLoop:
    """The event loop of all blocking clients in this process. With several loops, gRPC logs an error for many of its events.

    Its thread runs while a client that has made a call is open.
    """

    def __init__(self) -> None:
        self.thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._users = 0

    def acquire(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if not self._users:
                self._loop = asyncio.new_event_loop()
                self.thread = threading.Thread(target=self._loop.run_forever, name="vipkv", daemon=True)
                self.thread.start()
            self._users += 1
            return self._loop

    def release(self) -> None:
        async def drain() -> None:
            if others := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in others:
                    task.cancel()
                await asyncio.wait(others)
            await self._loop.shutdown_asyncgens()

        with self._lock:
            self._users -= 1
            if self._users or not self.thread:
                return
            asyncio.run_coroutine_threadsafe(drain(), self._loop).result()
            self._loop.call_soon_threadsafe(self._loop.stop)
            self.thread.join()
            self._loop.close()


_shared = _SharedLoop()


class Runner:
    """Runs the calls of one client. It takes the loop with the first call, so a client that has made none survives a fork."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._calls: set[concurrent.futures.Future[Any]] = set()  # in progress
        self._closed = False

    def _submit(self, coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        try:
            claim_process()
            _check_thread()
            with self._lock:
                if self._closed:
                    raise ClosedError("the client is closed")
                if self._loop is None:
                    self._loop = _shared.acquire()
                future = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
                self._calls.add(future)
        except BaseException:
            coroutine.close()
            raise
        future.add_done_callback(self._calls.discard)
        return future

    def _result(self, future: concurrent.futures.Future[T]) -> T:
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise ClosedError("the client is closed") from None
        except UnresolvedError as err:
            if not isinstance(again := err._again, functools.partial):  # it may have passed here before, in a nested call
                err._again = functools.partial(lambda: self.run(again()))
            raise
        except BaseException:
            future.cancel()  # after a KeyboardInterrupt
            raise

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return self._result(self._submit(coroutine))

    def run_with_callbacks(self, start: Callable[[HandOver[Any]], Coroutine[Any, Any, T]]) -> T:
        """Run a call whose callbacks belong on this thread, where they may block and use the client."""
        jobs: queue.SimpleQueue[tuple[Callable[[], Any], concurrent.futures.Future[Any]] | None] = queue.SimpleQueue()

        async def hand_over(f: Callable[[], Any]) -> Any:
            outcome: concurrent.futures.Future[Any] = concurrent.futures.Future()
            jobs.put((f, outcome))
            result, error = await asyncio.wrap_future(outcome)  # futures would translate or refuse some errors
            if error is not None:
                raise error
            return result

        future = self._submit(start(hand_over))
        future.add_done_callback(lambda _: jobs.put(None))
        try:
            while job := jobs.get():
                f, outcome = job
                if outcome.set_running_or_notify_cancel():
                    try:
                        outcome.set_result((f(), None))
                    except Exception as err:
                        outcome.set_result((None, err))
        except BaseException:
            future.cancel()
            raise
        return self._result(future)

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
            # A garbage collection may get here on any thread, also one that holds the lock.
            if self._loop and not self._closed and not is_inherited():
                asyncio.run_coroutine_threadsafe(close(), self._loop)

    def close(self, close_client: Callable[[], Coroutine[Any, Any, None]]) -> None:
        _check_thread()
        with self._lock:
            was_closed, self._closed = self._closed, True
        if was_closed or self._loop is None or is_inherited():
            return
        try:
            asyncio.run_coroutine_threadsafe(close_client(), self._loop).result()
            # The calls in progress now fail, and report whether a write is in doubt. What is left waits for a callback.
            for future in concurrent.futures.wait(self._calls.copy(), timeout=1).not_done:
                future.cancel()
        finally:
            _shared.release()


def _check_thread() -> None:
    if threading.current_thread() is _shared.thread:
        raise RuntimeError("a blocking client cannot be used on the thread of its event loop, for example by a handler of its log")
