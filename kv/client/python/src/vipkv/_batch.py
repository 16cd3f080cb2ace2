"""Appends to many streams. A retry sends only the appends that have no final outcome yet."""

import time
from dataclasses import dataclass

from vipkv import errors
from vipkv._call_info import AttemptInfo, with_call_id
from vipkv._caller import Call, Caller, CallStart
from vipkv._order import not_sent
from vipkv._order_sequences import OrderedWrite
from vipkv._order_targets import stream_target, targets_of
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
        in_vain = caller.order and caller.order.waited_in_vain(caller.writer, stream_target(entry.request.stream), start.at)
        entry.outcome = not_sent() if in_vain else None
    if not (rest := [entry for entry in entries if entry.outcome is None]):
        raise not_sent()
    return rest


def _give_up(caller: Caller, entries: list[_Entry]) -> None:
    if caller.order:
        for entry in entries:
            caller.order.give_up(caller.writer, stream_target(entry.request.stream))


async def batch_append(caller: Caller, appends: list[pb.AppendRequest], request_id: RequestId) -> list[Appended | Exception]:
    entries = [_Entry(request) for request in appends]
    pending, whole = entries[:], pb.BatchAppendRequest(appends=appends, request_id=request_id)
    start, had_turn = caller.start_call(), False
    placed: OrderedWrite[pb.BatchAppendResponse] | None = None

    def note(answer: pb.BatchAppendResponse) -> None:
        for entry, outcome in list(zip(pending, answer.outcomes, strict=True)):
            entry.outcome = Appended._of(outcome.appended) if outcome.HasField("appended") else from_detail(outcome.error)
            entry.outcome = entry.outcome or errors.AmbiguousError("the node's outcome cannot be decoded by this client")
            entry.maybe_done |= isinstance(entry.outcome, errors.AmbiguousError)
        pending[:] = [entry for entry in pending if entry.rank()]

    async def send(_: Node, connection: Connection, header: str, deadline: float, info: AttemptInfo | None) -> None:
        # The node gets three quarters of the time, so that the outcomes that it has can arrive before the deadline.
        timeout_ms = max(1, int((deadline - time.monotonic()) * 750))
        request = pb.BatchAppendRequest(appends=[e.request for e in pending], request_id=whole.request_id, timeout_ms=timeout_ms)
        try:
            if placed:
                note(await placed.send(connection, request, header, deadline, info))
            else:
                note(await connection.call(_BATCH_APPEND, request, header, deadline, info=info))
        except Exception as err:
            for entry in pending:
                entry.outcome, entry.maybe_done = None, entry.maybe_done or classify(err).maybe_done
            raise
        if pending and isinstance(worst := max(pending, key=_Entry.rank).outcome, Exception):
            raise worst

    call = Call(send, write=whole, id=whole.request_id, start=start)

    async def run(answer: pb.BatchAppendResponse | None) -> Exception | None:
        nonlocal had_turn
        had_turn = True
        for entry in entries:
            entry.maybe_done = call.maybe_done  # from attempts in a sequence
        if answer is not None:
            note(answer)
        if not pending or (answer is not None and caller.order and call.spent >= caller.order.timeout):
            return None
        call.maybe_done = any(entry.maybe_done for entry in pending)
        pending[:] = tried = _without_stuck(caller, pending, start)
        try:
            await caller.run(call)
        except Exception as err:
            if len(pending) == len(tried):
                raise
            _give_up(caller, pending)
            return err  # some streams have answered, so the writes behind the batch must not fail with it
        return None

    try:
        if caller.order and entries:
            placed = OrderedWrite(caller, caller.order, targets_of(whole), _BATCH_APPEND, whole, call)
        failure = await (placed.run(run) if placed else run(None))
    except Exception as err:
        failure = err
        for entry in () if had_turn else entries:
            entry.maybe_done = call.maybe_done
    call_id = failure.call_id if isinstance(failure, errors.VipkvError) else None
    # Whether an append is in doubt is decided for each one.
    if isinstance(failure, errors.AmbiguousError) and isinstance(failure.__cause__, Exception):
        failure = failure.__cause__
    results = [entry.result(failure or errors.VipkvError("the append has no outcome")) for entry in entries]
    return [with_call_id(result, call_id) if isinstance(result, errors.VipkvError) else result for result in results]
