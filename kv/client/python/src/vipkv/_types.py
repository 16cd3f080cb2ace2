"""What callers give and get, and its conversion from and to messages."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, Self

from vipkv import _args as args
from vipkv._args import Data, Duration
from vipkv._member_state import NO_STATE, MemberState
from vipkv._status import with_fields
from vipkv.errors import StreamConflictError
from vipkv.v1 import conversations_pb2, kv_pb2, streams_pb2


def time_of(version: int) -> int:
    """Return the time of a version or a timestamp, in milliseconds since 1970."""
    return version >> 18


@dataclass(slots=True)
class Item:
    """A key with its value."""

    key: bytes
    value: bytes
    version: int
    """The commit timestamp. 0 for what a transaction reads of its own writes."""
    expires: datetime | None = None


def item_of(key: bytes, message: kv_pb2.Item | kv_pb2.GetResponse) -> Item:
    expires = message.expires_ms
    return Item(key, message.value, message.version, args.moment(expires) if expires else None)


@dataclass(frozen=True, slots=True)
class Written:
    """The outcome of a write."""

    version: int
    """The commit timestamp."""
    duplicate: bool
    """An earlier attempt had made the write."""


@dataclass(frozen=True, slots=True)
class Counted(Written):
    value: int
    """The number after the change."""


@dataclass(frozen=True, slots=True)
class Appended(Written):
    first_seq: int
    last_seq: int
    epoch: bytes

    @classmethod
    def _of(cls, m: streams_pb2.AppendResponse) -> Self:
        return cls(m.version, m.duplicate, m.first_seq, m.last_seq, m.epoch)


@dataclass(frozen=True, slots=True)
class MembersChanged(Written):
    seq: int
    """Of the record; 0 without one."""

    @classmethod
    def _of(cls, m: conversations_pb2.SetMembersResponse) -> Self:
        return cls(m.version, m.duplicate, m.seq)


@dataclass(frozen=True, slots=True)
class Sent(Written):
    seq: int
    epoch: bytes

    @classmethod
    def _of(cls, m: conversations_pb2.SendResponse) -> Self:
        return cls(m.version, m.duplicate, m.seq, m.epoch)


@dataclass(frozen=True, slots=True)
class Committed(Written):
    appended: list[Appended]
    """One for each append, in their order."""
    sent: list[Sent] = field(default_factory=list, kw_only=True)
    """Likewise for the sends."""
    members_changed: list[MembersChanged] = field(default_factory=list, kw_only=True)
    """Likewise for the changes of members."""


@dataclass(frozen=True, slots=True)
class NewRecord:
    """A record to append. Without a client id, its body alone will do."""

    body: Data
    client_id: str = ""
    """If a record with this id is appended to the stream again within 10 minutes, it is stored once."""
    client_id_time: datetime | None = None
    """When the client id was made. With it, a record that is too old to be recognised is refused instead of doubled."""


NewRecords = Data | NewRecord | Sequence[Data | NewRecord]


def record_message(record: Data | NewRecord) -> streams_pb2.Record:
    if not isinstance(record, NewRecord):
        return streams_pb2.Record(body=args.data(record, "record"))
    made = record.client_id_time
    return streams_pb2.Record(
        body=args.data(record.body, "body"),
        client_id=args.text(record.client_id, "client_id"),
        client_id_ms=0 if made is None else args.time_ms(made, "client_id_time"),
    )


def record_messages(records: NewRecords) -> list[streams_pb2.Record]:
    single = isinstance(records, str | bytes | bytearray | memoryview) or not isinstance(records, Sequence)
    given: Any = [records] if single else records
    return [record_message(record) for record in given]


@dataclass(frozen=True, slots=True)
class ImportedRecord:
    """A record from another system."""

    body: Data
    sender: str = ""
    """The user need not be a member."""
    time: datetime | None = None
    """The original time. Default: that of the append."""
    client_id: str = ""
    """It identifies the record among those of its sender."""
    client_id_time: datetime | None = None
    labels: Sequence[str] = ()
    """As for `send`. A reply's root may be an earlier record of the same call."""
    quiet: bool = False

    def _message(self) -> streams_pb2.Record:
        message = record_message(NewRecord(self.body, self.client_id, self.client_id_time))
        message.sender = args.text(self.sender, "sender")
        if labels := args.texts(self.labels, "labels"):
            message.labels.items.extend(labels)
        message.quiet = args.instance(self.quiet, bool, "quiet")
        if self.time is not None:
            message.time_ms = args.whole(args.time_ms(self.time, "time"), "time, in milliseconds since 1970", 1)
        return message


