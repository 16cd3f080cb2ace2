"""What a node is told about an attempt. The Go package proto/callinfo describes the protocol."""

import os
import sys
from typing import NamedTuple

from vipkv.errors import VipkvError
from vipkv.v1.request_pb2 import RequestId

WAIT_MIN_SECONDS = 0.005  # the shortest wait that a first attempt reports


class AttemptInfo(NamedTuple):
    """The values of the headers vipkv-call and traceparent. Either may be empty."""

    attempt: str
    traceparent: str

    def headers(self) -> list[tuple[str, str]]:
        return [(name, value) for name, value in (("vipkv-call", self.attempt), ("traceparent", self.traceparent)) if value]


def active_traceparent() -> str:
    """Return the header for OpenTelemetry's current span, or "". An application that has not imported that library has no span."""
    current = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    if current is None or not (span := current().get_span_context()).is_valid:
        return ""
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"


def new_call_id(request_id: RequestId | None) -> str:
    return (request_id.id[8:] if request_id is not None and len(request_id.id) == 16 else os.urandom(8)).hex()


def with_call_id(err: VipkvError, call_id: str | None) -> VipkvError:
    """Return a copy of an error with an id, because several calls may share the original. Tracebacks show the id as a note."""
    if call_id is None:
        return err
    own = type(err).__new__(type(err), *err.args)
    vars(own).update(vars(err), call_id=call_id, __notes__=[f"vipkv call id: {call_id}"])
    own.__cause__ = err.__cause__
    return own.with_traceback(err.__traceback__)
