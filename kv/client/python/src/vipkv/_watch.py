"""Watches that have the same connection and credential share a call of Subscribe.

The client always reads that call, and credit bounds what a node sends ahead of each watch's caller. So a slow caller loses
nothing and delays no other.
"""

import asyncio
import copy
import random
import time
from collections import deque
from collections.abc import AsyncGenerator
from typing import Any

import grpc

from vipkv import errors
from vipkv._call_info import AttemptInfo
from vipkv._caller import Call, Caller
from vipkv._changes import Batch, Change
from vipkv._pool import Connection, Node
from vipkv._restarts import Restarts
from vipkv._retry import is_transient, is_unreachable
from vipkv._sites import generation_in
from vipkv._status import from_code, from_detail, from_rpc, with_fields
from vipkv.v1 import watch_pb2 as pb

_WATCHES_MAX = 10_000  # the node's limit for one call
_WINDOW_BYTES = 1 << 20
_SILENCE_SECONDS = 6, 10  # a node sends a message at least every 5 s
_STARTS_MAX = 200  # in one message
_START_BYTES_MAX = 20 << 10  # a larger start would end the call for all its watches


class Feed:
    """One watch on one call."""

    def __init__(self, subscription: "_Subscription", watch_id: int) -> None:
        self.id = watch_id
        self._subscription = subscription
        self._queue: deque[pb.WatchEvent] = deque()
        self._error: errors.VipkvError | None = None
        self._ready = asyncio.Event()
        self._owed = 0
        self._begun = False

    def push(self, event: pb.WatchEvent) -> None:
        if event.HasField("error"):
            self.fail(from_detail(event.error.detail, event.error.message) or from_code(event.error.code or 1, event.error.message))
        elif len(self._queue) > 1 and not (event.bytes or event.changes or event.sync):  # the window does not bound mere progress
            last = self._queue[-1] = copy.copy(self._queue[-1])
            last.token, last.resolved = event.token, event.resolved
        else:
            self._queue.append(event)
            self._begun = True
        self._ready.set()

    def fail(self, err: errors.VipkvError) -> None:
        if self._begun and is_unreachable(err):  # the retry loop judges a start that fails
            self._subscription.leave_node()
        self._error = self._error or err
        self._ready.set()

    async def wait(self) -> None:
        """Wait until `next` need not."""
        while not self._queue and not self._error:
            self._ready.clear()
            await self._ready.wait()

    async def next(self) -> pb.WatchEvent:
        """Return the next event. The feed's error comes after all its events."""
        await self.wait()
        if self._error and not self._queue:
            raise self._error
        return self._queue.popleft()

    def consumed(self, event: pb.WatchEvent) -> None:
        """Give an event's bytes back to the window."""
        self._owed += event.bytes
        if self._owed >= _WINDOW_BYTES // 4:
            self._subscription.unsent().credit.add(id=self.id, bytes=self._owed)
            self._owed = 0

    def stop(self) -> None:
        self._subscription.remove(self)


