"""Brings a device's copy of a user's conversations up to date."""

from base64 import b64encode
from collections.abc import AsyncGenerator, Iterator, Mapping, MutableMapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from vipkv._args import Duration
from vipkv._catch_up import CatchUp, Limits, Reads
from vipkv._state import Delivered, Position, SyncPosition, SyncState
from vipkv._types import Annotation, AnnotationSet, Badge, Conversation, Head, Member, Record, Thread, inbox_time
from vipkv.errors import GapError

_READ_AHEAD_WINDOW = 32  # further conversations whose first pages a sync reads ahead


@dataclass(frozen=True, slots=True)
class Update:
    """A change to a device's copy of one conversation.

    If `left` is true, delete the conversation. If `reset` is true, delete its records; in any case, delete those below
    `head.floor_seq`, and those that `member.state` hides. Then store each record in place of the one with its number. The records
    come without their annotations: keep those apart, as `apply_annotations` does.

    `position` and `token` let a device keep its own state, `{"token": token, "conversations": {stream: position}}`, which `loads`
    accepts as JSON. With the update, it stores the position, or deletes it if `left` is true, and the token unless that is "".
    """

    stream: str
    head: Head = field(default_factory=Head)
    member: Member = field(default_factory=lambda: Member(""))
    records: list[Record] = field(default_factory=list)
    reset: bool = False
    left: bool = False
    position: SyncPosition = field(default_factory=Position().stored, compare=False)
    token: str = field(default="", compare=False)
    annotation: Annotation | None = None
    """With the option `annotations`: always the conversation's current one."""
    annotation_sets: list[AnnotationSet] = field(default_factory=list)
    """Each replaces all annotations of its record, which the device may not have loaded."""
    annotations: list[Annotation] = field(default_factory=list)
    """Only from `follow_inbox`. Each replaces that of its user on its record, or deletes it if its value is empty."""
    badge: Badge | None = None
    """With the option `badges`: always the conversation's current one."""
    threads: dict[int, Thread] = field(default_factory=dict)
    """With the option `replies`: each replaces the thread of its root. A live reply comes without its thread, so use `apply_threads`."""

    @property
    def time(self) -> datetime:
        """Like `Conversation.time`."""
        return inbox_time(self.head, self.badge)

    @property
    def unread(self) -> int:
        return max(0, self.head.last_seq - max(self.member.read_seq, self.member.first_seq - 1, self.head.floor_seq - 1))

    def apply_annotations(self, by_seq: MutableMapping[int, tuple[Annotation, ...]]) -> None:
        """Apply the update to a device's copy of the annotations on the records of its conversation. They stay ordered by user."""

        def store(seq: int, annotations: tuple[Annotation, ...]) -> None:
            if annotations:
                by_seq[seq] = annotations
            else:
                by_seq.pop(seq, None)

        if self.left or self.reset:
            by_seq.clear()
        elif self.head.floor_seq > 1 or self.member.state.hidden:
            for seq in [seq for seq in by_seq if seq < self.head.floor_seq or self.member.state.hides(seq)]:
                del by_seq[seq]
        for whole in self.annotation_sets:
            store(whole.seq, whole.annotations)
        for changed in self.annotations:
            by_user = {a.user: a for a in (*by_seq.get(changed.seq, ()), changed)}
            store(changed.seq, tuple(a for _, a in sorted(by_user.items()) if a.value))

    def apply_threads(self, by_root: MutableMapping[int, Thread]) -> None:
        """Apply the update to a device's copy of the threads of its conversation, which needs the option `replies`.

        It is exact for the roots that the device has got from updates. When the device loads older records with `history_page`, it
        must store their threads.
        """
        if self.left or self.reset:
            by_root.clear()
        elif self.head.floor_seq > 1:
            for root in [root for root in by_root if root < self.head.floor_seq]:
                del by_root[root]
        by_root.update(self.threads)
        for r in self.records:
            if (root := r.root) < max(self.head.floor_seq, self.member.first_seq, 1) or r.state == "redacted":
                continue
            old = by_root.get(root) or Thread(root, 0, 0, None, 0, False)
            if r.seq > old.last_reply_seq and r.version > old.version:
                by_root[root] = replace(old, replies=old.replies + 1, last_reply_seq=r.seq, last_reply_time=r.time)


Updates = AsyncGenerator[Update, None]


def placed(update: Update, state: SyncState, position: Position | None = None) -> Update:
    """Return the update with the state's token, and by default its position."""
    position = position or state._positions.get(update.stream, Position())
    return replace(update, position=position.stored(), token=b64encode(state._token).decode())


