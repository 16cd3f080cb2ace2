"""The nodes' log has the id of an error, the time of its retries, and the application's trace."""

import asyncio
import contextlib
import json
import re
import traceback
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from cluster import DIR, ENDPOINTS, PATIENCE, command, open_pipe, until
from opentelemetry import trace

import vipkv
import vipkv.aio

ADMIN = f"@{DIR}/demo/admin.credential"


def logged(*args: str) -> list[dict[str, Any]]:
    return json.loads(command(ADMIN, "call", *args, "--json") or "{}").get("calls", [])


def new_tenant(name: str) -> str:
    return re.findall(r"vipkv1_\S+", command(ADMIN, "tenant", "create", name))[0]


@contextlib.contextmanager
def fails_in_a_trace() -> Iterator[None]:
    trace_id = uuid.uuid4()
    span = trace.NonRecordingSpan(trace.SpanContext(trace_id.int, 1, is_remote=False))
    with pytest.raises(vipkv.VipkvError) as caught, trace.use_span(span):
        yield
    assert caught.value.call_id in "".join(traceback.format_exception(caught.value))
    until("the call is found", lambda: any(call["trace_id"] == trace_id.hex for call in logged("show", caught.value.call_id)))


def test_an_error_leads_to_its_call_and_its_trace(connect: Any) -> None:
    credential = new_tenant("py-ids")
    db = connect(credential=credential)
    with fails_in_a_trace():
        db.put("k", "v", if_version=1)
    with fails_in_a_trace():
        db.get("k" * 20_000)

    async def on_a_pipe() -> None:
        async with vipkv.aio.connect(ENDPOINTS, credential, timeout=PATIENCE) as client:
            await open_pipe(client)
            await client.get("k" * 20_000)

    db.close()
    with fails_in_a_trace():
        asyncio.run(on_a_pipe())


def test_a_retry_has_the_id_and_the_time_of_its_call(connect: Any) -> None:
    db = connect(credential=new_tenant("py-retries"))
    command(ADMIN, "tenant", "quota", "set", "py-retries", "--units", "20")

    def retried() -> bool:
        for _ in range(2):
            db.put("k", bytes(20 << 10))
        calls = logged("list", "--tenant", "py-retries")
        refused = {call["call_id"] for call in calls if call["code"] == "ResourceExhausted" and not call["retries"]}
        return any(call["call_id"] in refused and call["retries"] and call["client_us"] >= 200_000 for call in calls)

    until("a retry is logged", retried)