@dataclass(frozen=True, slots=True)
class Append:
    """The records for one stream in a commit or in `append_many`."""

    stream: str
    records: NewRecords
    expect_last_seq: int | None = None
    expect_epoch: bytes | None = None

    def _message(self) -> streams_pb2.AppendRequest:
        last = self.expect_last_seq
        return streams_pb2.AppendRequest(
            stream=args.stream(self.stream),
            records=record_messages(self.records),
            expect_last_seq=None if last is None else args.whole(last, "expect_last_seq"),
            expect_epoch=args.opaque(self.expect_epoch, "expect_epoch"),
        )


def append_messages(appends: Sequence[Append]) -> list[streams_pb2.AppendRequest]:
    return [args.instance(append, Append, "appends")._message() for append in args.several(appends, "appends")]


@dataclass(frozen=True, slots=True)
class Annotation:
    """A small encrypted value on a record or a conversation, such as a reaction or a title."""

    seq: int
    """Of the record; 0: the conversation itself."""
    user: str
    """Its owner; empty: the application."""
    value: bytes
    version: int
    """The commit timestamp."""


def own_annotation(m: streams_pb2.Annotation) -> Annotation | None:
    """Return the annotation of a conversation itself, or None if the field is absent."""
    return Annotation(0, "", m.value, m.version) if m.version else None


@dataclass(frozen=True, slots=True)
class AnnotationSet:
    """All annotations of one record."""

    seq: int
    version: int
    """Of the newest change, which may be a deletion."""
    annotations: tuple[Annotation, ...]
    """Ordered by user; empty if all were deleted."""


_THREAD_PREFIX = "thread:"


def thread_label(root: int) -> str:
    """Return the label that makes a message a reply to the record `root`. A reply is usually quiet."""
    return f"{_THREAD_PREFIX}{args.whole(root, 'root', 1):d}"


@dataclass(frozen=True, slots=True)
class Thread:
    """Counts the replies to a record."""

    root: int
    replies: int
    """Without those that were recalled, redacted or erased."""
    last_reply_seq: int
    """Of the newest counted reply; 0 if there is none."""
    last_reply_time: datetime | None
    version: int
    """The greatest version of the replies, including the redacted ones. A watch's changes up to it are counted already."""
    at_least: bool
    """There may be more replies, because the call has read 200,000 records for its threads."""

    @classmethod
    def _of(cls, m: conversations_pb2.Thread) -> Self:
        return cls(m.root, m.replies, m.last_reply_seq, args.moment(m.last_reply_ms) if m.last_reply_seq else None, m.version, m.at_least)


RecordState = Literal["appended", "replaced", "redacted"]
_STATES: tuple[RecordState, ...] = ("appended", "replaced", "redacted")


