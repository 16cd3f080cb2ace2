"""Slow links, and balancers that forget a connection. chaos/suite/balancer has the faults of nodes."""

import asyncio
import contextlib
import os
from collections.abc import Callable

from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, Proxy, open_pipe, unique, until

import vipkv


def test_calls_leave_a_forgotten_connection_even_if_they_are_cancelled_early(proxy: Callable[..., Proxy]) -> None:
    between = proxy()

    async def main() -> None:
        async with vipkv.aio.connect(between.endpoint, CREDENTIAL, timeout=PATIENCE) as db:
            await db.get("k")
            between.forget()
            assert (await db.add(unique("forgotten"), 1)).value == 1
            between.forget()
            before = len(between.sent)
            for _ in range(20):  # a keepalive ping would take longer
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(db.get("k"), 0.3)
                    break
            await asyncio.to_thread(until, "there is a new connection", lambda: len(between.sent) > before)

    asyncio.run(main())


def test_answer_that_is_arriving_is_sent_once(proxy: Callable[..., Proxy]) -> None:
    async def read(piped: bool) -> None:
        key, value, proxies = unique("large"), os.urandom(800_000), [proxy(endpoint) for endpoint in ENDPOINTS]
        async with vipkv.aio.connect([p.endpoint for p in proxies], CREDENTIAL, timeout=PATIENCE, attempt_timeout=2) as db:
            await db.put(key, value)
            if piped:
                await open_pipe(db)
            for p in proxies:
                p.bytes_per_second = 250_000
            assert (await db.get(key)).value == value
        assert sum(p.received_bytes for p in proxies) < 1.5 * len(value)

    async def main() -> None:
        await asyncio.gather(read(False), read(True))

    asyncio.run(main())
