"""Joins the watch of an inbox, which has no history, with catch-ups. See WatchTarget.inbox in watch.proto for the steps."""

from base64 import b64decode
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing
from dataclasses import replace

from vipkv._args import stream_name
from vipkv._badge import badge_after, is_outdated, needs_read
from vipkv._caller import ON_RANGE_WAIT, Caller
from vipkv._catch_up import Limits, Reads
from vipkv._changes import Change
from vipkv._restarts import Restarts
from vipkv._state import Delivered, FollowState, Position
from vipkv._status import invalid
from vipkv._sync import Syncer, Update, Updates, placed
from vipkv._txn import call_function
from vipkv._types import Annotation, Badge, Head, InboxPage, Member, Record, Thread
from vipkv._watch import Feed, may_restart, start_feed
from vipkv.errors import GapError, VipkvError
from vipkv.v1 import watch_pb2 as pb

_COUNTED_THREADS_MAX = 1000  # bounds Follower._counted


async def calling_on_live(
    source: AsyncGenerator[Update | Feed | None, None], on_live: Callable[[], object] | None
) -> AsyncGenerator[Update | Feed, None]:
    async with aclosing(source):
        async for update in source:
            if update:
                yield update
            elif on_live:
                await call_function(on_live)


class Turns:
    """The turns of one loop. As a context manager, it gives a call its turn.

    A start keeps its turn until the caller's code runs, so the users of a storm become live one after the other. A call that
    waits for a range gives either turn up.
    """

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._starting = self._has_turn = False

    async def start(self) -> None:
        await self._caller.follow_starts.acquire()
        self._starting = True

    def end_start(self) -> None:
        if self._starting:
            self._caller.follow_starts.release()
        self._starting = False

    async def __aenter__(self) -> None:
        if not self._starting:
            await self._caller.follow_turns.acquire()
            self._has_turn = True
        ON_RANGE_WAIT.set(self._give_up)

    async def __aexit__(self, *_: object) -> None:
        ON_RANGE_WAIT.set(None)
        self._end_turn()

    def _end_turn(self) -> None:
        if self._has_turn:
            self._caller.follow_turns.release()
        self._has_turn = False

    def _give_up(self) -> None:
        self.end_start()
        self._end_turn()


