"""Changes, and the call that reads one batch of them."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, Self

from vipkv import _args as args
from vipkv._args import Data
from vipkv._caller import Caller
from vipkv._pool import Method
from vipkv._status import invalid
from vipkv._types import Annotation, Member, Record
from vipkv.errors import GapError
from vipkv.v1 import watch_pb2 as pb

_CHANGES = Method("Watch/Changes", pb.ChangesResponse)

ChangeKind = Literal[
    "unknown",
    "put",
    "delete",
    "append",
    "replace",
    "redact",
    "truncate",
    "retain",
    "delete_stream",
    "member",
    "cursor",
    "annotation",
    "state",
]
_KINDS: dict[int, ChangeKind] = {
    pb.CHANGE_KIND_PUT: "put",
    pb.CHANGE_KIND_DELETE: "delete",
    pb.CHANGE_KIND_APPEND: "append",
    pb.CHANGE_KIND_REPLACE: "replace",
    pb.CHANGE_KIND_REDACT: "redact",
    pb.CHANGE_KIND_TRUNCATE: "truncate",
    pb.CHANGE_KIND_RETAIN: "retain",
    pb.CHANGE_KIND_DELETE_STREAM: "delete_stream",
    pb.CHANGE_KIND_MEMBER: "member",
    pb.CHANGE_KIND_CURSOR: "cursor",
    pb.CHANGE_KIND_ANNOTATION: "annotation",
    pb.CHANGE_KIND_STATE: "state",  # no target has it, because it serves only follow_inbox
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """What a watch looks at: a span of keys, one stream, or the streams whose names have a prefix."""

    prefix: Data | None = None
    start: Data | None = None
    end: Data | None = None
    stream: str | None = None
    stream_prefix: str | None = None
    members: bool = False
    """For streams: also deliver changes of the kind "member"."""
    cursors: bool = False
    """For streams: also deliver changes of the kind "cursor"."""
    annotations: bool = False
    """For streams: also deliver changes of the kind "annotation"."""


def target_message(given: Target) -> pb.WatchTarget:
    t = args.instance(given, Target, "target")
    bounded = t.start is not None or t.end is not None
    if (bounded or t.prefix is not None) + (t.stream is not None) + (t.stream_prefix is not None) != 1:
        raise invalid("target", "needs either a span of keys (prefix, start, end), or stream, or stream_prefix")
    message = pb.WatchTarget(members=t.members, cursors=t.cursors, annotations=t.annotations)
    if t.stream is not None:
        message.stream = args.stream(t.stream)
    elif t.stream_prefix is not None:
        message.stream_prefix = args.stream(t.stream_prefix, "stream_prefix")
    elif not bounded:
        message.key_prefix = args.data(t.prefix, "prefix")
    elif span := args.span(t.prefix, t.start, t.end):
        message.keys.CopyFrom(pb.KeySpan(start=span[0], end=span[1]))
    else:
        raise invalid("target", "is an empty span")
    return message


@dataclass(frozen=True, slots=True)
class Change:
    """One change of a key or a stream. The expiry of a key is no change."""

    kind: ChangeKind
    version: int
    """The commit timestamp."""
    key: bytes = b""
    """Of a put or a delete."""
    value: bytes = b""
    expires: datetime | None = None
    stream: str = ""
    """Of all other kinds."""
    record: Record | None = None
    """Of an append, a replace or a redact. It has no body if it has been redacted or truncated since."""
    truncated: bool = False
    floor_seq: int = 0
    """Of a truncate or a delete_stream: the records before this number are gone."""
    keep: timedelta | None = None
    """Of a retain."""
    member: Member | None = None
    """Of the kinds member and cursor. If it was removed, only `user` is set."""
    removed: bool = False
    erased: bool = False
    annotation: Annotation | None = None
    """Of the kind annotation. It has no value if `deleted` or `truncated` is true."""
    deleted: bool = False

    @classmethod
    def _of(cls, m: pb.Change) -> Self:
        kind = _KINDS.get(m.kind, "unknown")
        if kind in ("put", "delete"):
            return cls(kind, m.version, m.key, m.value, args.moment(m.expires_ms) if m.expires_ms else None)
        if kind == "annotation":
            a, stream = m.annotation, args.stream_name(m.key)
            annotation = Annotation(a.seq, a.user, a.value, m.version)
            return cls(kind, m.version, stream=stream, truncated=m.truncated, annotation=annotation, deleted=a.deleted)
        return cls(
            kind,
            m.version,
            stream=args.stream_name(m.key),
            record=Record._of(m.record) if m.HasField("record") else None,
            truncated=m.truncated,
            floor_seq=m.floor_seq,
            keep=timedelta(milliseconds=m.keep_ms) if kind == "retain" else None,
            member=Member._of(m.member) if m.HasField("member") else None,
            removed=m.removed,
            erased=m.erased,
        )


@dataclass(frozen=True, slots=True)
class Batch:
    """The versions of a key and the appends to a stream are in order. There is no order across keys or streams."""

    changes: list[Change]
    """May be empty."""
    token: bytes
    """Continues after this batch, for as long as the tenant's history lasts."""
    resolved: int
    """No later batch has a change at or below this timestamp. 0 until the initial state is complete."""
    more: bool = False
    """Only from `changes`: the batch ends before the present."""
    resynced: GapError | None = None
    """Only from `changes`: the gap that `resync` has passed over."""
    branched_at: int = 0
    """Only from `changes`: the timestamp of a promotion, if the token was a consumer's from before it."""


async def read_changes(caller: Caller, request: pb.ChangesRequest) -> Batch:
    if request.wait_ms and not request.token and not request.initial_state:
        # Fix the start first, or a retry would skip the changes since the first attempt.
        request.token = (await caller.read(_CHANGES, pb.ChangesRequest(target=request.target))).token
    page = await caller.read(_CHANGES, request, request.wait_ms)
    resynced = GapError(page.resynced.reason) if page.HasField("resynced") else None
    return Batch([Change._of(m) for m in page.changes], page.token, page.resolved, page.more, resynced, page.branched_at)