@dataclass(frozen=True, slots=True)
class Record:
    seq: int
    """From 1, without gaps."""
    body: bytes
    client_id: str
    sender: str
    """The user who has sent it to a conversation; otherwise empty."""
    state: RecordState
    version: int
    """The commit timestamp of its latest change."""
    appended: datetime
    time: datetime
    """The time to show: its original time if it was imported with one, and otherwise that of its append."""
    annotations: tuple[Annotation, ...] = ()
    """From reads with the option `annotations`. Ordered by user, so the application's comes first."""
    annotations_version: int = 0
    """Of their newest change, which may be a deletion; 0 if the record never had any."""
    labels: tuple[str, ...] = ()
    """A redacted record keeps only that of its thread."""
    quiet: bool = False
    """It counts in no badge, and is no preview."""

    @property
    def root(self) -> int:
        """The number of the record to which this one replies, or 0 if it is no reply."""
        return next((int(label.removeprefix(_THREAD_PREFIX)) for label in self.labels if label.startswith(_THREAD_PREFIX)), 0)

    @classmethod
    def _of(cls, m: streams_pb2.Record) -> Self:
        appended = args.moment(time_of(m.appended_version or m.version))
        time = args.moment(m.time_ms) if m.time_ms else appended
        changed = m.annotations.version if m.HasField("annotations") else 0
        annotations = tuple(Annotation(m.seq, a.user, a.value, a.version) for a in m.annotations.items) if changed else ()
        labels = tuple(m.labels.items) if m.HasField("labels") else ()
        return cls(m.seq, m.body, m.client_id, m.sender, _STATES[m.state], m.version, appended, time, annotations, changed, labels, m.quiet)


@dataclass(frozen=True, slots=True)
class Head:
    """The state of a stream."""

    exists: bool = False
    last_seq: int = 0
    floor_seq: int = 0
    """The first number that can be read."""
    epoch: bytes = b""
    """Within one epoch, a number names one record. A call with another `expect_epoch` raises StreamConflictError."""
    last_version: int = 0
    keep: timedelta | None = None
    """How long records are kept; 0: forever; None: as long as the tenant's default says."""
    members: int = 0
    annotation_deleted: int = field(default=0, compare=False, repr=False)
    """From reads with the option `annotations`: the version of a recent deletion of the stream's own one."""
    last_original_time: datetime | None = field(default=None, compare=False, repr=False)
    """From the calls on inboxes and from `history_page`: that of the newest record, if it was imported with one."""

    @classmethod
    def _of(cls, m: streams_pb2.HeadResponse) -> Self:
        keep = timedelta(milliseconds=m.keep_ms) if m.keep_set or m.keep_ms else None
        original = args.moment(m.last_time_ms) if m.last_time_ms else None
        return cls(m.exists, m.last_seq, m.floor_seq, m.epoch, m.last_version, keep, m.members, m.annotation_deleted, original)

    def _continuing(self, stream: str, earlier: bytes) -> bytes:
        """Return the epoch of a page, which must be that of the earlier ones. A deletion only ends the iteration."""
        if earlier and self.exists and self.epoch != earlier:
            conflict = StreamConflictError("the stream has got another epoch between two pages; read it again")
            raise with_fields(conflict, stream=args.stream(stream), last_seq=self.last_seq, epoch=self.epoch, duplicate_seq=0)
        return self.epoch


@dataclass(frozen=True, slots=True)
class Member:
    """A user's membership in a conversation. `set_members` ignores `read_seq`, `version` and `state`."""

    user: str
    first_seq: int = 0
    """The first record that the member may see. In `set_members`, 0 means unchanged, or for a new member the next one."""
    read_only: bool = False
    data: bytes = b""
    """At most 256 bytes, which all members can read."""
    read_seq: int = 0
    """The last record that the member has read."""
    version: int = 0
    state: MemberState = NO_STATE
    """Private. Only the user's own inbox and history have it, and `members` with `states`."""

    @classmethod
    def _of(cls, m: conversations_pb2.Member) -> Self:
        state = MemberState._of(m.state) if m.HasField("state") else NO_STATE
        return cls(m.user, m.first_seq, m.read_only, m.data, m.read_seq, m.version, state)


BADGE_MAX = 100


