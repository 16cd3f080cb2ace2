"""Appends to many streams. A retry sends only the appends that have no final outcome yet."""

import time
from dataclasses import dataclass

from vipkv import errors
from vipkv._call_info import AttemptInfo, with_call_id
from vipkv._caller import Call, Caller, CallStart
from vipkv._order import not_sent
from vipkv._order_targets import stream_target
from vipkv._pool import Connection, Method, Node
from vipkv._retry import ambiguous, classify, proves_no_effect
from vipkv._status import from_detail
from vipkv._types import Appended
from vipkv.v1 import streams_pb2 as pb
from vipkv.v1.request_pb2 import RequestId

_BATCH_APPEND = Method("Streams/BatchAppend", pb.BatchAppendResponse)


@dataclass(slots=True)
class _Entry:
    request: pb.AppendRequest
    outcome: Appended | Exception | None = None  # the newest outcome of this append alone
    maybe_done: bool = False

    def rank(self) -> int:
        """The error with the highest rank decides how the batch is retried. 0 means that the outcome is final."""
        match self.outcome:
            case errors.AmbiguousError():  # the request id must be kept
                return 4
            case errors.TailFullError():  # its long pause would delay the others
                return 1
            case errors.RequestOutsideWindowError(client_id=False):
                return 2
            case Exception() as err if classify(err).retry:
                return 3
        return 0

    def result(self, failure: Exception) -> Appended | Exception:
        outcome = self.outcome or failure
        in_doubt = isinstance(outcome, Exception) and self.maybe_done and not proves_no_effect(outcome, self.request)
        return ambiguous(outcome) if in_doubt and isinstance(outcome, Exception) else outcome


def _without_stuck(caller: Caller, entries: list[_Entry], start: CallStart) -> list[_Entry]:
    """A stream that is stuck would cost each waiting batch a whole timeout, and so hold up all their other streams."""
    for entry in entries:
        if caller.order and caller.order.waited_in_vain(caller.writer, stream_target(entry.request.stream), start.at):
            entry.outcome = not_sent()
    if not (rest := [entry for entry in entries if entry.outcome is None]):
        raise not_sent()
    return rest


def _give_up(caller: Caller, entries: list[_Entry]) -> None:
    if caller.order:
        for entry in entries:
            caller.order.give_up(caller.writer, stream_target(entry.request.stream))


async def batch_append(caller: Caller, appends: list[pb.AppendRequest], request_id: RequestId) -> list[Appended | Exception]:
    entries = [_Entry(request) for request in appends]
    pending, whole = entries[:], pb.BatchAppendRequest(appends=appends)

    async def send(_: Node, connection: Connection, header: str, deadline: float, info: AttemptInfo | None) -> None:
        # The node gets three quarters of the time, so that the outcomes that it has can arrive before the deadline.
        timeout_ms = max(1, int((deadline - time.monotonic()) * 750))
        request = pb.BatchAppendRequest(appends=[e.request for e in pending], request_id=request_id, timeout_ms=timeout_ms)
        try:
            answer = await connection.call(_BATCH_APPEND, request, header, deadline, info=info)
            outcomes = list(zip(pending, answer.outcomes, strict=True))
        except Exception as err:
            for entry in pending:
                entry.outcome, entry.maybe_done = None, entry.maybe_done or classify(err).maybe_done
            raise
        for entry, outcome in outcomes:
            entry.outcome = Appended._of(outcome.appended) if outcome.HasField("appended") else from_detail(outcome.error)
            entry.outcome = entry.outcome or errors.AmbiguousError("the node's outcome cannot be decoded by this client")
            entry.maybe_done |= isinstance(entry.outcome, errors.AmbiguousError)
        pending[:] = [entry for entry in pending if entry.rank()]
        if pending and isinstance(worst := max(pending, key=_Entry.rank).outcome, Exception):
            raise worst

    async def run(start: CallStart, spent: float) -> Exception | None:
        pending[:] = tried = _without_stuck(caller, entries, start)
        try:
            await caller.run(Call(send, write=whole, id=request_id, start=start, spent=spent))
        except Exception as err:
            if len(pending) == len(tried):
                raise
            _give_up(caller, pending)
            return err  # some streams have answered, so the writes behind the batch must not fail with it
        return None

    try:
        failure = await caller.in_order(whole, run) if entries else None
    except Exception as err:
        failure = err
    call_id = failure.call_id if isinstance(failure, errors.VipkvError) else None
    # Whether an append is in doubt is decided for each one.
    if isinstance(failure, errors.AmbiguousError) and isinstance(failure.__cause__, Exception):
        failure = failure.__cause__
    results = [entry.result(failure or errors.VipkvError("the append has no outcome")) for entry in entries]
    return [with_call_id(result, call_id) if isinstance(result, errors.VipkvError) else result for result in results]
