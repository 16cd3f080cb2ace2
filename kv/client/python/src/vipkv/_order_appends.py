"""Appends that wait and cannot have different outcomes become one request. That costs less than a sequence, and needs no pipe."""

import asyncio
import copy
import time

from vipkv._caller import Caller
from vipkv._order import Place, WriteOrder
from vipkv._order_targets import stream_target
from vipkv._pool import Method
from vipkv.v1 import streams_pb2 as pb

_APPEND = Method("Streams/Append", pb.AppendResponse)

_RECORDS_MAX, _BYTES_MAX = 100, 28 << 10  # a group stays far below the limits of a request, and fits on a pipe
_OPEN_SHARE = 0.1  # a group has the timeout of its first append, so it takes others only during this part of it


class _Group:
    """Consecutive appends. A task of its own sends them, so that cancelling one does not end the others."""

    def __init__(self, caller: Caller, order: WriteOrder, stream: bytes) -> None:
        self._order, self._request = order, pb.AppendRequest(stream=stream)
        self._appends: dict[asyncio.Future[pb.AppendResponse], pb.AppendRequest] = {}  # without those that were cancelled
        self._records = self._bytes = 0
        self._sent: dict[asyncio.Future[pb.AppendResponse], pb.AppendRequest] | None = None
        placed, write = caller.begin_write(_APPEND, self._request)
        assert placed  # the caller has an order
        self.place, placed.before_sending = placed.place, self._close
        self.task = asyncio.create_task(write())
        self.task.add_done_callback(self._end)

    def takes(self, request: pb.AppendRequest) -> bool:
        waits = self._appends and self.place.blocked and self._sent is None
        is_open = waits and time.monotonic() - self.place.began < _OPEN_SHARE * self._order.timeout
        return bool(is_open) and self._records + len(request.records) <= _RECORDS_MAX and self._bytes + request.ByteSize() <= _BYTES_MAX

    async def join(self, request: pb.AppendRequest) -> pb.AppendResponse:
        outcome: asyncio.Future[pb.AppendResponse] = asyncio.get_running_loop().create_future()
        self._appends[outcome] = request
        self._records += len(request.records)
        self._bytes += request.ByteSize()
        try:
            return await outcome
        finally:
            del self._appends[outcome]
            if not self._appends:
                self.task.cancel()

    def _close(self) -> None:
        self._sent = dict(self._appends)
        self._request.records.extend(record for append in self._sent.values() for record in append.records)

    def _share(self, answer: pb.AppendResponse) -> None:
        for outcome, append in (self._sent or {}).items():
            answer.last_seq = answer.first_seq + len(append.records) - 1
            if not outcome.done():
                outcome.set_result(copy.deepcopy(answer))
            answer.first_seq = answer.last_seq + 1

    def _end(self, task: asyncio.Task[pb.AppendResponse]) -> None:
        self._order.leave(self.place)  # a task that is cancelled before its start runs no code
        err = None if task.cancelled() else task.exception()
        if not err and not task.cancelled():
            self._share(task.result())
        for outcome in self._appends:
            if err and not outcome.done():
                outcome.set_exception(err)
            elif task.cancelled():
                outcome.cancel()


class Appender:
    """Makes the appends of one credential."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._groups: dict[Place, _Group] = {}

    async def append(self, request: pb.AppendRequest) -> pb.AppendResponse:
        caller, order = self._caller, self._caller.order
        last = order.last(caller.writer, stream_target(request.stream)) if order else None
        if not order or not last or not _is_plain(request):
            return await caller.write(_APPEND, request)
        caller.pool.check_loop()
        group = self._groups.get(last)
        if not group or not group.takes(request):
            group = _Group(caller, order, request.stream)
            self._groups[place := group.place] = group
            group.task.add_done_callback(lambda _: self._groups.pop(place))
        return await group.join(request)


def _is_plain(request: pb.AppendRequest) -> bool:
    """Report whether an append has nothing that could give it another outcome than its neighbours."""
    if request.HasField("expect_last_seq") or request.expect_epoch or request.request_id.id or not request.records:
        return False
    return not any(record.client_id or record.client_id_ms for record in request.records)