@dataclass(frozen=True, slots=True)
class Badge:
    """What a list of chats shows of a conversation. It leaves out the records that are quiet, hidden, recalled, redacted or erased.

    Records are unread after the read cursor, and from the state's `unread_from` on. It covers the newest 10,000 unread records, and
    for the preview the 1,000 before these.
    """

    count: int = 0
    """The unread records that can be read. It stops at 100."""
    preview: Record | None = None
    """The newest record that the member can read."""
    _seqs: tuple[int, ...] = field(default=(), compare=False, repr=False)  # of the counted records, the newest first
    _last_seq: int = field(default=0, compare=False, repr=False)  # the newest record that the badge knows of
    mentions: int = 0
    """The number of the member's notices that are mentions."""
    replies: int = 0
    """The number of the other notices."""

    @classmethod
    def _in(cls, m: conversations_pb2.Conversation | conversations_pb2.HistoryResponse) -> Self | None:
        if not m.HasField("badge"):
            return None
        last_seq = m.head.last_seq
        seqs = tuple(m.badge.seqs or range(last_seq, last_seq - min(m.badge.count, BADGE_MAX), -1))
        preview = Record._of(m.badge.preview) if m.badge.HasField("preview") else None
        return cls(len(seqs), preview, seqs, last_seq, m.badge.mentions, m.badge.replies)


def inbox_time(head: Head, badge: Badge | None) -> datetime:
    if badge and badge.preview:
        return badge.preview.time
    return head.last_original_time or args.moment(time_of(head.last_version))


@dataclass(frozen=True, slots=True)
class Conversation:
    """An entry of a user's inbox."""

    stream: str
    left: bool
    """Only in a sync: the user is no member any more, and the other fields are empty."""
    head: Head
    member: Member
    unread: int
    last_record: Record | None
    annotation: Annotation | None = None
    """With the option `annotations`: that of the conversation itself."""
    badge: Badge | None = None
    """With the option `badges`."""

    @property
    def time(self) -> datetime:
        """The time by which an inbox is ordered: that of the badge's preview, or else that of the newest record."""
        return inbox_time(self.head, self.badge)


@dataclass(frozen=True, slots=True)
class InboxPage:
    conversations: list[Conversation]
    total: int
    """The number of all the user's conversations."""
    total_unread: int
    next_page: bytes
    """Empty on the last page."""
    token: bytes
    at: int
    """A timestamp from before the first page was read."""
    since_at: int
    """With `since`: the `at` of that token."""
    total_badge: int | None = None
    """With `badges`: the sum of the counts of all the user's conversations that are not muted."""
    total_mentions: int | None = None
    """With `badges`: the sum of `Badge.mentions` over all conversations, muted or not."""
    total_replies: int | None = None
    """Likewise for `Badge.replies`."""


@dataclass(frozen=True, slots=True)
class HistoryPage:
    records: list[Record]
    head: Head
    member: Member
    resume_seq: int | None
    """If more records may follow: the `after` of the next page, or with `reverse` its `before`."""
    annotation: Annotation | None = None
    """With the option `annotations`: that of the conversation itself."""
    badge: Badge | None = None
    """With the option `badge`."""
    threads: dict[int, Thread] = field(default_factory=dict)
    """With the option `replies`, by root: the threads of the page's records that have or had replies.

    With `changed_after`, also those in which a reply has changed, even if the filter hides that reply.
    """


@dataclass(frozen=True, slots=True)
class Put:
    key: Data
    value: Data
    ttl: Duration | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    key: Data


@dataclass(frozen=True, slots=True)
class Add:
    key: Data
    by: int


@dataclass(frozen=True, slots=True)
class SetMax:
    key: Data
    n: int


Mutation = Put | Delete | Add | SetMax


@dataclass(frozen=True, slots=True)
class Condition:
    """The key must have this version. 0 means that it must not exist."""

    key: Data
    version: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Unchanged:
    """No key of the span may have been written or deleted after the timestamp `since`."""

    since: int
    prefix: Data | None = None
    start: Data | None = None
    end: Data | None = None
