"""What a client does while its node fails, against scripted nodes. The bounds are those of all SDKs."""

import asyncio
import contextlib
import json
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any
from unittest import mock

import grpc
import pytest
from cluster import CHECKOUT, ENDPOINTS, PATIENCE, Proxy, unique, until

import vipkv
from vipkv.v1 import errors_pb2, status_pb2

TABLE = json.loads((CHECKOUT / "kv/client/testdata/outages.json").read_text())


class FailingNode:
    """Its gets and puts suffer from `fault`."""

    endpoint, fault, attempts = "", "", 0

    async def serve(self, _: bytes, context: Any) -> bytes:
        self.attempts += 1
        if self.fault == "unavailable":
            await context.abort(grpc.StatusCode.UNAVAILABLE, "cut off")
        elif self.fault == "standby":
            detail, status = errors_pb2.ErrorDetail(not_primary=errors_pb2.NotPrimary(generation=1)), status_pb2.Status(code=9)
            status.details.add(type_url="type.googleapis.com/vipkv.v1.ErrorDetail", value=detail.SerializeToString())
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "standby", (("grpc-status-details-bin", status.SerializeToString()),))
        elif self.fault:
            await asyncio.sleep(2 if self.fault == "slow" else PATIENCE)
        return b""


@contextlib.asynccontextmanager
async def failing_node() -> AsyncIterator[FailingNode]:
    node = FailingNode()
    methods = dict.fromkeys(["Get", "Put"], grpc.unary_unary_rpc_method_handler(node.serve))
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("vipkv.v1.KV", methods)])
    node.endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    try:
        yield node
    finally:
        await server.stop(0)


def scripted(*endpoints: str, attempt_timeout: float = 1) -> vipkv.aio.AsyncClient:
    return vipkv.aio.connect(endpoints, "c", plaintext=True, timeout=PATIENCE, attempt_timeout=attempt_timeout)


def test_outage_costs_few_connections_and_attempts(proxy: Callable[..., Proxy]) -> None:
    async def outage(fault: str, most: dict[str, int]) -> None:
        limit = PATIENCE if fault == "standby" else 1  # a slow machine must not add silence
        async with failing_node() as node, scripted((between := proxy(node.endpoint)).endpoint, attempt_timeout=limit) as db:
            await db.get("k")
            node.fault, node.attempts = fault, 0
            between.accepted, between.hanging, between.refusing = 0, fault == "frozen", fault == "down"
            if fault == "down":
                between.cut()
            calls, end = [], time.monotonic() + TABLE["seconds"]
            while time.monotonic() < end:
                calls.append(asyncio.create_task(db.get("k")))
                await asyncio.sleep(1 / TABLE["callsPerSecond"])
            assert 0 < between.accepted <= most["connections"], fault
            assert node.attempts <= most["attempts"], fault
            node.fault, between.hanging, between.refusing = "", False, False
            await asyncio.gather(*calls)

    async def main() -> None:
        await asyncio.gather(*(outage(*case) for case in TABLE["cases"].items()))

    asyncio.run(main())


@pytest.mark.parametrize(("endpoints", "balancers", "delayed"), [(2, False, False), (3, False, True), (3, True, False)])
def test_spares_wait_for_a_long_outage_if_the_endpoints_are_nodes(
    proxy: Callable[..., Proxy], monkeypatch: pytest.MonkeyPatch, endpoints: int, balancers: bool, delayed: bool
) -> None:
    clock = mock.Mock(return_value=0)
    monkeypatch.setattr("vipkv._backoff.time", SimpleNamespace(monotonic=clock))

    async def main() -> None:
        async with (
            asyncio.timeout(PATIENCE),
            failing_node() as node,
            scripted(*(proxy(node.endpoint).endpoint for _ in range(endpoints)), attempt_timeout=PATIENCE) as db,
        ):
            pool, spare = db._caller.pool, mock.Mock()
            if balancers:
                pool.note_nodes(["a:1", "b:1", "c:1"])
            for each in pool.nodes:
                await each.connect()
                monkeypatch.setattr(each, "connect", spare)
            node.fault = "unavailable"
            call = asyncio.create_task(db.get("k"))

            async def fail_at(*seconds: int) -> None:
                for second in seconds:
                    clock.return_value = second
                    await asyncio.to_thread(until, "it fails", lambda: node.attempts > 1 and pool.outage.duration() == clock())

            await fail_at(0, 14, 28)
            assert spare.called != delayed
            await fail_at(31, 34)
            assert spare.called
            call.cancel()

    asyncio.run(main())


def test_client_follows_its_only_address_from_a_standby_to_the_primary(proxy: Callable[..., Proxy]) -> None:
    async def main() -> None:
        async with failing_node() as east, failing_node() as west:
            between = proxy(lambda: (west if east.fault else east).endpoint)
            async with scripted(between.endpoint) as db:
                await db.get("k")
                east.fault = "standby"
                await db.get("k")
            assert west.attempts > 0

    asyncio.run(main())


def test_long_upload_is_sent_once(proxy: Callable[..., Proxy]) -> None:
    async def main() -> None:
        async with failing_node() as node, scripted(node.endpoint, proxy(node.endpoint).endpoint) as db:
            node.fault = "slow"
            await db.put("k", bytes(1 << 20))
            assert node.attempts == 1

    asyncio.run(main())


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
def test_frozen_node_does_not_block_the_other_addresses(connect: Callable[..., vipkv.Client], monkeypatch: pytest.MonkeyPatch) -> None:
    port = int(ENDPOINTS[0].split(":")[1])
    with socket.create_server(("127.0.0.2", port)) as frozen:
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
        connect(f"localhost:{port}").put(unique("name"), "v")
        frozen.setblocking(False)
        frozen.accept()[0].close()  # the client has tried it


def test_watch_that_reaches_no_node_says_so_and_goes_on(
    connect: Callable[..., vipkv.Client], proxy: Callable[..., Proxy], threads: ThreadPoolExecutor
) -> None:
    stalls: list[vipkv.VipkvError] = []
    between, key = proxy(), unique("stall")
    watch = connect(between.endpoint, timeout=5, on_stall=stalls.append).watch(vipkv.Target(prefix=key))
    next(watch)
    between.refusing = True
    between.cut()
    changed = threads.submit(any, (batch.changes for batch in watch))
    until("the stall is reported", lambda: stalls)
    connect().put(key, "v")
    between.refusing = False
    assert changed.result(PATIENCE)
