"""Calls at a full gate: a burst against the cluster, and overload against scripted nodes."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import grpc
import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, open_pipe, unique

import vipkv
import vipkv.aio
from vipkv.v1 import errors_pb2, pipe_pb2, status_pb2


def test_20000_calls_that_start_at_once_are_all_answered():
    async def main():
        async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            version = (await db.put(key := unique("burst"), "v")).version
            answers = await asyncio.gather(*(db.get(key) if i % 10 else db.put(f"{key}/{i}", "v") for i in range(20_000)))
            assert all(answer.version == version if i % 10 else answer.version > version for i, answer in enumerate(answers))

    asyncio.run(main())


class ScriptedNode(grpc.GenericRpcHandler):
    """Passes the context of each unary put to `on_put`. If it has a window, it serves pipes."""

    def __init__(self, window=0, on_put=lambda _: None):
        self.window, self.on_put, self.puts, self.unsent = window, on_put, 0, 0

    def service(self, details):
        if not details.method.endswith("/Share"):
            return grpc.unary_unary_rpc_method_handler(self.put if details.method.endswith("/Put") else lambda *_: b"")
        return grpc.stream_stream_rpc_method_handler(self.share, pipe_pb2.Calls.FromString) if self.window else None

    def put(self, _, context):
        self.puts += 1
        self.on_put(context)
        return b""

    def share(self, messages, _):
        for message in messages:
            self.unsent += sum(call.unsent for call in message.calls)
            yield pipe_pb2.Answers(answers=[pipe_pb2.Answer(id=call.id) for call in message.calls], window=self.window).SerializeToString()


@pytest.fixture
def scripted():
    """Return a function that starts nodes, and connects to them."""
    with contextlib.ExitStack() as stack:

        def start(connect, nodes, timeout):
            for node in nodes:
                server = grpc.server(ThreadPoolExecutor(4), [node])
                node.endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
                server.start()
                stack.callback(lambda server=server: server.stop(0).wait())
            return connect([node.endpoint for node in nodes], "c", plaintext=True, timeout=timeout, attempt_timeout=PATIENCE)

        yield start


def occupy(gate):
    return list(iter(lambda: gate.try_enter("Bearer c"), None))


def free(turns):
    for turn in turns:
        turn.gate.leave(turn, "failed")


def refuse(context):
    detail, status = errors_pb2.ErrorDetail(throttled=errors_pb2.Throttled(retry_after_ms=1, overloaded=True)), status_pb2.Status(code=8)
    status.details.add(type_url="type.googleapis.com/vipkv.v1.ErrorDetail", value=detail.SerializeToString())
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "overloaded")


def test_derived_clients_keep_to_the_window_and_report_what_they_shed(scripted):
    async def main():
        async with scripted(vipkv.aio.connect, [node := ScriptedNode(window=4)], 2) as db:
            await open_pipe(db)
            await db.get("k")
            held = occupy(gate := db._caller.pool.nodes[0].gate)
            assert len(held) == 4
            await db.changes(vipkv.Target(prefix="k"), token=b"t", wait=0.001)  # a long poll passes
            with pytest.raises(vipkv.ThrottledError) as caught:
                await db.with_credential("c").put("k", "v")
            gate.advise(object(), 4)  # the pipe's advice may have run out
            free(held)
            await open_pipe(db)
            await db.get("k")
            assert (caught.value.overloaded, node.puts, node.unsent) == (True, 0, 1)

    asyncio.run(main())


def test_a_write_in_doubt_stays_ambiguous_if_its_retry_is_shed(scripted):
    async def main():
        node = ScriptedNode(on_put=lambda context: context.abort(grpc.StatusCode.UNAVAILABLE, "lost"))
        async with scripted(vipkv.aio.connect, [node], 2) as db:
            put = asyncio.create_task(db.put("k", "v"))
            await asyncio.sleep(0)  # the put has its turn
            occupy(gate := db._caller.pool.nodes[0].gate)
            successor = asyncio.create_task(gate.wait("Bearer c", PATIENCE))
            with pytest.raises(vipkv.AmbiguousError) as caught:
                await put
            await successor
            assert caught.value.__cause__.overloaded

    asyncio.run(main())


def test_after_a_wait_a_call_goes_to_the_node_that_is_best_by_then(scripted):
    async def main():
        async with scripted(vipkv.aio.connect, nodes := [ScriptedNode(), ScriptedNode()], PATIENCE) as db:
            first = db._caller.pool.nodes[0]
            held, put = occupy(first.gate), asyncio.create_task(db.put("k", "v"))
            await asyncio.sleep(0)
            db._caller.pool.avoid(first)
            free(held)
            await put
            assert [node.puts for node in nodes] == [int(node.endpoint != first.address.name) for node in nodes]

    asyncio.run(main())


def test_a_blocking_call_is_retried_only_with_a_token_which_a_second_refusal_spends(scripted, monkeypatch):
    tokens = iter([True, True])
    budget = Mock(take=lambda: next(tokens, False))
    monkeypatch.setattr("vipkv._pool.RetryBudget", lambda: budget)
    with scripted(vipkv.connect, [node := ScriptedNode(on_put=refuse)], 2) as db, pytest.raises(vipkv.ThrottledError) as caught:
        db.put("k", "v")
    assert (caught.value.overloaded, node.puts, budget.refund.call_count) == (True, 3, 0)
