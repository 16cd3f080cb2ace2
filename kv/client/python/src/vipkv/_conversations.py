"""The calls on conversations."""

from collections.abc import AsyncGenerator, Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

import grpc

from vipkv import _args as args
from vipkv import _types as t
from vipkv._args import Data, Duration
from vipkv._caller import Caller
from vipkv._catch_up import Limits, Reads
from vipkv._conversation_writes import Send, member_conditions, members_request
from vipkv._follow import Follower, Turns, calling_on_live
from vipkv._history_filter import filter_message
from vipkv._live import LiveIterator
from vipkv._member_state import range_message
from vipkv._pool import Method
from vipkv._state import FollowState, SyncState
from vipkv._status import from_code, invalid
from vipkv._sync import Syncer, Update
from vipkv._types import MembersChanged, Sent
from vipkv._watch import Feed
from vipkv.v1 import conversations_pb2 as pb
from vipkv.v1 import member_state_pb2
from vipkv.v1.streams_pb2 import AppendResponse

_SET_MEMBERS = Method("Conversations/SetMembers", pb.SetMembersResponse)
_SET_MEMBERS_IF = Method("Conversations/SetMembersIf", pb.SetMembersResponse)
_MEMBERS = Method("Conversations/Members", pb.MembersResponse)
_SEND = Method("Conversations/Send", pb.SendResponse)
_SEND_WITH_OPTIONS = Method("Conversations/SendWithOptions", pb.SendResponse)
_AMEND = Method("Conversations/Amend", pb.AmendResponse)
_ANNOTATE = Method("Conversations/Annotate", pb.AnnotateResponse)
_MARK_READ = Method("Conversations/MarkRead", pb.MarkReadResponse)
_MARK_THREAD_READ = Method("Conversations/MarkThreadRead", member_state_pb2.MarkThreadReadResponse)
_SET_STATE = Method("Conversations/SetState", member_state_pb2.SetStateResponse)
_HISTORY = Method("Conversations/History", pb.HistoryResponse)
_INBOX = Method("Conversations/Inbox", pb.InboxResponse)
_ERASE_USER = Method("Conversations/EraseUser", pb.EraseUserResponse)
_IMPORT = Method("Conversations/Import", AppendResponse)
_IMPORT_WITH_LABELS = Method("Conversations/ImportWithLabels", AppendResponse)


@dataclass(frozen=True, slots=True)
class Marked:
    read_seq: int
    unread: int


@dataclass(frozen=True, slots=True)
class Erased:
    """The numbers are too low if a step was retried."""

    conversations: int
    records: int


def _limits(recent: int | None, max_behind: int | None, annotations: bool, badges: bool, replies: bool) -> Limits:
    return Limits(args.positive(recent, "recent"), args.positive(max_behind, "max_behind"), bool(annotations), bool(badges), bool(replies))


def _check_confirmed(annotations: bool, answer: pb.HistoryResponse | pb.InboxResponse) -> None:
    if annotations and not answer.with_annotations:
        raise from_code(grpc.StatusCode.FAILED_PRECONDITION.value[0], "a node's release is too old for annotations: upgrade all nodes")


def _check_badges(asked: bool, confirmed: bool) -> None:
    if asked and not confirmed:
        raise from_code(grpc.StatusCode.FAILED_PRECONDITION.value[0], "a node's release is too old for badges: upgrade all nodes")


def _check_filtered(asked: bool, answer: pb.HistoryResponse) -> None:
    if asked and not answer.with_filter:
        raise from_code(
            grpc.StatusCode.FAILED_PRECONDITION.value[0], "a node's release is too old for filters and threads: upgrade all nodes"
        )


