"""A node whose answers a test decides."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextvars import ContextVar
from typing import Any

import grpc
from google.protobuf import descriptor_pool, message_factory

from vipkv.v1 import errors_pb2, status_pb2, watch_pb2

Serve = Callable[[str, Any], Awaitable[Any]]

PEER: ContextVar[str] = ContextVar("peer")
"""The address from which the call has come that `serve` is answering."""


class RefusalError(Exception):
    """Makes a call fail, if `serve` raises it."""

    def __init__(self, code: grpc.StatusCode, message: str, **detail: Any) -> None:
        self.code, self.status = code, status_pb2.Status(code=code.value[0], message=message)
        self.status.details.add(type_url="/vipkv.v1.ErrorDetail", value=errors_pb2.ErrorDetail(**detail).SerializeToString())


@contextlib.asynccontextmanager
async def scripted_node(serve: Serve, headers: tuple[tuple[str, str], ...] = ()) -> AsyncIterator[str]:
    """Run a node that answers each call with the fields from `serve(method, request)`, and yield its endpoint.

    For the start of a watch, the method is Subscribe, and `serve` returns the watch's events as an asynchronous iterable.
    The watches of one call get them one after the other.
    """

    async def subscribe(requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
        PEER.set(context.peer())
        async for request in requests:
            for start in watch_pb2.SubscribeRequest.FromString(request).start:
                async for event in await serve("Subscribe", start):
                    yield watch_pb2.SubscribeResponse(events=[{**event, "ids": [start.id]}]).SerializeToString()

    def handler(method: Any) -> Any:
        async def answer(request: bytes, context: Any) -> bytes:
            PEER.set(context.peer())
            try:
                fields = await serve(method.name, message_factory.GetMessageClass(method.input_type).FromString(request))
            except RefusalError as err:
                await context.abort(err.code, err.status.message, (("grpc-status-details-bin", err.status.SerializeToString()),))
            await context.send_initial_metadata(headers)
            return message_factory.GetMessageClass(method.output_type)(**fields or {}).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(answer)

    services = [descriptor_pool.Default().FindServiceByName(f"vipkv.v1.{name}") for name in ("KV", "Streams", "Conversations")]
    handlers = [grpc.method_handlers_generic_handler(s.full_name, {m.name: handler(m) for m in s.methods}) for s in services]
    handlers.append(grpc.method_handlers_generic_handler("vipkv.v1.Watch", {"Subscribe": grpc.stream_stream_rpc_method_handler(subscribe)}))
    server = grpc.aio.server(handlers=handlers)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)
