"""Says which writes keep their order among each other."""

from collections.abc import Hashable

from google.protobuf.message import Message

from vipkv.v1 import conversations_pb2 as chat
from vipkv.v1 import kv_pb2 as kv
from vipkv.v1 import member_state_pb2 as states
from vipkv.v1 import streams_pb2 as streams

# Its keys name keys, streams, or senders and read cursors in a conversation. Writes with the same value, other than None, leave
# the same number in any order, so they do not wait for each other.
Targets = dict[Hashable, str | None]


def stream_target(stream: bytes) -> Hashable:
    return "stream", stream


def targets_of(request: Message) -> Targets:
    """Return what a request writes to. Spans and erasures have no single target.

    A read cursor only rises, so its moves need no order among each other. But they end a mark as unread, and so keep their order with that.
    """
    match request:
        case kv.PutRequest() | kv.DeleteRequest():
            return {request.key: None}
        case kv.AddRequest() | kv.AddExpiringRequest():
            return {request.key: "add"}
        case kv.SetMaxRequest():
            return {request.key: "set_max"}
        case chat.SendRequest() | chat.AmendRequest() | chat.AnnotateRequest():
            return {("sender", request.stream, request.user): None}
        case states.SetStateRequest():
            names = ("sender", "cursor") if request.HasField("unread_from") else ("sender",)
            return {(name, request.stream, request.user): None for name in names}
        case chat.MarkReadRequest():
            return {("cursor", request.stream, request.user): "set_max"}
        case kv.CommitRequest():
            keys: Targets = {m.key: m.WhichOneof("number") for m in request.mutations}
            for part in (*request.sends, *request.member_changes):
                keys |= targets_of(part)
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