class Follower:
    def __init__(self, reads: Reads, user: str, state: FollowState, limits: Limits) -> None:
        self._reads = reads
        self._user = user
        self._state = state
        self._limits = limits
        # The newest version yielded of each conversation that a read has found left, while the watch may be behind that.
        self._left: dict[str, int] = {}
        # By stream and number: the version of each set of annotations that was yielded, while the watch may be behind that.
        self._sets: dict[tuple[str, int], int] = {}
        # By stream and root: the version of some threads that were read, so that an erasure does not read a thread for each reply.
        self._counted: dict[tuple[str, int], int] = {}
        # As of the start of the catch-up. The token may not lead to these again, so they get a position only with their last page.
        self._outdated: set[str] = set()
        # By stream. Badges hold the text of messages, so they are no part of the stored state.
        self._badges: dict[str, Badge] = {}

    async def run(self, caller: Caller, turns: Turns, from_now: bool, since: bytes) -> AsyncGenerator[Update | Feed | None, None]:
        """Yield the updates, and None after each catch-up."""
        if since and not self._state._token and not self._state._positions:
            await self._start_at(since)
        target, begun = pb.WatchTarget(inbox=self._user, annotations=self._limits.annotations, states=True), False
        restarts = Restarts(caller.pool)
        while True:
            feed = None
            try:
                await turns.start()
                feed, event = await start_feed(caller, pb.WatchStart(target=target, since=self._state._token))
                self._left.clear()  # a new watch begins after all that has been read
                self._sets.clear()
                self._counted.clear()
                begun = True
                while True:
                    if event.sync:
                        async for update in self._catch_up(event, from_now):
                            turns.end_start()
                            yield self._complete(update)
                        turns.end_start()
                        yield None
                    for message in event.changes:
                        async for update in self._apply(Change._of(message), event.cursor_stays):
                            yield self._complete(update)
                    if event.token:
                        self._state._token = event.token
                        self._advance(event.resolved)
                    feed.consumed(event)
                    yield feed  # see LiveIterator
                    event = await feed.next()
            except VipkvError as err:
                # After a gap the tenant has been replaced, and the next catch-up loads everything anew.
                if not begun or not (isinstance(err, GapError) or may_restart(err, feed is not None)):
                    raise
                pause = restarts.pause_after(err, feed is not None)
            finally:
                turns.end_start()
                if feed:
                    feed.stop()
            await caller.pool.sleep(pause)

    def _complete(self, update: Update) -> Update:
        badge = self._badges.get(update.stream)
        return placed(replace(update, badge=badge) if badge else update, self._state)

    async def _start_at(self, token: bytes) -> None:
        """Make the state that of a device which has synced up to a token."""
        positions: dict[str, Position] = {}
        at = 0
        # The sync adds the conversations that were left, and those that the pages of the list have missed.
        for since in None, token:
            async for page in self._reads.inbox(self._user, since=since, limit=10_000):
                positions.update((entry.stream, self._limits.position(entry.head, entry.member)) for entry in page.conversations)
                at = page.since_at
        if not at:
            raise invalid("since", "the cluster's release is too old for it")
        self._state._token, self._state._positions = token, positions
        self._advance(at)

    def _syncer(self) -> Syncer:
        return Syncer(self._reads, self._user, self._state, self._limits, self._state._delivered)

    def _changed_after(self, stream: str) -> int:
        return self._state._positions.get(stream, Position()).changed_after

    def _advance(self, resolved: int) -> None:
        """Note that all changes up to a timestamp have been yielded."""
        self._left = {stream: version for stream, version in self._left.items() if version > resolved}
        self._sets = {record: version for record, version in self._sets.items() if version > resolved}
        positions = self._state._positions
        for stream, position in positions.items():
            changed_after = max(position.changed_after, resolved)
            positions[stream] = position._replace(changed_after=changed_after)
            if (d := self._state._delivered.get(stream)) and d.edits:
                d.edits = {seq: version for seq, version in d.edits.items() if version > changed_after}

    async def _catch_up(self, event: pb.WatchEvent, from_now: bool) -> Updates:
        state, annotations, badges = self._state, self._limits.annotations, self._limits.badges
        self._outdated = state._outdated(annotations)
        if event.unchanged and not self._outdated and set(map(stream_name, event.conversations)) == state._positions.keys():
            return
        if from_now and not state._token:
            complete = not state._positions
            # The present of an earlier call, whose state was stored without a token.
            began = min((p.changed_after for p in state._positions.values() if p.changed_after), default=0)
            async for page in self._reads.inbox(self._user, sync=True, limit=10_000, annotations=annotations, badges=badges):
                for update in self._skip(page, began):
                    yield update
            # Pages miss the conversations that move to the front. The watch has the changes of the others.
            if len(state._positions) < page.total:
                async for moved in self._reads.inbox(self._user, since=page.token, limit=10_000, annotations=annotations, badges=badges):
                    for update in self._skip(moved, began):
                        yield update
            if complete:
                state._token = page.token
                return
        async for update in self._filter(self._syncer().run()):
            yield update
        self._outdated.clear()
        self._advance(0)

    def _skip(self, page: InboxPage, began: int) -> Iterator[Update]:
        """Start the new conversations of a page at `began`, or else at the present."""
        for entry in page.conversations:
            if not entry.left and entry.stream not in self._state._positions:
                update = self._reset(entry.stream, entry.head, entry.member, began or page.at, entry.annotation)
                self._set_badge(entry.stream, entry.badge)
                if 0 < began < entry.head.last_version:  # the catch-up finds its new records
                    self._state._delivered[entry.stream].last_seq = 0
                yield update

    def _reset(self, stream: str, head: Head, member: Member, changed_after: int, annotation: Annotation | None = None) -> Update:
        """Start a conversation after its last record and a timestamp."""
        self._state._positions[stream] = self._limits.position(head, member, changed_after)
        self._state._delivered[stream] = Delivered(head, member, head.last_seq, annotation=annotation)
        return Update(stream, head, member, reset=True, annotation=annotation)

    async def _filter(self, updates: Updates) -> Updates:
        """Yield the updates of a catch-up, without what has been yielded before."""
        async for update in updates:
            stream, head, member = update.stream, update.head, update.member
            if update.left:
                if known := self._state._delivered.get(stream):
                    self._left[stream] = max(known.head.last_version, known.member.version, *known.edits.values())
                for departure in self._leave(stream):
                    yield departure
                continue
            at = int(update.position["changed_after"])
            self._sets.update(((stream, whole.seq), whole.version) for whole in update.annotation_sets if whole.version > at)
            if stream in self._outdated:
                self._state._positions[stream] = self._limits.position(head, member, at) if update.position["epoch"] else Position()
            elif update.reset:
                self._state._positions[stream] = self._limits.position(head, member, _complete_up_to(update))
            old = None if update.reset else self._state._delivered.get(stream)
            d = self._state._delivered[stream] = replace(old, head=head, member=member) if old else Delivered(head, member)
            d.annotation = update.annotation
            records = [record for record in update.records if _take(d, record, self._changed_after(stream))]
            self._state._positions[stream] = self._state._positions[stream].raised(at)
            self._state._token = b64decode(update.token)
            news = records or update.annotation_sets or update.threads
            if self._set_badge(stream, update.badge) or news or not old or _visible(old) != _visible(d):
                yield replace(update, records=records)

    async def _apply(self, change: Change, cursor_stays: bool) -> Updates:
        """Yield a change of the watch, unless a catch-up has read it already."""
        d = self._state._delivered.get(change.stream)
        joined = change.member if change.kind == "member" else None
        if d and change.member and change.version <= d.member.version and not is_outdated(d.member.state, change):
            return
        if not d and change.version <= self._left.get(change.stream, 0):
            return
        if change.removed:
            for update in self._leave(change.stream):
                yield update
        elif not d or (joined and joined.first_seq != d.member.first_seq):
            async for update in self._load(change.stream, change.version, joined):
                yield update
        elif annotation := change.annotation:
            badge, _ = await self._badge_and_member(d, change)  # this may yield nothing, and the change of the state is still to come
            self._apply_to_badge(badge, d, change, cursor_stays)
            if not change.truncated and self._is_news(change.stream, d, annotation):
                if not annotation.seq:
                    d.annotation = None if change.deleted else annotation
                yield Update(change.stream, d.head, d.member, annotation=d.annotation, annotations=[annotation] if annotation.seq else [])
        else:
            # The reads may fail, so they precede all changes of the state.
            badge, member = await self._badge_and_member(d, change)
            threads = await self._recount(change, member) if self._limits.replies else {}
            differs, d.member = member is not d.member, member
            differs = self._apply_to_badge(badge, d, change, cursor_stays) or differs
            position = self._state._positions[change.stream]
            if not position.still_hidden(d.member):
                async for update in self._load(change.stream, change.version, joined):
                    yield update
                return
            self._state._positions[change.stream] = position.hiding(d.member)
            records = _apply_to(d, change, self._changed_after(change.stream), cursor_stays)
            if records is not None or differs or threads:
                yield Update(change.stream, d.head, d.member, records or [], annotation=d.annotation, threads=threads)

    async def _recount(self, change: Change, member: Member) -> dict[int, Thread]:
        """Read the thread of a reply that a device cannot count itself.

        It never gets a reply that is hidden already. After a redaction it cannot just subtract one: it may never have counted the
        reply, and does not know the one before.
        """
        r = change.record
        if not r or not r.root or change.version <= self._counted.get((change.stream, r.root), 0):
            return {}
        if change.kind != "redact" and not (change.kind == "append" and member.state.hides(r.seq) and not member.state.hides(r.root)):
            return {}
        page = await self._reads.history(change.stream, self._user, after=r.seq - 1, before=r.seq + 1, changed_after=1, replies=True)
        if not page or r.root not in page.threads:
            return {}
        if len(self._counted) >= _COUNTED_THREADS_MAX:
            self._counted.clear()
        self._counted[change.stream, r.root] = page.threads[r.root].version
        return page.threads

    async def _badge_and_member(self, d: Delivered, change: Change) -> tuple[Badge | None, Member]:
        """Return the badge and the member's private state to which a change applies. If it outdates either, one read gets both."""
        badges, badge, member = self._limits.badges, self._badges.get(change.stream), d.member
        if is_outdated(member.state, change) or (badges and (not badge or needs_read(badge, change))):
            now = await self._reads.history(change.stream, self._user, before=1, limit=1, badge=badges)
            badge = now.badge if now else None  # the watch brings a removal
            if now and now.member.state != member.state:
                member = replace(member, state=now.member.state)
        return badge, member

    def _apply_to_badge(self, badge: Badge | None, d: Delivered, change: Change, cursor_stays: bool) -> bool:
        """Apply a change to its conversation's badge, and report whether that looks different now."""
        return self._limits.badges and self._set_badge(change.stream, badge_after(badge or Badge(), change, d.member, cursor_stays))

    def _set_badge(self, stream: str, badge: Badge | None) -> bool:
        """Store a conversation's badge, and report whether the caller may have seen another."""
        if not self._limits.badges:
            return False
        old, self._badges[stream] = self._badges.get(stream), badge or Badge()
        return old != self._badges[stream]

    def _is_news(self, stream: str, d: Delivered, changed: Annotation) -> bool:
        """Only changes above the conversation's position pass, so the next catch-up replaces all that they have touched."""
        if changed.version <= self._changed_after(stream):
            return False
        if not changed.seq:
            return changed.version > (d.annotation.version if d.annotation else d.head.annotation_deleted)
        if d.member.state.hides(changed.seq):
            return False
        return changed.seq >= max(d.member.first_seq, d.head.floor_seq) and changed.version > self._sets.get((stream, changed.seq), 0)

    async def _load(self, stream: str, version: int, joined: Member | None) -> Updates:
        """Read a conversation that is new to the state, or in which the member now sees other records."""
        now = await self._reads.history(stream, self._user, before=1, limit=1)
        if now and (not joined or now.member.first_seq == joined.first_seq):
            syncer, at = self._syncer(), max(version, self._changed_after(stream))
            async for update in self._filter(syncer.update(syncer.catch_up(stream, now.head, now.member), at)):
                yield update
            if stream in self._state._delivered:
                return
        if joined and version > self._left.get(stream, 0):  # this membership has ended already; the watch has its records, and then its end
            self._set_badge(stream, None)
            yield self._reset(stream, Head(True, joined.first_seq - 1, 1), joined, version)

    def _leave(self, stream: str) -> Iterator[Update]:
        self._state._delivered.pop(stream, None)
        self._badges.pop(stream, None)
        if self._state._positions.pop(stream, None) is not None:
            yield Update(stream, left=True)