class AsyncConversations:
    """The calls on conversations, which are streams with members. With a user's token, `user` may be empty."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def set_members(
        self,
        stream: str,
        members: Iterable[str | t.Member] = (),
        *,
        remove: Iterable[str] = (),
        record: Data | t.NewRecord | None = None,
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        request_id: bytes | None = None,
    ) -> MembersChanged:
        """Add or change `members`, remove others, and append a record without a sender, all or none.

        Members who are not named stay as they are. A new conversation needs a record, such as "Ada has joined".
        """
        request = members_request(stream, members, remove, record, expect_last_seq, expect_epoch)
        request.MergeFrom(pb.SetMembersRequest(request_id=args.request_id(request_id)))
        return MembersChanged._of(await self._caller.write(_SET_MEMBERS, request))

    async def set_members_if(
        self,
        stream: str,
        members: Iterable[str | t.Member] = (),
        *,
        versions: dict[str, int],
        remove: Iterable[str] = (),
        record: Data | t.NewRecord | None = None,
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        request_id: bytes | None = None,
    ) -> MembersChanged:
        """Do what `set_members` does, if each user in `versions` has that `Member.version`; 0 stands for no member.

        Otherwise raise ConditionFailedError, with the index of the first user that has another version. Use this to change
        a member without undoing a concurrent change or removal.
        """
        request = pb.SetMembersIfRequest(
            change=members_request(stream, members, remove, record, expect_last_seq, expect_epoch),
            conditions=member_conditions(versions),
            request_id=args.request_id(request_id),
        )
        return MembersChanged._of(await self._caller.write(_SET_MEMBERS_IF, request))

    async def members(self, stream: str, *, user: str = "", after: str = "", states: bool = False) -> AsyncGenerator[t.Member, None]:
        """Yield the members with their read cursors, ordered by user. If `user` is given, it must be a member.

        `states` adds the private states, whose notices may then include recalled records. A user's token is denied.
        """
        request = pb.MembersRequest(
            stream=args.stream(stream), user=args.text(user, "user"), after=args.text(after, "after"), limit=1000, states=states
        )
        while True:
            page = await self._caller.read(_MEMBERS, request)
            for m in page.members:
                yield t.Member._of(m)
            if not page.next_after:
                return
            request.after = page.next_after

    async def send(
        self,
        stream: str,
        user: str,
        message: Data | t.NewRecord,
        *,
        remember: Duration = 0,
        request_id: bytes | None = None,
        labels: Iterable[str] = (),
        quiet: bool = False,
        keep_cursor: bool = False,
        notify: Iterable[str] = (),
        followers: Iterable[str] = (),
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
    ) -> Sent:
        """Append a member's message, and raise the member's read cursor to it. Each user has client ids of their own.

        A message may have 4 different `labels` of 1 to 64 bytes, which are encrypted like its body. `thread_label` returns the one of
        a reply. A `quiet` message counts in no badge, and is no preview. With that or `keep_cursor`, the cursor moves only if the
        sender had no unread record.

        The inboxes of the members in `notify` count the message as a mention, and those of the thread's `followers` as a reply. Each
        list has at most 50 users. The sender, and users who are no members, are skipped.

        `expect_epoch` is the epoch of `expect_last_seq` and of a thread's root. With either, the call needs the right to read.
        """
        request = Send(
            stream,
            user,
            message,
            remember=remember,
            labels=labels,
            quiet=quiet,
            keep_cursor=keep_cursor,
            notify=notify,
            followers=followers,
            expect_last_seq=expect_last_seq,
            expect_epoch=expect_epoch,
        )._message()
        request.request_id.CopyFrom(args.request_id(request_id))
        return Sent._of(await self._caller.write(_SEND_WITH_OPTIONS if request.HasField("options") else _SEND, request))

    async def edit(
        self,
        stream: str,
        user: str,
        seq: int,
        body: Data,
        *,
        if_version: int,
        request_id: bytes | None = None,
        expect_epoch: bytes | None = None,
    ) -> int:
        """Replace the body of the member's own message, if that still has the given version, and return the new version."""
        request = pb.AmendRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            seq=args.whole(seq, "seq"),
            body=args.data(body, "body"),
            if_version=args.whole(if_version, "if_version", 1),
            request_id=args.request_id(request_id),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        return (await self._caller.write(_AMEND, request)).version

    async def recall(self, stream: str, user: str, seq: int, *, expect_epoch: bytes | None = None) -> int:
        """Delete the body of the member's own message forever, and return the new version."""
        request = pb.AmendRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            seq=args.whole(seq, "seq"),
            redact=True,
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        return (await self._caller.write(_AMEND, request)).version

    async def annotate(
        self,
        stream: str,
        user: str,
        seq: int,
        value: Data,
        *,
        if_version: int | None = None,
        imported: bool = False,
        request_id: bytes | None = None,
        expect_epoch: bytes | None = None,
    ) -> t.Written:
        """Set a member's annotation on a record, of at most 256 bytes. An empty value deletes it. No unread count changes.

        With an empty `user` and a credential that is no user's token, set the application's annotation, of at most 4 KiB.
        `seq` may then be 0, for the conversation itself. An `if_version` of 0 means that the annotation must not exist.
        With `imported`, the user need not be a member, and the call needs the rights of `import_records`.
        """
        request = pb.AnnotateRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            seq=args.whole(seq, "seq"),
            value=args.data(value, "value"),
            if_version=None if if_version is None else args.whole(if_version, "if_version"),
            imported=imported,
            request_id=args.request_id(request_id),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        answer = await self._caller.write(_ANNOTATE, request)
        return t.Written(answer.version, answer.duplicate)

    async def mark_read(self, stream: str, user: str, seq: int = 2**64 - 1, *, expect_epoch: bytes | None = None) -> Marked:
        """Raise a member's read cursor to `seq`, by default to the last record. It is never lowered."""
        epoch = args.opaque(expect_epoch, "expect_epoch")
        request = pb.MarkReadRequest(stream=args.stream(stream), user=args.text(user, "user"), seq=args.whole(seq, "seq"), epoch=epoch)
        answer = await self._caller.write(_MARK_READ, request)
        return Marked(answer.read_seq, answer.unread)

    async def mark_thread_read(self, stream: str, user: str, root: int, seq: int = 2**64 - 1, *, expect_epoch: bytes | None = None) -> None:
        """End a member's notices in the thread of `root`, up to the reply `seq`, by default all. The read cursor stays.

        The root 0 stands for all threads of the conversation.
        """
        request = member_state_pb2.MarkThreadReadRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            root=args.whole(root, "root"),
            seq=args.whole(seq, "seq"),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        await self._caller.write(_MARK_THREAD_READ, request)

    async def set_state(
        self,
        stream: str,
        user: str,
        *,
        muted: bool | None = None,
        unread_from: int | None = None,
        hide: Iterable[int | tuple[int, int]] = (),
        data: Data | None = None,
        if_version: int | None = None,
        request_id: bytes | None = None,
        expect_epoch: bytes | None = None,
    ) -> t.Written:
        """Change a member's private state. What is left out stays as it is. The user's devices get the result as `Member.state`.

        `unread_from` marks the conversation as unread, and 0 ends the mark. `hide` deletes records for this member, for good: single
        ones, or ranges from a first to a last number. A member may have 1,000 separate ranges. In both, a number above the stream's
        last one stands for that, except at the start of a range. `data` has at most 1 KiB.
        An `if_version` of 0 means that the state has never been set.
        """
        request = member_state_pb2.SetStateRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            unread_from=None if unread_from is None else args.whole(unread_from, "unread_from"),
            hide=[range_message(r) for r in args.several(hide, "hide")],
            data=None if data is None else args.data(data, "data"),
            if_version=None if if_version is None else args.whole(if_version, "if_version"),
            request_id=args.request_id(request_id),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        if muted is not None:
            request.muted = args.instance(muted, bool, "muted")
        answer = await self._caller.write(_SET_STATE, request)
        return t.Written(answer.version, answer.duplicate)

    async def history_page(
        self,
        stream: str,
        user: str,
        *,
        after: int = 0,
        before: int | None = None,
        reverse: bool = False,
        limit: int = 100,
        changed_after: int = 0,
        annotations: bool = False,
        expect_epoch: bytes | None = None,
        badge: bool = False,
        label: str | None = None,
        sender: str | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
        hide_replies: bool = False,
        replies: bool = False,
    ) -> t.HistoryPage:
        """Return one page of the records that a member may see and has not hidden.

        `changed_after` selects those that were sent, edited or recalled after a timestamp. It excludes `reverse`.
        `annotations` adds those of the records and of the conversation. `changed_after` then also selects the records whose
        annotations have changed. `badge` adds the member's badge. `replies` adds `threads`, and limits the page to 1,000 records.

        `label`, `sender`, `since <= time < until` and `hide_replies`, which leaves out the quiet replies, select the records that meet
        all of them. The times and a thread's label lead directly to their records. For the others, a page reads up to 100,000 records,
        and may be empty although more follow. With `changed_after`, redacted records are returned whatever `label` and `sender` say.
        """
        request = pb.HistoryRequest(
            stream=args.stream(stream),
            user=args.text(user, "user"),
            after_seq=args.whole(after, "after"),
            before_seq=args.positive(before, "before"),
            reverse=reverse,
            limit=args.positive(limit, "limit", 10_000),
            changed_after=args.whole(changed_after, "changed_after"),
            annotations=annotations,
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
            badge=badge,
            filter=filter_message(label, sender, since, until, hide_replies),
            replies=replies,
        )
        page = await self._caller.read(_HISTORY, request)
        _check_badges(badge, page.HasField("badge"))
        _check_confirmed(annotations, page)
        _check_filtered(replies or request.HasField("filter"), page)
        records = [t.Record._of(m) for m in page.records]
        resume_seq = page.resume_seq if page.more else None
        head, member = t.Head._of(page.head), t.Member._of(page.member)
        threads = {m.root: t.Thread._of(m) for m in page.threads}
        return t.HistoryPage(records, head, member, resume_seq, t.own_annotation(page.annotation), t.Badge._in(page), threads)

    async def history(
        self,
        stream: str,
        user: str,
        *,
        after: int = 0,
        before: int | None = None,
        reverse: bool = False,
        limit: int | None = None,
        changed_after: int = 0,
        annotations: bool = False,
        expect_epoch: bytes | None = None,
        label: str | None = None,
        sender: str | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
        hide_replies: bool = False,
    ) -> AsyncGenerator[t.Record, None]:
        """Yield the records of all pages of `history_page`."""
        left, epoch = args.left(limit), b""
        while left > 0:
            page = await self.history_page(
                stream,
                user,
                after=after,
                before=before,
                reverse=reverse,
                limit=min(left, 1000),
                changed_after=changed_after,
                annotations=annotations,
                expect_epoch=expect_epoch,
                label=label,
                sender=sender,
                since=since,
                until=until,
                hide_replies=hide_replies,
            )
            epoch = page.head._continuing(stream, epoch)
            for record in page.records:
                yield record
            if page.resume_seq is None:
                return
            left -= len(page.records)
            after, before = (after, page.resume_seq) if reverse else (page.resume_seq, before)

    async def inbox_page(
        self,
        user: str,
        *,
        limit: int = 100,
        last_records: bool = False,
        page: bytes | None = None,
        sync: bool = False,
        since: bytes | None = None,
        wait: Duration = 0,
        annotations: bool = False,
        badges: bool = False,
    ) -> t.InboxPage:
        """Return one page of a user's conversations, the one with the newest `time` first, and the user's totals.

        `page` is the `next_page` of an earlier answer. `sync` asks for a token. With such a token as `since`, only the
        conversations that have changed are returned, after waiting up to `wait` (at most 30 s) for one.
        `annotations` adds each conversation's own annotation, such as its title.
        `badges` adds a count and a preview without quiet, hidden, recalled, redacted and erased records, and counts the notices.
        """
        request = pb.InboxRequest(
            user=args.text(user, "user"),
            limit=args.positive(limit, "limit", 10_000),
            last_records=last_records,
            page=args.opaque(page, "page"),
            sync=sync,
            since=args.opaque(since, "since"),
            wait_ms=args.millis(wait, "wait", 30_000),
            annotations=annotations,
            badges=badges,
        )
        answer = await self._caller.read(_INBOX, request, request.wait_ms)
        _check_badges(badges, answer.with_badges)
        _check_confirmed(annotations, answer)
        conversations = [
            t.Conversation(
                args.stream_name(m.stream),
                m.left,
                t.Head._of(m.head),
                t.Member._of(m.member),
                m.unread,
                t.Record._of(m.last_record) if m.HasField("last_record") else None,
                t.own_annotation(m.annotation),
                t.Badge._in(m),
            )
            for m in answer.conversations
        ]
        totals = (answer.total_badge, answer.total_mentions, answer.total_replies) if badges else (None, None, None)
        return t.InboxPage(
            conversations, answer.total, answer.total_unread, answer.next_page, answer.token, answer.at, answer.since_at, *totals
        )

    async def inbox(
        self, user: str, *, limit: int | None = None, last_records: bool = False, annotations: bool = False, badges: bool = False
    ) -> AsyncGenerator[t.Conversation, None]:
        """Yield the conversations of all pages of `inbox_page`."""
        left, next_page = args.left(limit), None
        size = min(left, 1000)
        while left > 0 and next_page != b"":
            page = await self.inbox_page(
                user, limit=size, last_records=last_records, page=next_page, annotations=annotations, badges=badges
            )
            for conversation in page.conversations[:left]:
                yield conversation
            left, next_page = left - len(page.conversations), page.next_page

    def sync(
        self,
        user: str,
        state: SyncState,
        *,
        wait: Duration = 0,
        recent: int | None = None,
        max_behind: int | None = None,
        annotations: bool = False,
        badges: bool = False,
        replies: bool = False,
    ) -> AsyncGenerator[Update, None]:
        """Yield the updates that bring a device up to date, however long it was away.

        `state` advances as the caller's loop goes on, so it is never ahead of the updates that were applied, and may be
        stored at any point. Of a conversation that is new to the device, only about `recent` records are loaded. One in
        which the device has missed more than `max_behind` new, edited or recalled records begins anew in the same way, with `reset`.
        `max_behind` is also the default of `recent`. Many conversations are read at a time, the one with the newest record first.

        `annotations` also delivers those of conversations and records. A record whose annotations have changed then counts towards
        `max_behind`. If the state was stored with the other setting, each conversation is loaded anew once.

        `badges` gives each update a badge. It does not show in the state, so a device that turns it on gets its first ones from `inbox`.
        `replies` also delivers the numbers of replies, for `Update.apply_threads`. Turn it on for a new state.
        """
        reads = Reads(self.inbox_page, self.history_page, self._caller.pool.reads_ahead)
        limits = _limits(recent, max_behind, annotations, badges, replies)
        return Syncer(reads, user, args.instance(state, SyncState, "state"), limits, {}).run(wait)

    def follow_inbox(
        self,
        user: str,
        state: FollowState,
        *,
        recent: int | None = None,
        max_behind: int | None = None,
        from_now: bool = False,
        since: bytes | None = None,
        on_live: Callable[[], object] | None = None,
        annotations: bool = False,
        badges: bool = False,
        replies: bool = False,
    ) -> AsyncGenerator[Update, None]:
        """Yield what `sync` does, and then each change of the user's conversations as it happens.

        Each record comes once and in its conversation's order, and again for each edit or recall. `state` includes the
        update that is being yielded, so store both together. With `from_now`, a new state gets no old records. With a token
        of `inbox_page` as `since`, it gets what has changed after that, or a GapError if the tenant was restored. `on_live`
        is called whenever the loop has caught up. Once it has begun, the loop reconnects by itself.

        A gateway calls this for each user who is connected to it. The loops of one credential share their calls to a
        node, and a slow one delays no other.
        """
        return LiveIterator(
            self._caller.pool,
            lambda: calling_on_live(self._follow(user, state, recent, max_behind, from_now, since, annotations, badges, replies), on_live),
        )

    def _follow(
        self,
        user: str,
        state: FollowState,
        recent: int | None,
        max_behind: int | None,
        from_now: bool,
        since: bytes | None,
        annotations: bool,
        badges: bool,
        replies: bool,
    ) -> AsyncGenerator[Update | Feed | None, None]:
        if (token := args.opaque(since, "since")) and from_now:
            raise invalid("from_now, since", "exclude each other")
        turns = Turns(self._caller)
        reads = Reads(self.inbox_page, self.history_page, self._caller.pool.reads_ahead, turns)
        limits = _limits(recent, max_behind, annotations, badges, replies)
        follower = Follower(reads, args.text(user, "user"), args.instance(state, FollowState, "state"), limits)
        return follower.run(self._caller, turns, from_now, token)

    async def import_records(
        self,
        stream: str,
        records: Iterable[t.ImportedRecord],
        *,
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        request_id: bytes | None = None,
    ) -> t.Appended:
        """Append history from another system, with its senders and times. No read cursor moves.

        The records must be ordered by time. If the first is older than the stream's newest, or a time lies in the future,
        the error is a StreamConflictError.
        """
        append = t.Append(stream, [], expect_last_seq, expect_epoch)._message()
        append.records.extend(args.instance(r, t.ImportedRecord, "records")._message() for r in args.several(records, "records"))
        append.request_id.CopyFrom(args.request_id(request_id))
        labelled = any(r.HasField("labels") or r.quiet for r in append.records)  # an older node's Import would drop both
        return t.Appended._of(await self._caller.write(_IMPORT_WITH_LABELS if labelled else _IMPORT, pb.ImportRequest(append=append)))

    async def erase_user(self, user: str) -> Erased:
        """Remove a user from all conversations, and redact all that the user has sent. After an error, call it again."""
        request, total = pb.EraseUserRequest(user=args.text(user, "user")), Erased(0, 0)
        while True:
            step = await self._caller.write(_ERASE_USER, request, extra=10)
            total = Erased(total.conversations + step.conversations, total.records + step.records)
            if not step.resume_token:
                return total
            request.resume_token = step.resume_token
