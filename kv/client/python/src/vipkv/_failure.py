"""What a consumer does about a batch that fails. Dead letters have the same format in all SDKs."""

import base64
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from vipkv import _args as args
from vipkv import errors
from vipkv._args import Duration
from vipkv._changes import Change
from vipkv._status import invalid, with_fields
from vipkv.v1 import watch_pb2 as pb

FailureAction = Literal["retry", "split", "skip", "dead_letter", "stop"]

# These say that the client or the tenant cannot work at all.
REFUSALS_OF_EVERY_BATCH = (
    errors.TenantStateError,
    errors.KeyUnavailableError,
    errors.QuotaFullError,
    errors.DiskFullError,
    errors.UnauthenticatedError,
    errors.UntrustedServerError,
    errors.ClosedError,
)
# With these, a commit fails because of what it was to write.
REFUSALS_OF_WRITES = (
    errors.InvalidArgumentError,
    errors.TooLargeError,
    errors.NotNumberError,
    errors.StreamConflictError,
    errors.NotMemberError,
    errors.ReadOnlyError,
)

_PAUSE_SECONDS_MAX = 30
_RECORD_BYTES_MAX = 1 << 20
_ERROR_BYTES_MAX = 4 << 10


class BatchError(errors.VipkvError):
    """A failure of a consumer's batch. `__cause__` is the error of the last attempt."""

    changes: list[Change]
    """For `consume_records`: an append for each record."""
    attempts: int
    """How often these changes have failed."""
    action: FailureAction
    """What the consumer does about it. After "stop", its cursor stays before the change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailurePolicy:
    """Applies if a consumer's function raises, writes what is invalid or too large, or sends for a user who may not write.

    The consumer sends the batch again until it has failed `attempts` times. Then it halves the batch until one change is
    left, and processes the others. When that change has failed `attempts` times too, the consumer skips it, appends it to
    the dead-letter stream, or ends with a BatchError.

    Errors that any batch would get, such as an unreachable cluster or a full quota, do not count. But the consumer cannot
    tell that of the function's own errors: while a receiver is down, `skip` skips change after change.
    """

    attempts: int | None = None
    """How often a batch is tried. None: without end, so no change is ever passed over."""
    pause: Duration = 1
    """After the first failure. It doubles up to 30 s."""
    skip: bool = False
    """Pass over a change that keeps failing."""
    dead_letter: str | None = None
    """A stream outside the target. Such a change is appended to it as JSON, in the transaction that moves the cursor."""
    report: Callable[[BatchError], object] | None = None
    """Called for each failure after which the consumer goes on. Default: a warning of the logger "vipkv"."""

    def _check(self, target: pb.WatchTarget) -> None:
        attempts = args.positive(self.attempts, "attempts")
        args.lifetime(self.pause, "pause")
        if self.report is not None and not callable(self.report):
            raise invalid("report", "must be a function")
        if args.instance(self.skip, bool, "skip") and self.dead_letter is not None:
            raise invalid("on_failure", "must choose between skip and dead_letter")
        if not attempts and (self.skip or self.dead_letter is not None):
            raise invalid("on_failure", "needs attempts for skip or dead_letter")
        if self.dead_letter is not None:
            name = args.stream(self.dead_letter, "dead_letter")
            if not name or name == target.stream or (target.HasField("stream_prefix") and name.startswith(target.stream_prefix)):
                raise invalid("dead_letter", "must name a stream outside those that the consumer reads")

    def _action(self, attempts: int, size: int, narrowed: bool) -> FailureAction:
        """A batch that results from a split is split again at once."""
        if not self.attempts or (attempts < self.attempts and (size == 1 or not narrowed)):
            return "retry"
        return "split" if size > 1 else "skip" if self.skip else "dead_letter" if self.dead_letter else "stop"

    def _pause_seconds(self, attempts: int) -> float:
        first = args.millis(self.pause, "pause") / 1000
        return max(first, min(first * (1 << min(attempts - 1, 20)), _PAUSE_SECONDS_MAX))


def batch_error(changes: list[Change], attempts: int, action: FailureAction, cause: Exception) -> BatchError:
    names = ", ".join(map(_name_of, changes[:3])) + (f" and {len(changes) - 3} more" if len(changes) > 3 else "")
    failure = BatchError(f"attempt {attempts} at [{names}] has failed ({action}): {_describe(cause)}")
    failure.__cause__ = cause
    return with_fields(failure, changes=changes, attempts=attempts, action=action)


def dead_letter(cursor: bytes, failure: BatchError) -> list[bytes]:
    """Return the records for a change that has failed for good. Data that does not fit gets a record of its own."""
    change = failure.changes[0]
    record, member = change.record, change.member
    data = record.body if record else member.data if member else change.value
    if annotation := change.annotation:
        data = annotation.value
    raw = {"cursor": cursor, "key": change.key, "stream": args.stream(change.stream), "data": data}
    try:
        texts = {name: value.decode() for name, value in raw.items()}
    except UnicodeDecodeError:
        texts = {name: base64.b64encode(value).decode() for name, value in raw.items()} | {"encoding": "base64"}
    letter = {
        "error": _describe(failure.__cause__).encode(errors="replace")[:_ERROR_BYTES_MAX].decode(errors="ignore"),
        "attempts": failure.attempts,
        "kind": change.kind,
        "version": str(change.version),
        "seq": record.seq if record else member.read_seq if member else annotation.seq if annotation else 0,
        "user": record.sender if record else member.user if member else annotation.user if annotation else "",
        "removed": change.removed,
        **texts,
    }
    body = _encode(letter)
    return [body] if len(body) <= _RECORD_BYTES_MAX else [_encode({**letter, "data": "", "data_follows": True}), data]


def _encode(letter: dict[str, object]) -> bytes:
    return json.dumps({name: value for name, value in letter.items() if value}, ensure_ascii=False, separators=(",", ":")).encode()


def _describe(err: BaseException | None) -> str:
    return f"{type(err).__name__}: {err}"


def _name_of(change: Change) -> str:
    """Identify a change for a person, without its data."""
    if not change.stream:
        return f"{change.kind} {change.key!r} version {change.version}"
    numbered = change.record or change.annotation
    which = f" record {numbered.seq}" if numbered else f" user {change.member.user!r}" if change.member else ""
    return f"{change.kind} {change.stream!r}{which}"
