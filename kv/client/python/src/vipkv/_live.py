"""The iterator of a watch or an inbox. Unlike a generator, it survives a cancelled wait, and any task may close it."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from typing import Any, TypeVar

from vipkv._pool import Pool
from vipkv._restarts import Restarts
from vipkv._retry import is_transient
from vipkv._watch import Feed
from vipkv.errors import VipkvError

T = TypeVar("T")


class LiveIterator(AsyncGenerator[T, None]):
    """Yields the elements of the generator that `start` returns.

    That generator yields its Feed before it waits for an event. The wait then takes place here, where a cancellation does
    no harm. A cancellation at another point ends the generator, and `start` must return one that continues from there.
    Nothing runs between the caller's waits, so a state is never ahead of the elements that the caller has got.
    """

    def __init__(self, pool: Pool, start: Callable[[], AsyncGenerator[T | Feed, None]]) -> None:
        self._pool = pool
        self._restarts = Restarts(pool)
        self._start = start
        self._source = start()
        self._feed: Feed | None = None  # the source waits for it
        self._begun = False
        self._resuming = False  # the source replaces one that had begun, and has yielded nothing yet
        self._closed = False
        self._waiting: asyncio.Timeout | None = None  # ends the wait in progress

    async def asend(self, value: None) -> T:
        if self._closed:
            raise StopAsyncIteration
        if self._waiting:
            raise RuntimeError("another task or thread is waiting for this iterator")
        try:
            async with asyncio.timeout(None) as limit:
                self._waiting = limit
                return await self._next()
        except Exception:
            self._closed = True
            if limit.expired():
                raise StopAsyncIteration from None
            raise
        finally:
            self._waiting = None
            if self._closed:
                await self._source.aclose()

    async def _next(self) -> T:
        while True:
            if self._feed:
                await self._feed.wait()
                self._feed = None
            try:
                element = await anext(self._source)
            except asyncio.CancelledError:
                self._source, self._resuming = self._start(), self._begun
                raise
            except VipkvError as err:
                if not self._resuming or not is_transient(err):
                    raise
                self._source = self._start()
                await self._pool.sleep(self._restarts.pause_after(err, was_running=False))
                continue
            self._begun, self._resuming = True, False
            if not isinstance(element, Feed):
                return element
            self._feed = element

    async def athrow(self, typ: Any, val: Any = None, tb: Any = None, /) -> T:
        await self.aclose()
        return await super().athrow(typ, val, tb)

    async def aclose(self) -> None:
        """End the iteration, also for a task that is waiting."""
        was_closed, self._closed = self._closed, True
        if was_closed:
            return
        if self._waiting:
            self._waiting.reschedule(0)
        else:
            await self._source.aclose()
