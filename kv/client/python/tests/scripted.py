"""A node whose answers a test decides."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
from google.protobuf import descriptor_pool, message_factory

Serve = Callable[[str, Any], Awaitable[dict[str, Any] | None]]


@contextlib.asynccontextmanager
async def scripted_node(serve: Serve, headers: tuple[tuple[str, str], ...] = ()) -> AsyncIterator[str]:
    """Run a node that answers each call with the fields from `serve(method, request)`, and yield its endpoint."""

    def handler(method: Any) -> Any:
        async def answer(request: bytes, context: Any) -> bytes:
            fields = await serve(method.name, message_factory.GetMessageClass(method.input_type).FromString(request))
            await context.send_initial_metadata(headers)
            return message_factory.GetMessageClass(method.output_type)(**fields or {}).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(answer)

    services = [descriptor_pool.Default().FindServiceByName(f"vipkv.v1.{name}") for name in ("KV", "Streams", "Conversations")]
    handlers = [grpc.method_handlers_generic_handler(s.full_name, {m.name: handler(m) for m in s.methods}) for s in services]
    server = grpc.aio.server(handlers=handlers)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)
