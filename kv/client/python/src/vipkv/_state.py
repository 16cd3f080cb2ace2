"""How far a device's copy of a user's conversations has got."""

import json
from base64 import b64decode, b64encode
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from typing import Any, NamedTuple, NotRequired, Self, TypedDict

from vipkv import _args as args
from vipkv._member_state import NO_STATE, MemberState, Notice, SeqRange
from vipkv._status import invalid
from vipkv._types import Annotation, Head, Member


class SyncPosition(TypedDict):
    """The value for one stream under "conversations" in the JSON of a SyncState."""

    epoch: str
    first_seq: int
    changed_after: str
    annotations: NotRequired[bool]
    """The copy was loaded with the option `annotations`."""
    hidden_since: NotRequired[str]
    """That of the private state whose hidden records the copy lacks."""


class Position(NamedTuple):
    """The default means that the conversation must be loaded anew."""

    epoch: bytes = b""
    first_seq: int = 0
    changed_after: int = 0
    annotations: bool = False
    hidden_since: int = 0

    def matches(self, head: Head, member: Member) -> bool:
        return self.epoch == head.epoch and self.first_seq == member.first_seq and self.still_hidden(member)

    def still_hidden(self, member: Member) -> bool:
        """Report whether the records that the copy lacks because they were hidden still are."""
        return self.hidden_since in (0, member.state.hidden_since)

    def hiding(self, member: Member) -> Self:
        """Return the position of a copy that lacks the records which the member has hidden."""
        return self._replace(hidden_since=member.state.hidden_since)

    def raised(self, at: int) -> Self:
        return self._replace(changed_after=max(self.changed_after, at))

    def stored(self) -> SyncPosition:
        fields: SyncPosition = {"epoch": _encode(self.epoch), "first_seq": self.first_seq, "changed_after": str(self.changed_after)}
        if self.annotations:
            fields["annotations"] = True
        if self.hidden_since:
            fields["hidden_since"] = str(self.hidden_since)
        return fields


@dataclass(slots=True)
class Delivered:
    """What `follow_inbox` knows of a conversation, besides its position."""

    head: Head
    member: Member
    last_seq: int = 0  # the greatest number that was yielded
    edits: dict[int, int] = field(default_factory=dict)  # by number: the versions that were yielded above changed_after
    annotation: Annotation | None = None  # of the conversation itself


def _encode(value: bytes) -> str:
    return b64encode(value).decode()


def _decode(value: Any) -> bytes:
    return b"" if value is None else b64decode(value, validate=True)


def _number(value: Any) -> int:
    return args.whole(int(value) if isinstance(value, str) else value, "a number")


def _stored_state(s: MemberState) -> dict[str, Any]:
    return {
        "muted": s.muted,
        "unread_from": s.unread_from,
        "hidden": [r._asdict() for r in s.hidden],
        "data": _encode(s.data),
        "version": str(s.version),
        "notices": [asdict(n) for n in s.notices],
        "changed": str(s.changed),
        **({"hidden_since": str(s.hidden_since)} if s.hidden_since else {}),
    }


def _state_in(s: Any) -> MemberState:
    return MemberState(
        args.instance(s["muted"], bool, "muted"),
        _number(s["unread_from"]),
        tuple(SeqRange(_number(r["first"]), _number(r["last"])) for r in s["hidden"]),
        _decode(s["data"]),
        _number(s["version"]),
        tuple(Notice(_number(n["seq"]), _number(n["root"]), args.instance(n["mention"], bool, "mention")) for n in s["notices"]),
        _number(s["changed"]),
        _number(s.get("hidden_since", 0)),
    )