class _Subscription:
    """One call of Subscribe. It ends with its last watch."""

    def __init__(self, caller: Caller, node: Node, connection: Connection, header: str) -> None:
        self.feeds: dict[int, Feed] = {}
        self._caller = caller
        self._pool = pool = caller.pool
        self._node = node
        self._route = connection, header
        self._connection = connection
        self._unsent = pb.SubscribeRequest()
        self._starts: dict[int, pb.WatchStart] = {}  # not sent yet
        self._wake = asyncio.Event()
        self._last_id = 0
        self._ended = False
        self._generation: int | None = None  # of the tenant at this node
        stub = connection.channel.stream_stream(
            "/vipkv.v1.Watch/Subscribe", pb.SubscribeRequest.SerializeToString, pb.SubscribeResponse.FromString
        )
        self._call: Any = stub(metadata=(("authorization", header),))
        connection.calls += 1
        pool.subscriptions.setdefault(self._route, []).append(self)
        self._tasks = [pool.spawn(self._read()), pool.spawn(self._write())]
        self._tasks[0].add_done_callback(lambda _: self._end(errors.ClosedError("the client is closed")))

    def add(self, start: pb.WatchStart) -> Feed:
        self._last_id += 1
        feed = self.feeds[self._last_id] = Feed(self, self._last_id)
        message = self._starts[feed.id] = copy.copy(start)
        message.id, message.window_bytes = feed.id, _WINDOW_BYTES
        self._wake.set()
        return feed

    def remove(self, feed: Feed) -> None:
        del self.feeds[feed.id]
        if not self.feeds:
            self._end(errors.UnavailableError("the last watch has ended"))
        elif self._starts.pop(feed.id, None) is None:
            self.unsent().cancel.append(feed.id)

    def leave_node(self) -> None:
        """Make further watches and calls begin elsewhere."""
        if self._connection.is_ready():
            self._pool.avoid(self._node)
        self._node.suspect(self._connection, "silent")

    def move(self) -> None:
        """Make the watches start again, because their node is slow."""
        reason = "the watch leaves a slow node"
        self._end(with_fields(errors.ThrottledError(reason), reason=reason, retry_after_ms=0, overloaded=False))

    def unsent(self) -> pb.SubscribeRequest:
        """Return the message that is sent next."""
        self._wake.set()
        return self._unsent

    async def _write(self) -> None:
        """Its error needs no handling, because the reader learns the reason."""
        while True:
            await self._wake.wait()
            request, self._unsent = self._unsent, pb.SubscribeRequest()
            request.start.extend(self._starts.pop(watch_id) for watch_id in list(self._starts)[:_STARTS_MAX])
            if not self._starts:
                self._wake.clear()
            await self._call.write(request)

    async def _is_superseded(self) -> bool:
        """Report whether another site has served the credential with a higher generation. The node must have answered."""
        header = self._route[1]
        if self._generation is None:
            self._generation = generation_in(await self._call.initial_metadata())
            if self._generation:
                self._pool.primaries.served(self._node, header, self._generation)
        return 0 < self._generation < self._pool.primaries.of(header).generation

    async def _read(self) -> None:
        try:
            while True:
                async with asyncio.timeout(random.uniform(*_SILENCE_SECONDS)):
                    response = await self._call.read()
                if response is grpc.aio.EOF:
                    break
                if await self._is_superseded():
                    self._end(errors.NotPrimaryError("the tenant has a newer primary"))
                    return
                for event in response.events:
                    for watch_id in event.ids:
                        if feed := self.feeds.get(watch_id):
                            feed.push(event)
                if any(event.changes for event in response.events):  # an idle watch costs no calls
                    self._caller.check_pace(self._node, self._route[1])
            self._end(errors.UnavailableError("the node has ended the call"))
        except grpc.aio.AioRpcError as err:
            self._end(from_rpc(err))
        except TimeoutError:
            self._end(errors.UnavailableError(f"{self._node.address.name} has been silent for too long"))
        finally:
            if not self._pool.closed:  # gRPC ends a read with a cancellation if a write has failed first
                self._end(errors.UnavailableError("the call was interrupted"))

    def _end(self, err: errors.VipkvError) -> None:
        if self._ended:
            return
        self._ended = True
        self._connection.leave()
        self._call.cancel()
        for task in self._tasks:
            task.cancel()
        others = self._pool.subscriptions[self._route]
        others.remove(self)
        if not others:
            del self._pool.subscriptions[self._route]
        for feed in self.feeds.values():
            feed.fail(copy.copy(err))


async def start_feed(caller: Caller, start: pb.WatchStart) -> tuple[Feed, pb.WatchEvent]:
    """Start a watch on some node. It has begun only with its first event, which fixes where a restart continues."""
    if (size := start.ByteSize()) > _START_BYTES_MAX:
        err = errors.TooLargeError(f"target and token have {size} bytes, and the limit is {_START_BYTES_MAX}")
        raise with_fields(err, what="target and token", size=size, limit=_START_BYTES_MAX)

    async def send(node: Node, connection: Connection, header: str, deadline: float, _: AttemptInfo | None) -> tuple[Feed, pb.WatchEvent]:
        shared = (s for s in caller.pool.subscriptions.get((connection, header), ()) if len(s.feeds) < _WATCHES_MAX)
        feed: Feed = (next(shared, None) or _Subscription(caller, node, connection, header)).add(start)
        try:
            async with asyncio.timeout(deadline - time.monotonic()):
                return feed, await feed.next()
        except BaseException as err:
            feed.stop()
            if isinstance(err, TimeoutError):
                raise errors.DeadlineExceededError("no answer in time") from None
            raise

    return await caller.run(Call(send, gated=False))


def may_restart(err: errors.VipkvError, was_running: bool) -> bool:
    """Report whether a watch that has begun should start again. If its token has expired, that renews it or fails."""
    return is_transient(err) or (was_running and isinstance(err, errors.UnauthenticatedError))


async def watch(caller: Caller, start: pb.WatchStart) -> AsyncGenerator[Batch | Feed, None]:
    """Yield the batches of a watch for a LiveIterator, and start it again from the latest token whenever it is interrupted."""
    begun, restarts = False, Restarts(caller.pool)
    while True:
        feed = None
        try:
            feed, event = await start_feed(caller, start)
            begun = True
            while True:
                start.token = event.token
                yield Batch([Change._of(m) for m in event.changes], event.token, event.resolved)
                feed.consumed(event)
                yield feed
                event = await feed.next()
        except errors.VipkvError as err:
            if not begun or not may_restart(err, feed is not None):
                raise
            pause = restarts.pause_after(err, feed is not None)
        finally:
            if feed:
                feed.stop()
        await caller.pool.sleep(pause)
