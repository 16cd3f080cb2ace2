"""The errors of this package. Every error but AmbiguousError means that the call had no effect."""

from collections.abc import Callable
from typing import Any


class VipkvError(Exception):
    """The base of all errors. Tell them apart by their class: several classes share a code."""

    code = "UNKNOWN"
    """The name of the gRPC status code."""

    call_id: str | None = None
    """The id by which `vipkv call show` finds the call. It is None if the call was never sent."""


class AmbiguousError(VipkvError):
    """The write may have taken effect. `__cause__` is the error of the last attempt."""


class UnresolvedError(AmbiguousError):
    """The AmbiguousError of a commit or a transaction."""

    _again: Callable[[], Any]

    def resolve(self) -> Any:
        """Send the commit again with its request id, and return a Committed. With the asyncio client, await the result.

        If the commit was made, this is its result. Otherwise it is made now, if its conditions still hold. After another
        UnresolvedError the outcome is still unknown, and after 10 minutes it stays so. Any other error proves that the
        commit has no effect.
        """
        return self._again()


class UnauthenticatedError(VipkvError):
    """The credential is unknown, expired or revoked."""

    code = "UNAUTHENTICATED"


class PermissionDeniedError(VipkvError):
    """The credential's role does not permit the call."""

    code = "PERMISSION_DENIED"


class NotFoundError(VipkvError):
    """The stream or the record does not exist. A missing key is no error."""

    code = "NOT_FOUND"


class UnavailableError(VipkvError):
    """No node could be reached, or none could serve the call."""

    code = "UNAVAILABLE"


class DeadlineExceededError(VipkvError):
    """The call got no answer in time."""

    code = "DEADLINE_EXCEEDED"


class UntrustedServerError(VipkvError):
    """The server is not a node of the credential's cluster, or not under this name. It has not got the credential."""

    code = "UNAUTHENTICATED"


class ClosedError(VipkvError):
    """The client was closed."""

    code = "CANCELLED"


class NotLeaderError(VipkvError):
    """The range with the call's data had no leader that a node could reach. Calls to other ranges may still work."""

    code = "UNAVAILABLE"
    range_id: int = 0


class StaleEpochError(VipkvError):
    """The range was split or moved."""

    code = "UNAVAILABLE"


class ThrottledError(VipkvError):
    """A queue or a rate limit was full for as long as the call lasted."""

    code = "RESOURCE_EXHAUSTED"
    reason: str = ""
    retry_after_ms: int = 0
    overloaded: bool = False
    """The cause is the load on a node, and not a quota or another limit of the caller. Retries add to that load."""
    locked: bool = False
    """The cause is the turn of another transaction."""
    standby_behind: bool = False
    """The tenant's standby is further behind than its operator allows, so writes are refused. Reads still work."""


class ConditionFailedError(VipkvError):
    """A condition did not hold."""

    code = "FAILED_PRECONDITION"
    index: int
    """Which condition of a commit. The spans of `unchanged` follow the conditions."""
    actual_version: int
    """0 if the key does not exist."""


class TooLargeError(VipkvError):
    """The request exceeds a limit."""

    code = "INVALID_ARGUMENT"
    what: str
    size: int
    limit: int


class IntegrityError(VipkvError):
    """A stored value was changed outside of the store."""

    code = "DATA_LOSS"


class StreamConflictError(VipkvError):
    """The stream is not as the call expects it, or has a client id at another position."""

    code = "FAILED_PRECONDITION"
    stream: bytes
    last_seq: int
    epoch: bytes
    duplicate_seq: int
    """If a commit is refused because the stream has its records already: the number of the first one."""


class RequestOutsideWindowError(VipkvError):
    """A request id, or with `client_id` the time of a client id, is too old or lies in the future."""

    code = "FAILED_PRECONDITION"
    now_ms: int
    issued_ms: int
    client_id: bool


class RequestReusedError(VipkvError):
    """Another request has used the request id."""

    code = "INVALID_ARGUMENT"


class KeyUnavailableError(VipkvError):
    """The tenant's encryption key is not available."""

    code = "UNAVAILABLE"
    revoked: bool


class BelowFloorError(VipkvError):
    """The records were truncated."""

    code = "OUT_OF_RANGE"
    floor_seq: int
    """The first number that can be read."""


class TailFullError(VipkvError):
    """The stream's window of client ids and request ids is full. It empties with time."""

    code = "RESOURCE_EXHAUSTED"
    retry_after_ms: int


class TenantStateError(VipkvError):
    """The tenant is suspended, deleted or being restored."""

    code = "PERMISSION_DENIED"
    replacing: bool
    """Another tenant is taking its place, which takes seconds."""


class DiskFullError(VipkvError):
    """Too few replicas have disk space for new data."""

    code = "RESOURCE_EXHAUSTED"


class InvalidArgumentError(VipkvError, ValueError):
    """An argument is wrong."""

    code = "INVALID_ARGUMENT"
    field: str
    reason: str


class BelowSafePointError(VipkvError):
    """The timestamp of the read is too old."""

    code = "OUT_OF_RANGE"
    safe_point: int


class NotNumberError(VipkvError):
    """The key holds no whole number, or the result does not fit into 64 bits."""

    code = "FAILED_PRECONDITION"


class DeadlockError(VipkvError):
    """Transactions wait for each other's advisory locks."""

    code = "FAILED_PRECONDITION"


class GapError(VipkvError):
    """Changes after the token of a watch, a consumer or a sync are no longer stored."""

    code = "OUT_OF_RANGE"


class QuotaFullError(VipkvError):
    """The tenant has reached its storage quota."""

    code = "FAILED_PRECONDITION"
    stored_bytes: int
    limit_bytes: int


class NotMemberError(VipkvError):
    """The user is not a member of the conversation, or there is no such conversation."""

    code = "PERMISSION_DENIED"


class ReadOnlyError(VipkvError):
    """The member may not send or edit."""

    code = "PERMISSION_DENIED"


class NotSenderError(VipkvError):
    """Somebody else has sent the record."""

    code = "PERMISSION_DENIED"


class NotPrimaryError(UnavailableError):
    """The cluster is not the tenant's primary, and no other endpoint has served the call in time."""

    generation: int = 0
    """The number that each switch and promotion raises; 0 if the cluster had admitted the call."""
