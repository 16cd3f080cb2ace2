"""Watches and inboxes whose waits are cancelled, or which somebody else closes."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Executor
from typing import TypeVar

import grpc
import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, unique, until

import vipkv

T = TypeVar("T")


def with_client(f: Callable[[vipkv.aio.AsyncClient], Awaitable[None]]) -> None:
    async def main() -> None:
        async with asyncio.timeout(PATIENCE), vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            await f(db)

    asyncio.run(main())


async def next_after_timeouts(source: AsyncIterator[T]) -> T:
    """Wait with growing timeouts, which cancel the iterator at many different points."""
    for tries in itertools.count():
        try:
            async with asyncio.timeout(1e-5 * 1.5**tries):
                return await anext(source)
        except TimeoutError:
            await asyncio.sleep(0.001)


def test_watch_survives_timeouts() -> None:
    async def run(db: vipkv.aio.AsyncClient) -> None:
        watch = db.watch(vipkv.Target(prefix=(key := unique("timeouts"))))
        await next_after_timeouts(watch)
        for value in b"1", b"2", b"3":
            put = asyncio.create_task(db.put(key, value))
            while not (changes := (await next_after_timeouts(watch)).changes):
                pass
            assert [change.value for change in changes] == [value]
            await put

    with_client(run)


def test_watch_starts_again_if_grpc_has_lost_the_status_of_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    read, reads = grpc.aio._call.StreamStreamCall.read, itertools.count()

    async def read_after_a_failed_write(call: grpc.aio._call.StreamStreamCall) -> object:
        if next(reads) < 4:
            raise grpc.aio.AioRpcError(grpc.StatusCode.INTERNAL, grpc.aio.Metadata(), grpc.aio.Metadata(), "Internal error from Core")
        return await read(call)

    async def run(db: vipkv.aio.AsyncClient) -> None:
        await db.put(key := unique("refusal"), b"v")
        async for batch in db.watch(vipkv.Target(prefix=key), initial_state=True):
            if batch.changes:
                assert [change.value for change in batch.changes] == [b"v"]
                return

    monkeypatch.setattr(grpc.aio._call.StreamStreamCall, "read", read_after_a_failed_write)
    with_client(run)


def test_inbox_survives_timeouts_while_it_catches_up_and_while_it_is_live() -> None:
    async def run(db: vipkv.aio.AsyncClient) -> None:
        user, rooms, got = unique("u").replace("/", "-"), [unique("room") for _ in range(3)], []
        inbox = db.conversations.follow_inbox(user, vipkv.FollowState())
        for room in rooms:
            await db.conversations.set_members(room, [user], record="joined")
        for seq in 2, 3:
            for room in rooms:
                await db.conversations.send(room, user, "hello")
            while len(got) < seq * len(rooms):
                update = await next_after_timeouts(inbox)
                got += [(update.stream, record.seq) for record in update.records]
        assert sorted(got) == sorted(itertools.product(rooms, (1, 2, 3)))

    with_client(run)


def test_another_task_closes_a_watch() -> None:
    async def run(db: vipkv.aio.AsyncClient) -> None:
        async def changes() -> list[vipkv.Change]:
            return [change async for batch in watch for change in batch.changes]

        watch = db.watch(vipkv.Target(prefix=unique("quiet")))
        await anext(watch)
        waiting = asyncio.create_task(changes())
        await db.get("k")
        await watch.aclose()
        assert await waiting == []
        assert not db._caller.pool.subscriptions

    with_client(run)


def test_another_thread_closes_a_watch_or_an_inbox(db: vipkv.Client, threads: Executor) -> None:
    subscriptions = db._inner._caller.pool.subscriptions
    for source in db.watch(vipkv.Target(prefix=unique("quiet"))), db.conversations.follow_inbox("nobody", vipkv.FollowState()):
        waiting = threads.submit(list, source)
        until("it has begun", lambda: subscriptions)
        source.close()
        waiting.result(PATIENCE)
        until("it has ended", lambda: not subscriptions)


def test_watch_ends_with_its_loop(db: vipkv.Client) -> None:
    for _ in db.watch(vipkv.Target(prefix=unique("quiet"))):
        break
    until("it has ended", lambda: not db._inner._caller.pool.subscriptions)
