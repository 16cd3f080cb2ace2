"""Compares the gets of this client with those of a bare stub: 64 callers, one node, 256 bytes, by turns."""

import asyncio
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from cluster import CREDENTIAL, DEMO, ENDPOINTS, leader

import vipkv
from vipkv.v1 import kv_pb2

SECONDS, ROUNDS, CALLERS = float(os.environ.get("ROUND_SECONDS") or 3), 3, 64
ENDPOINT, TLS = ENDPOINTS[leader()[0]], grpc.ssl_channel_credentials(Path(DEMO["ca"]).read_bytes())
METADATA = (("authorization", f"Bearer {CREDENTIAL}"),)


def stub_get(channel):
    get = channel.unary_unary("/vipkv.v1.KV/Get", kv_pb2.GetRequest.SerializeToString, kv_pb2.GetResponse.FromString)
    return lambda: get(kv_pb2.GetRequest(key=b"bench"), metadata=METADATA)


def with_tasks(runner, get, end):
    async def caller():
        n = 0
        while time.monotonic() < end:
            assert len((await get()).value) == 256
            n += 1
        return n

    async def callers():
        return sum(await asyncio.gather(*(caller() for _ in range(CALLERS))))

    return runner.run(callers())


def with_threads(threads, get, end):
    def caller(_):
        n = 0
        while time.monotonic() < end:
            assert len(get().value) == 256
            n += 1
        return n

    return sum(threads.map(caller, range(CALLERS)))


def compare(name, run, stock, ours):
    def measure(get):
        start, cpu = time.monotonic(), time.process_time()
        n = run(get, start + SECONDS)
        rate = n / (time.monotonic() - start)
        return rate, f"{rate:.0f} gets/s, {(time.process_time() - cpu) / max(n, 1) * 1e6:.0f} µs of CPU each"

    rounds = [(measure(stock), measure(ours)) for _ in range(ROUNDS + 1)][1:]  # the first one warms up
    for (_, bare), (_, client) in rounds:
        print(f"bare stub: {bare}; vipkv: {client}")
    print(f"Python, {name}: {statistics.median(b[0] / a[0] for a, b in rounds):.2f} times a bare stub (target: 0.8)")


async def aio_channel():
    return grpc.aio.secure_channel(ENDPOINT, TLS)


# The two kinds of clients take turns, because two event loops at a time would slow gRPC down.
with asyncio.Runner() as runner:
    channel, client = runner.run(aio_channel()), vipkv.aio.connect(ENDPOINT, CREDENTIAL)
    runner.run(client.put("bench", bytes(256)))
    compare("asyncio", lambda get, end: with_tasks(runner, get, end), stub_get(channel), lambda: client.get("bench"))
    runner.run(client.close())
    runner.run(channel.close())
with vipkv.connect(ENDPOINT, CREDENTIAL) as db, grpc.secure_channel(ENDPOINT, TLS) as channel, ThreadPoolExecutor(CALLERS) as threads:
    compare("blocking", lambda get, end: with_threads(threads, get, end), stub_get(channel), lambda: db.get("bench"))
