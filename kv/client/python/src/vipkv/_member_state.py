"""The private state of a member."""

from dataclasses import dataclass
from typing import NamedTuple, Self

from vipkv import _args as args
from vipkv._status import invalid
from vipkv.v1 import member_state_pb2 as pb


class SeqRange(NamedTuple):
    """The records from `first` to `last`, both included."""

    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Notice:
    """Says that a record has notified a member.

    It ends when the record is recalled, truncated or hidden. Otherwise it ends when the read cursor reaches it, or in a thread
    with `mark_thread_read` or the member's own reply.
    """

    seq: int
    root: int
    """Of the record's thread, or 0."""
    mention: bool
    """Otherwise it is a reply in a thread that the member follows."""


@dataclass(frozen=True, slots=True)
class MemberState:
    """The private part of a membership. No other user's token can read it. It ends with the membership."""

    muted: bool = False
    """The conversation is left out of `total_badge`. Its notices still count."""
    unread_from: int = 0
    """If not 0, the badge counts from this record on. The mark ends when the cursor moves, and with a `mark_read` up to it or further."""
    hidden: tuple[SeqRange, ...] = ()
    """The records that the member has deleted for itself, in ascending order. Histories, inboxes and badges leave them out."""
    data: bytes = b""
    """For the application, such as a draft."""
    version: int = 0
    """The commit timestamp of the last `set_state`."""
    notices: tuple[Notice, ...] = ()
    """The unread mentions and replies, in ascending order. A member keeps 100 in each conversation, and loses replies first."""
    changed: int = 0
    """The commit timestamp of the last write to the state, also by a notice."""
    hidden_since: int = 0
    """The timestamp at which this state first hid a record, or 0. Devices use it to notice that hidden records are visible again."""

    def hides(self, seq: int) -> bool:
        """Report whether the member has deleted a record for itself."""
        return any(first <= seq <= last for first, last in self.hidden)

    @classmethod
    def _of(cls, m: pb.MemberState) -> Self:
        hidden, notices = (SeqRange(r.first, r.last) for r in m.hidden), (Notice(n.seq, n.root, n.mention) for n in m.notices)
        return cls(m.muted, m.unread_from, tuple(hidden), m.data, m.version, tuple(notices), m.changed, m.hidden_since)


NO_STATE = MemberState()


def range_message(given: object) -> pb.SeqRange:
    match given:
        case int():
            first = last = given
        case tuple((first, last)):
            pass
        case _:
            raise invalid("hide", f"must have numbers, or tuples of a first and a last number, not {type(given).__name__}")
    return pb.SeqRange(first=args.whole(first, "hide"), last=args.whole(last, "hide"))
