"""What an error means for a retry. kv/client/testdata/retries.json has the cases that all clients must agree on."""

from dataclasses import dataclass

from google.protobuf.message import Message

from vipkv import errors
from vipkv.v1 import conversations_pb2, kv_pb2, member_state_pb2, streams_pb2

# A pause makes no room for a watch, but another node may have some.
_TOO_MANY_WATCHES = "the tenant has too many watches on this node"
_RANGE_NOT_REACHED = "the range of the stream was not reached in time"  # the outcome of an append in a batch


@dataclass(slots=True)
class Verdict:
    retry: bool = False  # another attempt may succeed
    pause: float = 0  # the shortest pause before it, as the node has asked
    maybe_done: bool = False  # if the attempt was sent, it may have been executed
    silent: bool = False  # the node has not answered
    likely_to_recur: bool = False  # the error is retried, but the third one of this sort ends the call


def classify(err: BaseException) -> Verdict:
    if not isinstance(err, errors.VipkvError) or isinstance(err, errors.ClosedError):
        return Verdict(maybe_done=True)
    match err:
        case errors.ThrottledError() if err.reason == _TOO_MANY_WATCHES:
            return Verdict(retry=True, likely_to_recur=True)
        case errors.ThrottledError() | errors.TailFullError():
            return Verdict(retry=True, pause=err.retry_after_ms / 1000)
        case errors.NotLeaderError() | errors.StaleEpochError():
            return Verdict(retry=True)
        case errors.NotPrimaryError():
            return Verdict(retry=True, maybe_done=not err.generation)
        case errors.KeyUnavailableError():
            return Verdict(retry=not err.revoked)
        case errors.AmbiguousError():
            return Verdict(retry=True, maybe_done=True)
        case errors.UntrustedServerError():
            return Verdict(retry=True, silent=True, likely_to_recur=True)
        case errors.IntegrityError() | errors.DiskFullError():
            return Verdict()
    match err.code:
        case "UNAVAILABLE" | "ABORTED" | "DEADLINE_EXCEEDED":
            return Verdict(retry=True, maybe_done=True, silent=True)
        case "CANCELLED":
            return Verdict(retry=True, maybe_done=True)
        case "UNKNOWN" | "INTERNAL" | "DATA_LOSS":
            return Verdict(retry=True, maybe_done=True, likely_to_recur=True)
        case "RESOURCE_EXHAUSTED":  # a message was too large for gRPC, and it may have been the answer
            return Verdict(maybe_done=True)
    return Verdict()


def is_unreachable(err: BaseException) -> bool:
    """Report whether an error may mean that the node is down, or cut off from the others."""
    if isinstance(err, errors.ThrottledError):
        return err.reason == _RANGE_NOT_REACHED
    return isinstance(err, errors.AmbiguousError | errors.NotLeaderError) or classify(err).silent


def is_overloaded(err: BaseException) -> bool:
    """Report whether a call was shed because a node has more load than it can serve."""
    return isinstance(err, errors.ThrottledError) and err.overloaded


def is_transient(err: BaseException) -> bool:
    """Report whether a watch or a consumer should go on after an error."""
    if isinstance(err, errors.TenantStateError):
        return err.replacing
    verdict = classify(err)
    return isinstance(err, errors.ThrottledError) or (verdict.retry and not verdict.likely_to_recur)


def proves_no_effect(err: BaseException, request: Message) -> bool:
    """Report whether the error of a write's last attempt proves that no attempt has taken effect or ever will.

    An earlier attempt may still be on its way, so the reason must be permanent: a key never returns to an old version,
    but a key that exists may be deleted.
    """
    match err, request:
        case _, streams_pb2.AppendRememberedRequest(append=append) | conversations_pb2.ImportRequest(append=append):
            return proves_no_effect(err, append)
        case errors.ConditionFailedError(), kv_pb2.PutRequest(if_version=version) | kv_pb2.DeleteRequest(if_version=version):
            return version != 0
        case (
            errors.ConditionFailedError(),
            streams_pb2.ReplaceRequest(if_version=version)
            | conversations_pb2.AmendRequest(if_version=version)
            | conversations_pb2.AnnotateRequest(if_version=version)
            | member_state_pb2.SetStateRequest(if_version=version),
        ):
            return version != 0
        case errors.ConditionFailedError(index=index), kv_pb2.CommitRequest() as commit:
            if index < len(commit.conditions):
                return commit.conditions[index].version != 0
            on_member = index - len(commit.conditions) - len(commit.unchanged)
            return on_member < 0 or (on_member < len(commit.member_conditions) and commit.member_conditions[on_member].version != 0)
        case errors.ConditionFailedError(index=index), conversations_pb2.SetMembersIfRequest(conditions=members):
            return index < len(members) and members[index].version != 0
        case errors.StreamConflictError() as conflict, streams_pb2.AppendRequest() as append:
            return _is_permanent(conflict, append)
        case errors.StreamConflictError() as conflict, kv_pb2.CommitRequest(mutations=mutations, appends=appends, sends=sends):
            # A commit without mutations is a duplicate while its first stream remembers the client ids.
            may_pass = not mutations and (any(_may_forget_ids(a) for a in appends[:1]) or any(s.client_id for s in sends))
            return any(
                a.stream == conflict.stream and (a.HasField("expect_last_seq") or not may_pass) and _is_permanent(conflict, a)
                for a in appends
            )
        # A timestamp in the future becomes valid, and what is too full now may have room later.
        case errors.VipkvError(code="INVALID_ARGUMENT"), kv_pb2.DeleteRangeRequest():
            return type(err) is errors.VipkvError
        case (
            errors.TooLargeError(),
            conversations_pb2.SetMembersRequest()
            | conversations_pb2.SetMembersIfRequest()
            | conversations_pb2.AnnotateRequest()
            | member_state_pb2.SetStateRequest(),
        ):
            return False
        case errors.TooLargeError(), kv_pb2.CommitRequest(unchanged=unchanged, member_changes=changes):
            return not unchanged and not changes
    return isinstance(err, errors.VipkvError) and err.code == "INVALID_ARGUMENT"


def _is_permanent(conflict: errors.StreamConflictError, append: streams_pb2.AppendRequest) -> bool:
    if not append.HasField("expect_last_seq"):
        return not _may_forget_ids(append)
    # A deleted stream passes for an empty one.
    return append.expect_last_seq < conflict.last_seq and bool(append.expect_last_seq or append.expect_epoch)


def _may_forget_ids(append: streams_pb2.AppendRequest) -> bool:
    """A stream may forget a client id without a time at any moment, and one with a time when the stream is deleted."""
    return any(r.client_id and not (r.client_id_ms and append.expect_epoch) for r in append.records)


def ambiguous(cause: Exception) -> errors.AmbiguousError:
    if isinstance(cause, errors.AmbiguousError):
        return cause
    err = errors.AmbiguousError(f"the write may have taken effect, because an attempt got no answer (last error: {cause})")
    err.__cause__ = cause
    return err
