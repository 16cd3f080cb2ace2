"""Calls that wait: for a range without a leader, or for changes while their tokens run out."""

import asyncio
import contextlib
import functools
import itertools
import time
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from cluster import PATIENCE
from scripted import RefusalError, Serve, scripted_node

import vipkv


def no_leader() -> RefusalError:
    return RefusalError(grpc.StatusCode.UNAVAILABLE, "range 7: no known leader", not_leader={"range_id": 7})


def expired() -> RefusalError:
    return RefusalError(grpc.StatusCode.UNAUTHENTICATED, "the token has expired")


async def events(*all_fields: dict[str, Any]) -> AsyncIterator[dict[str, Any]]:
    for fields in all_fields:
        yield fields


@contextlib.asynccontextmanager
async def client_of(*nodes: Serve, credential: Any = "c", seconds: float = 2 * PATIENCE) -> AsyncIterator[Any]:
    async with asyncio.timeout(PATIENCE), contextlib.AsyncExitStack() as stack:
        endpoints = [await stack.enter_async_context(scripted_node(serve)) for serve in nodes]
        async with vipkv.aio.connect(endpoints, credential, plaintext=True, timeout=seconds, attempt_timeout=PATIENCE) as db:
            yield db


def test_calls_retry_rarely_while_others_succeed_and_go_on_when_the_range_is_back() -> None:
    refused, back = 0, False

    async def serve(method: str, request: Any) -> None:
        nonlocal refused
        if method == "Get" and request.key == b"stuck" and not back:
            refused += 1
            raise no_leader()

    async def main() -> None:
        nonlocal back
        async with client_of(serve) as db:
            stuck, end = asyncio.gather(*(db.get("stuck") for _ in range(100))), 0.0
            while not end or time.monotonic() < end:
                await db.get("healthy")
                end = end or (time.monotonic() + 2 if refused >= 200 else 0)
            back = True
            await stuck

    asyncio.run(main())
    assert refused < 300


def test_error_names_the_range_although_the_last_attempt_gets_no_answer() -> None:
    refused: set[str] = set()

    async def serve(method: str, _: Any) -> None:
        if method in refused:
            await asyncio.sleep(PATIENCE)
        elif method != "Locate":
            refused.add(method)
            raise no_leader()

    async def main() -> list[Any]:
        async with client_of(serve, seconds=3) as db:
            return list(await asyncio.gather(db.get("k"), db.put("k", "v"), return_exceptions=True))

    read, write = asyncio.run(main())
    assert (type(read), read.range_id) == (vipkv.NotLeaderError, 7)
    assert isinstance(write, vipkv.AmbiguousError)
    assert "range 7: no known leader" in str(write)


def test_client_leaves_a_node_that_alone_misses_the_leader() -> None:
    served: list[int] = []

    async def serve(node: int, *_: Any) -> None:
        served.append(node)
        if node == served[0]:
            raise no_leader()

    async def main() -> None:
        async with client_of(functools.partial(serve, 1), functools.partial(serve, 2)) as db:
            for _ in range(5):
                await db.get("k")

    asyncio.run(main())
    assert len(served) == 6


def test_loops_that_wait_for_a_range_let_others_start() -> None:
    async def serve(method: str, request: Any) -> Any:
        if method == "Subscribe":
            return events({"sync": True})
        if method == "Inbox" and request.user == "stuck":
            raise no_leader()
        return {"token": b"t"} if method == "Inbox" else {}

    async def follow(db: Any, user: str, **options: Any) -> None:
        async for _ in db.conversations.follow_inbox(user, vipkv.FollowState(), **options):
            pass

    async def main() -> None:
        async with client_of(serve) as db:
            live = asyncio.Event()
            loops = [asyncio.create_task(follow(db, "stuck")) for _ in range(40)]
            loops.append(asyncio.create_task(follow(db, "ada", on_live=live.set)))
            await live.wait()
            assert not any(loop.done() for loop in loops)
            for loop in loops:
                loop.cancel()
            await asyncio.wait(loops)

    asyncio.run(main())


def test_call_outlives_several_tokens_and_does_not_begin_its_wait_anew() -> None:
    waits: list[int] = []
    tokens = itertools.count(1)

    async def serve(method: str, request: Any) -> None:
        if method == "Inbox":
            waits.append(request.wait_ms)
            if len(waits) <= 3:
                await asyncio.sleep(0.6)
                raise expired()

    async def main() -> None:
        async with client_of(serve, credential=lambda: f"token{next(tokens)}") as db:
            await db.conversations.inbox_page("ada", since=b"t", wait=30)

    asyncio.run(main())
    assert (next(tokens), waits[0]) == (5, 30_000)
    assert waits[3] < 28_500


@pytest.mark.parametrize(("delay", "wait", "tokens_max"), [(0, 0.4, 2), (0.6, 1.5, 4)])
def test_call_ends_if_each_token_is_refused(delay: float, wait: float, tokens_max: int) -> None:
    tokens = itertools.count()

    async def serve(*_: Any) -> None:
        await asyncio.sleep(delay)
        raise expired()

    async def main() -> None:
        async with client_of(serve, credential=lambda: f"token{next(tokens)}") as db:
            await db.conversations.inbox_page("ada", since=b"t", wait=wait)

    with pytest.raises(vipkv.UnauthenticatedError):
        asyncio.run(main())
    assert 2 <= next(tokens) <= tokens_max


def test_throttled_watch_does_not_sleep_for_the_whole_advised_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vipkv._restarts._ADVISED_MAX_SECONDS", 0.1)
    starts = 0

    async def serve(method: str, _: Any) -> Any:
        nonlocal starts
        starts += method == "Subscribe"
        return events({}, {"error": {"detail": {"throttled": {"retry_after_ms": 3_600_000}}}}) if method == "Subscribe" else {}

    async def main() -> None:
        async with client_of(serve) as db:
            async for _ in db.watch(vipkv.Target(prefix="k")):
                if starts > 1:
                    break

    asyncio.run(main())
