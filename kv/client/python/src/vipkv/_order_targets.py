"""Says which writes keep their order among each other."""

from collections.abc import Hashable

from google.protobuf.message import Message

from vipkv.v1 import conversations_pb2 as chat
from vipkv.v1 import kv_pb2 as kv
from vipkv.v1 import streams_pb2 as streams

# Its keys name keys, streams, or senders in a conversation. Writes with the same value, other than None, leave the same number
# in any order, so they do not wait for each other.
Targets = dict[Hashable, str | None]


def stream_target(stream: bytes) -> Hashable:
    return "stream", stream


def targets_of(request: Message) -> Targets:
    """Return what a request writes to. A read cursor only rises, so it needs no order. Spans and erasures have no single target."""
    match request:
        case kv.PutRequest() | kv.DeleteRequest():
            return {request.key: None}
        case kv.AddRequest() | kv.AddExpiringRequest():
            return {request.key: "add"}
        case kv.SetMaxRequest():
            return {request.key: "set_max"}
        case chat.SendRequest() | chat.AmendRequest() | chat.AnnotateRequest():
            return {("sender", request.stream, request.user): None}
        case kv.CommitRequest():
            keys: Targets = {m.key: m.WhichOneof("number") for m in request.mutations}
            return keys | {stream_target(a.stream): None for a in request.appends}
        case streams.BatchAppendRequest():
            return {stream_target(a.stream): None for a in request.appends}
        case (
            streams.AppendRequest()
            | streams.ReplaceRequest()
            | streams.RedactRequest()
            | streams.TruncateRequest()
            | streams.RetainRequest()
            | streams.DeleteStreamRequest()
            | chat.SetMembersRequest()
        ):
            return {stream_target(request.stream): None}
        case streams.AppendRememberedRequest() | chat.ImportRequest():
            return targets_of(request.append)
        case chat.SetMembersIfRequest():
            return targets_of(request.change)
    return {}
