"""Sends and changes of members, which are calls of their own or parts of a commit."""

from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass

from vipkv import _args as args
from vipkv import _types as t
from vipkv._args import Data, Duration
from vipkv.v1 import conversations_pb2 as pb
from vipkv.v1 import kv_pb2


@dataclass(frozen=True, slots=True)
class Send:
    """A member's message in a commit. The fields are the arguments of `Tx.send`."""

    stream: str
    user: str
    message: Data | t.NewRecord
    _: KW_ONLY
    remember: Duration = 0
    labels: Iterable[str] = ()
    quiet: bool = False
    keep_cursor: bool = False
    notify: Iterable[str] = ()
    followers: Iterable[str] = ()
    expect_last_seq: int | None = None
    expect_epoch: bytes | None = None
    versions: dict[str, int] | None = None

    def _message(self) -> pb.SendRequest:
        """Return the request without an id. It has options only if the send uses any, since older nodes refuse them."""
        record, last = t.record_message(self.message), self.expect_last_seq
        request = pb.SendRequest(
            stream=args.stream(self.stream),
            user=args.text(self.user, "user"),
            body=record.body,
            client_id=record.client_id,
            client_id_ms=record.client_id_ms,
            remember_ms=args.millis(self.remember, "remember"),
        )
        given = self.labels, self.quiet, self.keep_cursor, self.notify, self.followers, last, self.expect_epoch
        if given == ((), False, False, (), (), None, None):  # most sends save the checks
            return request
        options = pb.SendOptions(
            labels=args.texts(self.labels, "labels"),
            quiet=args.instance(self.quiet, bool, "quiet"),
            keep_cursor=args.instance(self.keep_cursor, bool, "keep_cursor"),
            notify=args.texts(self.notify, "notify"),
            followers=args.texts(self.followers, "followers"),
            expect_last_seq=None if last is None else args.whole(last, "expect_last_seq"),
            expect_epoch=args.opaque(self.expect_epoch, "expect_epoch"),
        )
        if options.ByteSize():
            request.options.CopyFrom(options)
        return request


@dataclass(frozen=True, slots=True)
class SetMembers:
    """A change of members in a commit. The fields are the arguments of `Tx.set_members`."""

    stream: str
    members: Iterable[str | t.Member] = ()
    _: KW_ONLY
    remove: Iterable[str] = ()
    record: Data | t.NewRecord | None = None
    expect_last_seq: int | None = None
    expect_epoch: bytes | None = None
    versions: dict[str, int] | None = None

    def _message(self) -> pb.SetMembersRequest:
        return members_request(self.stream, self.members, self.remove, self.record, self.expect_last_seq, self.expect_epoch)


def _member(given: str | t.Member) -> pb.Member:
    m = given if isinstance(given, t.Member) else t.Member(given)
    first_seq = args.whole(m.first_seq, "first_seq")
    return pb.Member(user=args.text(m.user, "user"), first_seq=first_seq, read_only=m.read_only, data=args.data(m.data, "data"))


def members_request(
    stream: str,
    members: Iterable[str | t.Member],
    remove: Iterable[str],
    record: Data | t.NewRecord | None,
    expect_last_seq: int | None,
    expect_epoch: bytes | None,
) -> pb.SetMembersRequest:
    return pb.SetMembersRequest(
        stream=args.stream(stream),
        set=[_member(m) for m in args.several(members, "members")],
        remove=args.texts(remove, "remove"),
        record=None if record is None else t.record_message(record),
        expect_last_seq=None if expect_last_seq is None else args.whole(expect_last_seq, "expect_last_seq"),
        expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
    )


def member_conditions(versions: object) -> list[pb.MemberCondition]:
    return [
        pb.MemberCondition(user=args.text(user, "a user in versions"), version=args.whole(version, "a version in versions"))
        for user, version in args.instance(versions, dict, "versions").items()
    ]


def commit_part(write: Send | SetMembers) -> kv_pb2.CommitRequest:
    """Return a commit with one write and its conditions, which the caller merges into its own."""
    stream, conditions = args.stream(write.stream), [] if write.versions is None else member_conditions(write.versions)
    return kv_pb2.CommitRequest(
        sends=[write._message()] if isinstance(write, Send) else [],
        member_changes=[write._message()] if isinstance(write, SetMembers) else [],
        member_conditions=[kv_pb2.ConversationCondition(stream=stream, user=c.user, version=c.version) for c in conditions],
    )
