"""Keeps the badge of a conversation up to date with the changes of a watch."""

from vipkv._changes import Change
from vipkv._member_state import MemberState
from vipkv._types import BADGE_MAX, Badge, Member


def is_outdated(state: MemberState, change: Change) -> bool:
    """Report whether a change makes a device read the private state and the badge again; see WatchTarget.inbox in watch.proto."""
    if change.kind == "state":
        return change.version > state.changed
    if change.kind == "cursor" and (member := change.member):
        return state.unread_from != 0 or any(not n.root and n.seq <= member.read_seq for n in state.notices)
    if change.kind == "redact" and (record := change.record):
        return any(n.seq == record.seq for n in state.notices)
    if change.kind == "truncate":
        return any(n.seq < change.floor_seq for n in state.notices) or any(r.last < change.floor_seq for r in state.hidden)
    return False


def needs_read(badge: Badge, change: Change) -> bool:
    """Report whether a change brings an older record into the badge, which only the cluster knows."""
    if change.kind != "redact" or not change.record:
        return False
    seq = change.record.seq
    return (badge.preview is not None and badge.preview.seq == seq) or (badge.count == BADGE_MAX and seq in badge._seqs)


def badge_after(badge: Badge, change: Change, member: Member, cursor_stays: bool) -> Badge:
    """Return the badge after a change, which it may include already. `member` is from before the change, with the state after it."""
    preview, seqs, last_seq, read_seq = badge.preview, badge._seqs, badge._last_seq, member.read_seq
    marked = member.state.unread_from != 0
    if record := change.record:
        readable = record.state != "redacted" and not record.quiet and not change.truncated and record.seq >= member.first_seq
        if change.kind == "append":
            if readable and record.seq > last_seq:
                preview, seqs = record, (record.seq, *seqs[: BADGE_MAX - 1])
            if record.sender == member.user and not cursor_stays and change.version >= member.version:
                read_seq, marked = max(read_seq, record.seq), False
            last_seq = max(last_seq, record.seq)
        elif change.kind == "redact":
            seqs = tuple(seq for seq in seqs if seq != record.seq)
        elif readable and preview and preview.seq == record.seq and record.version > preview.version:
            preview = record
    elif change.kind == "cursor" and change.member:
        read_seq = change.member.read_seq
    elif change.kind == "truncate":
        seqs = tuple(seq for seq in seqs if seq >= change.floor_seq)
        if preview and preview.seq < change.floor_seq:
            preview = None
    if not marked:  # the move of the cursor that ends the mark causes a read
        seqs = tuple(seq for seq in seqs if seq > read_seq)
    return Badge(len(seqs), preview, seqs, last_seq, badge.mentions, badge.replies)
