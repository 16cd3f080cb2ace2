"""A program for the Python package of 0.6.0. countTrips in rates_test.go describes its arguments and output."""

import asyncio
import sys
from collections.abc import Awaitable, Callable

import vipkv

PATIENCE = 120


async def report(part: str) -> None:
    print(part, flush=True)
    await asyncio.to_thread(sys.stdin.readline)


async def main(endpoint: str, credential: str, prefix: str) -> None:
    key, counter, log, room = (prefix + name for name in ("key", "counter", "log", "room"))
    async with vipkv.aio.connect([endpoint], credential, plaintext=True, timeout=PATIENCE, attempt_timeout=PATIENCE) as db:
        calls: dict[str, Callable[[str], Awaitable[object]]] = {
            "get": lambda _: db.get(key),
            "put": lambda text: db.put(key, text),
            "add": lambda _: db.add(counter, 1),
            "append": lambda text: db.streams.append(log, text),
            "append-with-id": lambda text: db.streams.append(log, vipkv.NewRecord(text, client_id=text)),
            "append-many": lambda text: db.streams.append_many([vipkv.Append(log, text), vipkv.Append(log + "2", text)]),
            "commit": lambda text: db.commit(appends=[vipkv.Append(log, text)]),
            "send": lambda text: db.conversations.send(room, "ada", vipkv.NewRecord(text, client_id=text)),
            "annotate": lambda text: db.conversations.annotate(room, "ada", 2, text),
        }
        await db.conversations.set_members(room, ["ada"], record="created")
        await report("connect")
        for name, call in calls.items():
            for i in range(8):
                await call(f"{name}-{i}")
            await report(f"{name}-awaited")
            await asyncio.gather(*(call(f"{name}+{i}") for i in range(200)))
            await report(f"{name}-at-once")


asyncio.run(main(*sys.argv[1:]))