class Syncer:
    def __init__(self, reads: Reads, user: str, state: SyncState, limits: Limits, delivered: Mapping[str, Delivered]) -> None:
        self._reads = reads
        self._user = user
        self._state = state
        self._limits = limits
        self._delivered = delivered
        self._unlisted: set[str] = set()  # what the inbox has yet to show: the outdated conversations, or in a listing all
        self._paged = False
        self._removed = False  # the user has left a conversation after the inbox had counted it
        self._token = b""  # of the latest page
        self._total = 0

    async def run(self, wait: Duration = 0) -> Updates:
        state = self._state
        if state._token:
            self._unlisted = state._outdated(self._limits.annotations)
            try:
                async for update in self._apply_inbox(since=state._token, wait=0 if self._unlisted else wait):
                    yield update
            except GapError:  # the tenant was restored
                state._positions.update(dict.fromkeys(state._positions, Position()))
                state._token = b""
            if state._token and self._agrees():
                state._token = self._token
                return
        self._unlisted = set(state._positions)
        async for update in self._apply_inbox(sync=True):
            yield update
        if self._paged:  # pages miss the conversations that have moved to the front meanwhile
            async for update in self._apply_inbox(since=self._token):
                yield update
        for stream in sorted(self._unlisted):
            for update in self._leave(stream):
                yield update
        state._token = self._token

    def _agrees(self) -> bool:
        """Report whether the state has the conversations that the inbox counts. No sync reports an erasure, or what a role hides."""
        return len(self._state._positions) == self._total and not self._removed and not self._unlisted

    async def _apply_inbox(self, **options: Any) -> Updates:
        changed: list[Conversation] = []
        async for page in self._reads.inbox(self._user, limit=1000, **options):
            for entry in page.conversations:
                self._unlisted.discard(entry.stream)
                if entry.left:
                    for update in self._leave(entry.stream):
                        yield update
                else:
                    changed.append(entry)
            self._token, self._total, self._paged = page.token, page.total, self._paged or bool(page.next_page)
        changed.sort(key=lambda entry: (entry.time, entry.head.last_version), reverse=True)
        catch_ups, ahead = [self.catch_up(entry.stream, entry.head, entry.member) for entry in changed], 0
        try:
            for i, catch_up in enumerate(catch_ups):
                ahead = max(ahead, i + 1)
                while ahead < min(len(catch_ups), i + 1 + _READ_AHEAD_WINDOW) and catch_ups[ahead].read_ahead():
                    ahead += 1
                async for update in self.update(catch_up, page.at, last=i == len(catch_ups) - 1):
                    yield update
        finally:
            for catch_up in catch_ups:
                catch_up.cancel()

    def catch_up(self, stream: str, head: Head, member: Member) -> CatchUp:
        start, d = self._state._positions.get(stream, Position()), self._delivered.get(stream)
        catch_up = CatchUp(self._reads, self._user, self._limits, stream, start, d.last_seq if d else 0)
        if not start.matches(head, member) or start.annotations != self._limits.annotations:
            catch_up.restart(head, member)
        return catch_up

    async def update(self, catch_up: CatchUp, at: int, *, last: bool = False) -> Updates:
        """Yield the records that have changed since the conversation's position, and then raise that to `at`."""
        stream, positions = catch_up.stream, self._state._positions
        while (page := await catch_up.take()) is not None:
            reset, catch_up.reset = catch_up.reset, False
            # The caller may apply the update and stop.
            positions[stream] = Position() if reset else positions[stream].hiding(page.member)
            end = catch_up.start.raised(at) if page.resume_seq is None else None
            records, sets = catch_up.detach_annotations(page.records)
            update = Update(
                stream,
                page.head,
                page.member,
                records,
                reset,
                annotation=page.annotation,
                annotation_sets=sets,
                badge=page.badge,
                threads=page.threads,
            )
            update = placed(update, self._state, end)
            if end and last and self._agrees():  # with this update, the device lacks nothing
                update = replace(update, token=b64encode(self._token).decode())
            yield update
            if end:
                positions[stream] = end.raised(positions[stream].changed_after)  # follow_inbox may have got further
                return
        self._removed = True
        for update in self._leave(stream):
            yield update

    def _leave(self, stream: str) -> Iterator[Update]:
        positions = self._state._positions
        if stream in positions:
            positions[stream] = Position()  # in case the caller applies the update and stops, and the user then joins again
            yield placed(Update(stream, left=True), self._state)
            positions.pop(stream, None)
