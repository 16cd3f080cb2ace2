"""Writes that an asyncio client begins without waiting for each other."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Awaitable
from typing import Any

import pytest
from cluster import CREDENTIAL, DIR, ENDPOINTS, PATIENCE, leader, open_pipe, unique, until
from scripted import scripted_node

import vipkv


def numbers(count: int) -> list[bytes]:
    return [b"%d" % i for i in range(count)]


async def outcomes(*calls: Awaitable[object]) -> list[str]:
    return [type(r).__name__ if isinstance(r, BaseException) else "ok" for r in await asyncio.gather(*calls, return_exceptions=True)]


def test_sends_appends_and_puts_keep_their_order_across_the_death_of_the_leader() -> None:
    (_, pid), bodies, signing_key = leader(), numbers(200), (DIR / "ES256.key").read_bytes()
    room, stream, key = map(unique, ["room", "log", "zz"])

    async def main() -> None:
        async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:

            async def send(body: bytes) -> None:
                await db.with_credential(vipkv.sign_token(signing_key, role="user", user="ada")).conversations.send(room, "", body)
                if body == b"20":
                    os.kill(pid, signal.SIGKILL)

            appenders = [
                lambda body: db.streams.append(stream, body),
                lambda body: db.streams.append(stream, vipkv.NewRecord(body, client_id=body.decode()), remember=600),
                lambda body: db.streams.append_many([vipkv.Append(stream, body)]),
                lambda body: db.commit(appends=[vipkv.Append(stream, body)]),
            ]
            await db.conversations.set_members(room, ["ada"], record="created")
            puts = asyncio.gather(*(db.put(key, body) for body in bodies))
            await asyncio.gather(puts, *map(send, bodies), *(appenders[i // 2 % 4](body) for i, body in enumerate(bodies)))
            assert [r.body async for r in db.streams.records(room, after=1)] == bodies
            assert [r.body async for r in db.streams.records(stream)] == bodies
            versions = [put.version for put in await puts]
            assert versions == sorted(versions)

    asyncio.run(main())
    leader()


def test_waiting_appends_share_requests_but_not_their_refusals_or_cancellations() -> None:
    stream, bodies = unique("log"), numbers(1000)

    async def main() -> None:
        async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:

            def begin(records: Any, **options: Any) -> asyncio.Task[vipkv.Appended]:
                return asyncio.create_task(db.streams.append(stream, records, **options))

            good = [begin([body, body]) for body in bodies[:510]]
            bad = [begin("x", expect_last_seq=1), begin("alone"), begin(bytes(2 << 20)), begin("the first of a group")]
            good += [begin([body, body]) for body in bodies[510:]]
            await asyncio.sleep(0)
            for task in bad[1::2]:
                task.cancel()
            assert await outcomes(*bad) == ["StreamConflictError", "CancelledError", "TooLargeError", "CancelledError"]
            appended = await asyncio.gather(*good)
            assert [(a.first_seq, a.last_seq) for a in appended] == [(2 * i + 1, 2 * i + 2) for i in range(1000)]
            assert [r.body async for r in db.streams.records(stream)] == [body for body in bodies for _ in range(2)]
            assert len({a.version for a in appended}) < 30
            assert not db._caller.order._lanes and not db.streams._appender._groups

    asyncio.run(main())


def test_waiting_sends_share_round_trips_and_each_has_its_own_result(proxy: Any) -> None:
    room, bodies, between = unique("room"), numbers(1000), proxy()

    async def main() -> None:
        async with vipkv.aio.connect([between.endpoint], CREDENTIAL, timeout=PATIENCE, attempt_timeout=PATIENCE) as db:

            def send(body: bytes, client_id: str = "") -> asyncio.Task[Any]:
                return asyncio.create_task(db.conversations.send(room, "ada", vipkv.NewRecord(body, client_id=client_id or body.decode())))

            await db.conversations.set_members(room, ["ada"], record="created")
            good = [send(body) for body in bodies[:500]]
            again, bad = send(b"7"), [send(b"another body", "8"), send(b"x", "x" * 300), send(bytes(2 << 20), "large")]
            sent = await asyncio.gather(*good, *map(send, bodies[500:]))
            assert [(s.seq, s.duplicate) for s in sent] == [(i + 2, False) for i in range(1000)]
            assert ((await again).seq, (await again).duplicate) == (9, True)
            assert await outcomes(*bad) == ["StreamConflictError", "TooLargeError", "TooLargeError"]
            assert [r.body async for r in db.streams.records(room, after=1)] == bodies
            assert between.packets < 500

    asyncio.run(main())


def test_writes_whose_answers_are_lost_take_effect_once_and_in_order(proxy: Any) -> None:
    (room, stream, key), bodies, between = map(unique, ["room", "log", "zz"]), numbers(300), proxy()

    async def main() -> None:
        async with vipkv.aio.connect([between.endpoint], CREDENTIAL, timeout=PATIENCE, attempt_timeout=PATIENCE) as db:
            await db.conversations.set_members(room, ["ada"], record="created")
            await open_pipe(db)

            async def send(body: bytes) -> None:
                await db.conversations.send(room, "ada", body)
                between.dropping |= body == b"0"  # that one has gone alone

            writes = asyncio.gather(
                *map(send, bodies),
                *(
                    db.streams.append_many([vipkv.Append(stream, b)]) if i % 2 else db.streams.append(stream, b)
                    for i, b in enumerate(bodies)
                ),
                *(db.add(key, 1) if i % 3 else db.set_max(key, i) for i in range(300)),
            )
            async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as direct, asyncio.timeout(PATIENCE):
                stored = 0
                while stored <= 20:
                    stored = (await direct.streams.head(room)).last_seq
            between.refusing = True  # or a new connection could lose its handshake
            between.cut()
            between.refusing = False
            assert not [outcome for batch in await writes if isinstance(batch, list) for outcome in batch if isinstance(outcome, Exception)]
            assert [r.body async for r in db.streams.records(room, after=1)] == bodies
            assert [r.body async for r in db.streams.records(stream)] == bodies
            assert (await db.get(key)).value == b"299"

    asyncio.run(main())


@contextlib.asynccontextmanager
async def scripted(delay: float = 0.004, **options: Any) -> AsyncIterator[tuple[vipkv.aio.AsyncClient, list[bytes]]]:
    """Yield a client of a node that never answers additions or the value "held", and the values that have arrived."""
    seen: list[bytes] = []

    async def serve(method: str, request: Any) -> None:
        if method != "Locate":
            seen.append(getattr(request, "value", None) or getattr(request, "body", method.encode()))
            await asyncio.sleep(2 * PATIENCE if seen[-1] in (b"held", b"Add") else delay)

    options = {"plaintext": True, "timeout": PATIENCE, "attempt_timeout": PATIENCE, **options}
    async with asyncio.timeout(PATIENCE), scripted_node(serve) as endpoint, vipkv.aio.connect(endpoint, "c", **options) as db:
        yield db, seen


def test_queue_that_moves_may_take_longer_than_the_timeout() -> None:
    async def main() -> None:
        async with scripted(timeout=3) as (db, seen):
            await asyncio.gather(*(db.put("k", value) for value in numbers(1000)))
            assert seen == numbers(1000)

    asyncio.run(main())


def test_queue_that_is_stuck_fails_unsent_after_one_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vipkv._order._WAITING_MAX", 19)

    async def main() -> None:
        async with scripted(timeout=4) as (db, seen):
            ends = await outcomes(*(db.put("k", value) for value in [b"held", *numbers(20)]))
            assert ends == ["AmbiguousError", *["DeadlineExceededError"] * 19, "ThrottledError"]
            await db.put("k", "later")
            assert set(seen) == {b"held", b"later"}

    asyncio.run(main())


def test_only_writes_to_the_same_target_wait_until_a_cancellation_or_a_close() -> None:
    async def main() -> None:
        async with scripted() as (db, seen):
            send = db.conversations.send
            puts = [asyncio.create_task(db.with_credential("c").put("k", value)) for value in ("held", "unsent", "third")]
            calls = send("k", "ada", "held"), send("k", "ada", "unsent"), db.add("n"), db.add("n"), db.put("n", "unsent")
            rest = asyncio.create_task(outcomes(*calls))
            await asyncio.to_thread(until, "the first writes and both additions have arrived", lambda: len(seen) == 4)
            puts[1].cancel()
            await asyncio.gather(db.put("other", "v"), db.with_credential("other").put("k", "v"), db.txn(lambda tx: tx.put("k", "v")))
            await asyncio.gather(send("k", "tom", "v"), send("other", "ada", "v"), db.streams.append("k", "v"), db.get("k"))
            assert b"third" not in seen
            puts[0].cancel()
            assert await outcomes(*puts) == ["CancelledError", "CancelledError", "ok"]
            await db.close()
            assert await rest == ["AmbiguousError", "ClosedError", "AmbiguousError", "AmbiguousError", "ClosedError"]
            assert b"unsent" not in seen

    asyncio.run(main())


def test_without_the_order_a_write_passes_an_earlier_one() -> None:
    async def main() -> None:
        async with scripted(ordered=False) as (db, _):
            held, passing = (asyncio.create_task(db.put("k", value)) for value in ("held", "v"))
            await passing
            assert held.cancel()

    asyncio.run(main())


def test_steady_writes_recover_from_a_timeout_although_the_node_stays_slow() -> None:
    async def main() -> None:
        async with scripted(delay=2, timeout=6) as (db, _):
            puts: list[asyncio.Task[list[str]]] = []
            while not any(put.done() and put.result() == ["ok"] for put in puts):
                assert len(puts) < 250, "no write has succeeded"
                puts.append(asyncio.create_task(outcomes(db.put("k", "v" if puts else "held"))))
                await asyncio.sleep(0.1)
        await asyncio.gather(*puts)

    asyncio.run(main())


def test_stream_that_is_stuck_costs_waiting_batches_one_timeout_together() -> None:
    seen: dict[bytes, list[bytes]] = {b"stuck": [], b"fine": []}

    def outcome(append: Any) -> dict[str, Any]:
        seen[append.stream].append(body := append.records[0].body)
        refused = append.stream == b"stuck" and body != b"later"
        return {"error": {"throttled": {"retry_after_ms": 100}}} if refused else {"appended": {"first_seq": 1}}

    async def serve(method: str, request: Any) -> dict[str, Any] | None:
        return None if method == "Locate" else {"outcomes": [outcome(append) for append in request.appends]}

    async def main() -> None:
        async with scripted_node(serve) as node, vipkv.aio.connect(node, "c", plaintext=True, timeout=4, attempt_timeout=PATIENCE) as db:

            async def fan_out(body: bytes) -> list[bool]:
                results = await db.streams.append_many([vipkv.Append(stream, body) for stream in ("stuck", "fine")])
                return [isinstance(result, vipkv.Appended) for result in results]

            batches = [asyncio.create_task(fan_out(body)) for body in numbers(5)]
            await batches[0]
            assert await asyncio.gather(*batches, fan_out(b"later")) == [*[[False, True]] * 5, [True, True]]

    asyncio.run(main())
    assert (set(seen[b"stuck"]), seen[b"fine"]) == ({b"0", b"later"}, [*numbers(5), b"later"])
