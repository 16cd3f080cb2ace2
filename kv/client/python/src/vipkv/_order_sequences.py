"""With one request in flight, a target would take only one write for each round trip.

So the first attempt of a write takes the waiting writes behind it along, as a sequence on a pipe, whose order the node keeps (see
Call.position in pipe.proto). Each of these followers has its own request id and answer. If that is not final, it makes its own
attempts when it has its turn.
"""

import asyncio
import functools
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from google.protobuf.message import Message

from vipkv import errors
from vipkv._call_info import AttemptInfo, active_traceparent, with_call_id
from vipkv._order import WriteOrder
from vipkv._order_targets import Targets
from vipkv._pipe import Pipe
from vipkv._pool import Connection, M, Method
from vipkv._retry import ambiguous, classify

if TYPE_CHECKING:
    from vipkv._caller import Call, Caller

T = TypeVar("T")

_SKIPPED = "skipped in its sequence"  # the reason for a call that the node has not carried out, because of those before it
_SEQUENCE_BYTES_MAX = 1 << 20


@dataclass(slots=True)
class Sequence:
    """The calls that one attempt has put on a pipe."""

    pipe: Pipe
    deadline: float
    size: int
    length: int = 1
    broken: bool = False  # a follower has failed


class OrderedWrite(Generic[M]):
    """A write that has a place in the order. Nothing may be awaited between the application's call and the constructor."""

    def __init__(
        self, caller: "Caller", order: WriteOrder, targets: Targets, method: Method[M], request: Message, call: "Call[Any]"
    ) -> None:
        caller.pool.check_loop()
        self.before_sending: Callable[[], None] | None = None  # completes the request; None once that is done
        self._caller, self._order, self._method, self._request, self._call = caller, order, method, request, call
        call.start, call.traceparent = caller.start_call(), active_traceparent()
        self._generation = call.start.generation
        self._following: asyncio.Event | None = None  # signals the end of the attempt as a follower that is in progress
        self._response: bytes | None = None
        self._refusal: errors.VipkvError | None = None
        self._may_lead = True
        self.place = order.enter(caller.writer, targets)
        self.place.follow = self._follow

    async def run(self, finish: Callable[[M | None], Awaitable[T]]) -> T:
        """Call `finish` when the write has its turn, with any response that it has got as a follower."""
        call, had_turn = self._call, False

        async def finish_after(spent: float) -> T:
            nonlocal had_turn
            had_turn, began = True, time.monotonic()
            await self._await_following()
            if self._refusal:
                raise with_call_id(self._refusal, call.call_id)
            self._complete()
            call.began = time.monotonic()
            call.spent = spent + call.began - began if self.place.first else 0
            return await finish(None if self._response is None else self._method.response.FromString(self._response))

        try:
            return await self._order.run(self.place, finish_after)
        except Exception as err:
            if had_turn:
                raise
            await self._await_following()
            if self._response is not None or self._refusal:
                return await finish_after(self._order.timeout)  # it has lost its place, so it gets no attempt
            if call.maybe_done:
                raise with_call_id(ambiguous(err), call.call_id) from err
            raise

    async def send(self, connection: Connection, request: Message, header: str, deadline: float, info: AttemptInfo | None) -> M:
        """Make an attempt, if possible with the writes behind it. A retry takes none along, since it would leave more in doubt."""
        may_lead, self._may_lead = self._may_lead, False
        pipe = connection.pipe_for_sequence() if may_lead and self.place.is_followed() else None
        if not pipe or pipe.sequence_room() < 2 or not pipe.accepts(encoded := request.SerializeToString()):
            return await connection.call(self._method, request, header, deadline, info=info)
        answer = pipe.call_in_sequence(self._method.path, encoded, header, deadline, info, 1)
        self._order.take_followers(self.place, Sequence(pipe, deadline, len(encoded)))
        return self._method.response.FromString(await answer)

    def _complete(self) -> None:
        if complete := self.before_sending:
            self.before_sending = None
            complete()

    async def _await_following(self) -> None:
        if self._following:
            await self._following.wait()

    def _follow(self, sequence: Sequence) -> bool:
        call, pipe, pool = self._call, sequence.pipe, self._caller.pool
        if (
            self._following
            or self._response is not None
            or self._refusal
            or pipe.sequence_room() < 1
            or sequence.size >= _SEQUENCE_BYTES_MAX
        ):
            return False
        header = self._caller.ready_authorization()
        if not header or (call.id is not None and not call.id.id and pool.clock.offset is None):
            return False
        self._complete()
        now = call.began = time.monotonic()
        call.spent = now - self.place.began
        if call.id is not None:
            call.id.generation = self._generation
        if not pipe.accepts(self._request.SerializeToString()):
            return False
        call.stamp(pool)
        encoded = self._request.SerializeToString()
        sequence.length += 1
        sequence.size += len(encoded)
        answer = pipe.call_in_sequence(self._method.path, encoded, header, sequence.deadline, call.describe(now), sequence.length)
        self._following = asyncio.Event()
        answer.add_done_callback(functools.partial(self._note_answer, sequence, self._following))
        return True

    def _note_answer(self, sequence: Sequence, ended: asyncio.Event, answer: asyncio.Future[bytes]) -> None:
        ended.set()
        self._following, call = None, self._call
        if not isinstance(err := answer.exception(), errors.VipkvError):
            self._response = answer.result()
            self.place.lengthen_sequences()
            return
        if not sequence.broken:
            self.place.shorten_sequences(sequence.length)
        sequence.broken = True
        if isinstance(err, errors.ThrottledError) and err.reason == _SKIPPED:
            return
        verdict = classify(err)
        call.note_sent(err)
        call.maybe_done |= verdict.maybe_done
        # The retry loop may mend these two, with another credential, site or request id.
        mendable = isinstance(err, errors.UnauthenticatedError | errors.RequestOutsideWindowError)
        if not verdict.retry and not call.maybe_done and not mendable:
            self._refusal = err
