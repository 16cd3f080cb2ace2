"""Runs the asyncio client on a thread, for callers that block."""

import asyncio
import concurrent.futures
import contextlib
import functools
import os
import queue
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from typing import Any, TypeVar

from vipkv.errors import ClosedError, UnresolvedError

T = TypeVar("T")

HandOver = Callable[[Callable[[], T]], Awaitable[T]]
"""Runs a function on the thread that waits for the call."""


class Runner:
    """Its thread starts with the first call, so a client that has made none survives a fork."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._pid = 0
        self._closed = False

    def _submit(self, coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        try:
            if self._pid not in (0, os.getpid()):
                raise RuntimeError("the client was used before a fork: connect in each process")
            if threading.current_thread() is self._thread:
                raise RuntimeError("the client cannot be called from its own thread, on which on_live runs")
            with self._lock:
                if self._closed:
                    raise ClosedError("the client is closed")
                if self._loop is None:
                    self._loop, self._pid = asyncio.new_event_loop(), os.getpid()
                    self._thread = threading.Thread(target=self._loop.run_forever, name="vipkv", daemon=True)
                    self._thread.start()
                return asyncio.run_coroutine_threadsafe(coroutine, self._loop)
        except BaseException:
            coroutine.close()
            raise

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
            if self._loop and not self._closed and self._pid == os.getpid():
                asyncio.run_coroutine_threadsafe(close(), self._loop)

    def close(self, close_client: Callable[[], Awaitable[None]]) -> None:
        async def shut_down() -> None:
            await close_client()
            # The calls in progress now fail, and report whether a write is in doubt. What is left waits for a callback.
            if others := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in (await asyncio.wait(others, timeout=1))[1]:
                    task.cancel()
                await asyncio.wait(others)
            await asyncio.get_running_loop().shutdown_asyncgens()

        if threading.current_thread() is self._thread:
            raise RuntimeError("the client cannot be closed from its own thread, on which on_live runs")
        with self._lock:
            was_closed, self._closed = self._closed, True
        if was_closed or self._loop is None or self._thread is None or self._pid != os.getpid():
            return
        asyncio.run_coroutine_threadsafe(shut_down(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