def _visible(d: Delivered) -> tuple[object, ...]:
    return d.member.version, d.member.read_seq, d.member.state, d.head.floor_seq, d.head.members, d.annotation


def _complete_up_to(first: Update) -> int:
    """Return a timestamp after which a catch-up finds all that the first page of a conversation lacks."""
    if not first.records or first.records[-1].seq == first.head.last_seq:
        return first.head.last_version
    # The next record may have the same version.
    return next((record.version - 1 for record in reversed(first.records) if record.state == "appended"), 0)


def _take(d: Delivered, record: Record, changed_after: int) -> bool:
    """Report whether this version of a record has not been yielded yet, and note it."""
    edited = record.state != "appended" and record.version > max(changed_after, d.edits.get(record.seq, 0))
    if edited:
        d.edits[record.seq] = record.version
    is_new, d.last_seq = record.seq > d.last_seq, max(d.last_seq, record.seq)
    return is_new or edited


def _apply_to(d: Delivered, change: Change, changed_after: int, cursor_stays: bool) -> list[Record] | None:
    """Return the records to yield for a change, or None if it has no effect."""
    record, member, appended = change.record, change.member, change.kind == "append"
    if member and change.kind == "member":
        d.member = replace(member, read_seq=d.member.read_seq, state=d.member.state)
        return []
    if member and member.read_seq > d.member.read_seq:
        d.member = replace(d.member, read_seq=member.read_seq)
        return []
    if change.kind == "truncate" and change.floor_seq > d.head.floor_seq:
        d.head = replace(d.head, floor_seq=change.floor_seq)
        return []
    if not record or record.seq < d.member.first_seq or (appended and record.seq <= d.last_seq) or not _take(d, record, changed_after):
        return None
    if record.seq > d.head.last_seq:
        original = None if record.time == record.appended else record.time
        d.head = replace(d.head, last_seq=record.seq, last_version=change.version, last_original_time=original)
    if appended and record.sender == d.member.user and not cursor_stays:  # the change of the cursor follows, and then has no effect
        d.member = replace(d.member, read_seq=max(d.member.read_seq, record.seq))
    return [record] if not change.truncated and record.seq >= d.head.floor_seq and not d.member.state.hides(record.seq) else None
