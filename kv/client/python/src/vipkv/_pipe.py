"""A pipe carries many small calls on one gRPC stream, at a fraction of the cost of unary calls. See pipe.proto."""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Literal

import grpc

from vipkv._arrival import AnswerTimer, Arrivals, Patience
from vipkv._call_info import AttemptInfo, with_call_id
from vipkv._gate import Gate
from vipkv._retry import is_unreachable
from vipkv._status import from_status
from vipkv.errors import DeadlineExceededError, UnavailableError
from vipkv.v1 import kv_pb2
from vipkv.v1 import pipe_pb2 as pb

Spawn = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
OnGeneration = Callable[[str, int], None]  # gets the header of a paired tenant's call, and the generation in its answer

_CALLS_MAX = 1024  # the node ends a pipe with more calls in progress
_REQUEST_BYTES_MAX = 32 << 10  # a larger request would delay the calls behind it
_BATCH_BYTES = 256 << 10
_IDLE_SECONDS = 2  # an open pipe takes a place at the node, so an idle one is closed
# A message costs gRPC about as much as a unary call. So while most calls are at the node, new ones wait this long for a batch.
_LINGER_SECONDS = 0.001
_PROBE_ID = 0


@dataclass(slots=True)
class _Call:
    id: int
    method: str
    request: bytes
    header: str
    deadline: float
    info: AttemptInfo | None
    answer: asyncio.Future[bytes]
    position: int = 0
    sent: bool = False
    parts: tuple[bytes, ...] = ()

    def fail(self, err: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(err)

    def expire(self, call_id: str | None = None) -> None:
        self.fail(with_call_id(DeadlineExceededError("no answer in time"), call_id))


class Pipe:
    """The cluster must have accepted `header` just now, or one bad credential could keep the pipe shut for all."""

    def __init__(
        self, channel: Any, header: str, arrivals: Arrivals, gate: Gate, spawn: Spawn, on_end: Callable[[], None], served: OnGeneration
    ) -> None:
        self.replace_at = math.inf  # the time after which another pipe may replace this one
        self._state: Literal["opening", "open", "closing", "ended"] = "opening"
        self._calls: dict[int, _Call] = {}  # a call that was sent counts until its last answer, also if nobody waits for it
        self._unsent: deque[_Call] = deque()
        self._cancelled: list[int] = []
        self._last_id = _PROBE_ID
        self._sequence_calls_max = 0  # what the node wants in progress with a sequence; 0 until it has said that it keeps their order
        self._channel = channel
        self._arrivals = arrivals
        self._gate = gate
        self._on_end = on_end
        self._served = served
        self._loop = asyncio.get_running_loop()
        self._wake = asyncio.Event()
        self._linger: asyncio.TimerHandle | None = None
        self._idle = self._loop.call_later(_IDLE_SECONDS, self._close_if_idle, self._last_id)
        stub = channel.stream_stream("/vipkv.v1.Pipe/Share", pb.Calls.SerializeToString, self._decode)
        self._stream: Any = stub(metadata=(("authorization", header),))
        self._tasks = [spawn(self._read()), spawn(self._write(header))]
        self._tasks[0].add_done_callback(lambda _: self._end("CANCELLED"))

    def accepts(self, request: bytes) -> bool:
        return self._state == "open" and len(self._calls) < _CALLS_MAX and len(request) <= _REQUEST_BYTES_MAX

    def sequence_room(self) -> int:
        """Return how many calls may be added as a sequence."""
        return self._sequence_calls_max - len(self._calls)

    def call_in_sequence(
        self, method: str, request: bytes, header: str, deadline: float, info: AttemptInfo | None, position: int
    ) -> asyncio.Future[bytes]:
        """The call is sent even if it is given up, or the next one would seem to follow another call."""
        call = self._add(method, request, header, deadline, info)
        call.position = position
        timer = AnswerTimer(self._arrivals, deadline, None, call.expire)
        call.answer.add_done_callback(lambda _: timer.cancel())
        return call.answer

    def _add(self, method: str, request: bytes, header: str, deadline: float, info: AttemptInfo | None) -> _Call:
        self._last_id += 1
        call = self._calls[self._last_id] = _Call(self._last_id, method, request, header, deadline, info, self._loop.create_future())
        self._unsent.append(call)
        if 2 * len(self._unsent) >= len(self._calls):
            self._wake.set()
        elif self._linger is None:
            self._linger = self._loop.call_later(_LINGER_SECONDS, self._wake.set)
        return call

    async def call(
        self, method: str, request: bytes, header: str, deadline: float, patience: Patience | None, info: AttemptInfo | None
    ) -> bytes:
        call = self._add(method, request, header, deadline, info)
        timer = AnswerTimer(self._arrivals, deadline, patience, call.expire)
        try:
            return await call.answer
        except asyncio.CancelledError:  # the node knows of a timeout by itself
            if call.sent:
                self._cancelled.append(call.id)
                self._wake.set()
            raise
        finally:
            timer.cancel()
            if not call.sent:
                self._calls.pop(call.id, None)

    async def _write(self, header: str) -> None:
        """Its error needs no handling, because the reader learns the reason."""
        # gRPC reports the headers of a refused stream like those of an accepted one. So the pipe is open with its first answer.
        locate = kv_pb2.LocateRequest(limit=1).SerializeToString()
        await self._stream.write(
            pb.Calls(calls=[pb.Call(id=_PROBE_ID, method="/vipkv.v1.KV/Locate", request=locate, authorization=header)])
        )
        previous = None
        while True:
            await self._wake.wait()
            if self._linger:
                self._linger.cancel()
                self._linger = None
            now = time.monotonic()
            message = self._take_batch(now)
            if not self._unsent:
                self._wake.clear()
            if message.calls:
                message.gap_ns, previous = 0 if previous is None else max(1, int((now - previous) * 1e9)), now
                await self._stream.write(message)

    def _take_batch(self, now: float) -> pb.Calls:
        message, size = pb.Calls(calls=[pb.Call(id=call_id) for call_id in self._cancelled if call_id in self._calls]), 0
        self._cancelled.clear()
        add = message.calls.add
        while self._unsent and size < _BATCH_BYTES:
            call = self._unsent.popleft()
            if call.position or not call.answer.done():
                timeout_ms = max(1, math.ceil((call.deadline - now) * 1000))
                added = add(id=call.id, method=call.method, timeout_ms=timeout_ms, request=call.request, authorization=call.header)
                if shed := self._gate.take_unsent(call.header):
                    added.unsent = shed
                if self._gate.take_late():
                    added.late = True
                if call.position:
                    added.position = call.position
                if call.info:
                    added.attempt, added.traceparent = call.info
                call.sent = True
                size += len(call.request) + len(call.header)
        return message

    def _decode(self, encoded: bytes) -> pb.Answers:
        self._arrivals.received(len(encoded))
        return pb.Answers.FromString(encoded)

    async def _read(self) -> None:
        try:
            while (message := await self._stream.read()) is not grpc.aio.EOF:
                if self._state == "opening":
                    self._state = "open"
                self._sequence_calls_max = min(message.window or _CALLS_MAX, _CALLS_MAX) if message.sequences else 0
                self._gate.advise(self._channel, message.window)
                for answer in message.answers:
                    self._receive(answer)
                if message.closing:
                    self._state, self.replace_at = "closing", 0
                if self._state == "closing" and not self._calls:
                    break
            self._end("OK")
        except grpc.aio.AioRpcError as err:
            self._end(err.code().name)

    def _receive(self, answer: pb.Answer) -> None:
        call = self._calls.get(answer.id)
        if call is None:  # the probe
            return
        if answer.more:
            call.parts += (answer.response,)
            return
        del self._calls[call.id]
        if answer.generation:
            self._served(call.header, answer.generation)
        if answer.status:
            # The node gives a call up at its deadline. That is a timeout, also if the client has waited for longer.
            if is_unreachable(err := from_status(answer.status)) and time.monotonic() >= call.deadline:
                call.expire(err.call_id)
            else:
                call.fail(err)
        elif not call.answer.done():
            call.answer.set_result(b"".join((*call.parts, answer.response)))

    def _close_if_idle(self, last_id: int) -> None:
        if self._calls or self._last_id != last_id:
            self._idle = self._loop.call_later(_IDLE_SECONDS, self._close_if_idle, self._last_id)
        else:
            self.replace_at = 0
            self._end("OK")

    def _end(self, code: str) -> None:
        """The error may concern the tenant that opened the pipe, so the calls learn only its code."""
        if self._state == "ended":
            return
        self._state = "ended"
        refused = code in ("UNIMPLEMENTED", "RESOURCE_EXHAUSTED")
        self.replace_at = min(self.replace_at, time.monotonic() + (30 if refused else 1))
        self._idle.cancel()
        self._stream.cancel()
        for task in self._tasks:
            task.cancel()
        for call in self._calls.values():
            call.fail(UnavailableError(f"the connection ended before the answer: {code}"))
        self._calls.clear()
        self._on_end()