class SyncState:
    """The state of `sync`. It never expires, and all SDKs have the same format."""

    def __init__(self) -> None:
        self._token = b""
        self._positions: dict[str, Position] = {}

    def dumps(self) -> str:
        """Return the state as JSON."""
        return json.dumps(self._fields())

    @classmethod
    def loads(cls, text: str | bytes) -> Self:
        """Return the state that `dumps` has written."""
        state = cls()
        try:
            state._load(json.loads(text))
        except (ValueError, TypeError, KeyError, AttributeError, OverflowError) as err:
            raise invalid("text", f"is not a stored {cls.__name__}: {err!r}") from None
        return state

    def _fields(self) -> dict[str, Any]:
        conversations = {stream: p.stored() for stream, p in self._positions.items()}
        return {"token": _encode(self._token), "conversations": conversations}

    def _load(self, fields: Any) -> None:
        self._token = _decode(fields["token"])
        for stream, p in (fields["conversations"] or {}).items():
            annotations = args.instance(p.get("annotations", False), bool, "annotations")
            changed_after, hidden_since = _number(p["changed_after"]), _number(p.get("hidden_since", 0))
            self._positions[stream] = Position(_decode(p["epoch"]), _number(p["first_seq"]), changed_after, annotations, hidden_since)

    def _outdated(self, annotations: bool) -> set[str]:
        """Return the conversations that must be loaded anew, even if they have not changed since the token."""
        return {stream for stream, p in self._positions.items() if not p.epoch or p.annotations != annotations}


class FollowState(SyncState):
    """The state of `follow_inbox` for one user. It includes the user's private states, such as drafts.

    A stored SyncState, or a state from the Go SDK, can take its place: that loses nothing, but may repeat records.
    """

    def __init__(self) -> None:
        super().__init__()
        self._delivered: dict[str, Delivered] = {}

    def _fields(self) -> dict[str, Any]:
        followed: dict[str, Any] = {}
        for stream, d in self._delivered.items():
            h, m = d.head, d.member
            followed[stream] = {
                "head": {
                    "last_seq": h.last_seq,
                    "floor_seq": h.floor_seq,
                    "epoch": _encode(h.epoch),
                    "last_version": str(h.last_version),
                    "keep_ms": None if h.keep is None else args.millis(h.keep, "keep"),
                    "members": h.members,
                },
                "member": {
                    "user": m.user,
                    "first_seq": m.first_seq,
                    "read_only": m.read_only,
                    "data": _encode(m.data),
                    "read_seq": m.read_seq,
                    "version": str(m.version),
                },
                "last_seq": d.last_seq,
                "edits": {seq: str(version) for seq, version in d.edits.items()},
            }
            if h.last_original_time:
                followed[stream]["head"]["last_original_ms"] = round(h.last_original_time.timestamp() * 1000)
            if m.state != NO_STATE:
                followed[stream]["member"]["state"] = _stored_state(m.state)
            if d.annotation:
                followed[stream]["annotation"] = {"value": _encode(d.annotation.value), "version": str(d.annotation.version)}
        return {**super()._fields(), "followed": followed}

    def _load(self, fields: Any) -> None:
        super()._load(fields)
        for stream, d in fields.get("followed", {}).items():
            h, m, a = d["head"], d["member"], d.get("annotation")
            keep = None if h["keep_ms"] is None else timedelta(milliseconds=h["keep_ms"])
            last_seq, floor_seq, last_version, members = (_number(h[k]) for k in ("last_seq", "floor_seq", "last_version", "members"))
            first_seq, read_seq, version = (_number(m[k]) for k in ("first_seq", "read_seq", "version"))
            original = args.moment(_number(h["last_original_ms"])) if "last_original_ms" in h else None
            private = _state_in(m["state"]) if "state" in m else NO_STATE
            self._delivered[stream] = Delivered(
                Head(True, last_seq, floor_seq, _decode(h["epoch"]), last_version, keep, members, last_original_time=original),
                Member(args.text(m["user"], "user"), first_seq, bool(m["read_only"]), _decode(m["data"]), read_seq, version, private),
                _number(d["last_seq"]),
                {_number(seq): _number(edit) for seq, edit in d["edits"].items()},
                Annotation(0, "", _decode(a["value"]), _number(a["version"])) if a else None,
            )
