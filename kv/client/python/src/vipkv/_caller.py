"""The retry loop. Its invariants are those of the Go client:

I1. Once an attempt may have been executed, all further attempts have the same request id.
I2. After such an attempt, the call succeeds, or fails with an AmbiguousError, or with an error that proves that no attempt
    took effect. Only a cancellation passes unchanged.
I3. A credential is sent only to servers that were verified against the authority that it names.
"""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Generic, NamedTuple, TypeVar

from google.protobuf.message import Message

from vipkv import errors
from vipkv._arrival import Patience
from vipkv._backoff import Outage, jitter
from vipkv._call_info import WAIT_MIN_SECONDS, AttemptInfo, active_traceparent, new_call_id, with_call_id
from vipkv._credential import Bearer, Credential
from vipkv._gate import Outcome, Turn
from vipkv._order import WriteOrder
from vipkv._order_sequences import OrderedWrite
from vipkv._order_targets import targets_of
from vipkv._pool import Connection, M, Method, Node, Pool
from vipkv._retry import ambiguous, classify, is_overloaded, is_unreachable, proves_no_effect
from vipkv._retry_budget import RetryBudget
from vipkv._sites import is_unknown_here
from vipkv._slow_nodes import check_pace
from vipkv._types import time_of
from vipkv.v1 import kv_pb2
from vipkv.v1.conversations_pb2 import InboxRequest
from vipkv.v1.request_pb2 import RequestId
from vipkv.v1.watch_pb2 import ChangesRequest

T = TypeVar("T")

LOCATE = Method("KV/Locate", kv_pb2.LocateResponse)

# An attempt gets the time to send the large requests on its connection at this rate, because gRPC reports no progress.
_UPLOAD_BYTES_PER_SECOND, _LARGE_REQUEST_BYTES = 200_000, 32 << 10
# A waiting call is shed when the time until its deadline has fallen to this, or to half if that is less.
_SEND_MARGIN_SECONDS = 0.5
_BACKOFF_MAX_SECONDS = 0.5
_STANDBY_PAUSE_MAX_SECONDS = 0.1  # after a standby's refusal, so that a switch is noticed soon
_UNKNOWN_FAILURES = 1 << 20  # counted for a node that does not know the credential, so it is tried last
_RECHECK_REFUSALS = 8  # refusals by a standby after which such nodes are tried again
_OUTLIVED_SECONDS = 0.5  # if an attempt has waited at the node for this long before its token is refused, the token has run out
_SEEK_GAP_SECONDS = 0.5  # the least time between two questions of _seek_promotion

ON_RANGE_WAIT: ContextVar[Callable[[], None] | None] = ContextVar("on_range_wait", default=None)
"""Is called when a call begins to wait for a range without a leader. It should then hold nothing that other calls need."""


class _Leaderless(NamedTuple):
    """The range that a node has found without a leader."""

    error: errors.NotLeaderError
    outage: Outage
    only: Node | None  # that node, unless there were further refusals


class CallStart(NamedTuple):
    """What the client knew when the application made a call.

    By it, a node tells whether the call's numbers may be from before a promotion, a recovery or a replacement.
    """

    at: float
    generation: int


@dataclass(frozen=True, slots=True)
class Settings:
    timeout: float
    attempt_timeout: float
    order: WriteOrder | None  # None if writes may overtake each other


@dataclass(slots=True)
class Call(Generic[T]):
    """One call, with its state across the attempts."""

    send: Callable[[Node, Connection, str, float, AttemptInfo | None], Awaitable[T]]  # makes an attempt, with a header and a deadline
    write: Message | None = None  # the request, if it is a write
    id: RequestId | None = None  # the request's id; if it is empty, the first attempt fills it in
    extra: float = 0  # extends the timeouts of the call and of each attempt
    waits: bool = False  # the node may wait for something to happen before it answers
    gated: bool = True  # it takes a place in a node's window, unlike a call that waits, starts a watch or keeps work alive
    maybe_done: bool = False
    start: CallStart | None = None  # default: now
    spent: float = 0  # the part of the timeout that has passed in the wait for earlier writes
    size: int = 0  # of the request, if it is a write

    began: float = field(default_factory=time.monotonic)
    traceparent: str | None = None  # None: that of the task which makes the attempt
    call_id: str | None = None  # None until it is needed
    attempts: int = 0  # failed attempts that may have reached a node
    own_id: bool = False  # the client has made the id
    node: Node | None = None  # of the newest attempt
    connection: Connection | None = None
    header: str = ""
    authorization: str = ""  # the header with the tenant's generation
    other_site: bool = False  # a node has sent the call to the other site
    at_once: bool = False  # the next attempt needs no pause
    sent: bool = False  # the newest attempt may have left this process
    unserved: bool = False  # its error counts towards an outage
    failures: dict[Node, int] = field(default_factory=dict)
    timeouts: int = 0  # the attempt timeout doubles each time this has grown by Pool.round
    patience: float = 0  # added to it, for the doublings that the call misses while it waits for its turn
    pauses: int = 0
    recurring: int = 0
    renewed_credential: bool = False  # after a refusal, and nothing has shown since that the cluster accepts it
    waited: float = 0  # how much of its wait the newest attempt has spent at the node
    key_error: errors.KeyUnavailableError | None = None  # set if only timeouts have followed it
    leaderless: _Leaderless | None = None
    turn: Turn | None = None  # the place that the attempt in progress holds in a window
    token: RetryBudget | None = None  # the budget of which the attempt in progress holds a token
    _send_by: float | None = None

    def send_by(self, deadline: float) -> float:
        """Return the time after which the call no longer waits for an overloaded node. A large request keeps half of its time."""
        if self._send_by is None:
            half = (deadline - time.monotonic()) / 2
            self._send_by = deadline - (half if self.size > _LARGE_REQUEST_BYTES else min(half, _SEND_MARGIN_SECONDS))
        return self._send_by

    def stamp(self, pool: Pool) -> None:
        """Complete the request id for an attempt. One that the call has not made may be that of an earlier call, of unknown age."""
        if self.id is None:
            return
        now = time.monotonic()
        if not self.id.id:
            self.id.id, self.own_id = pool.clock.new_id(now - self.began), True
        age = now - (self.start.at if self.start else self.began)
        self.id.call_ms = 1 + min(int(age * 1000), 1 << 31) if self.own_id else 0

    def describe(self, now: float) -> AttemptInfo | None:
        """Describe the attempt that begins now, or return None if there is nothing to tell."""
        elapsed = now - (self.start.at if self.start and self.spent else self.began)
        attempt, traceparent = "", active_traceparent() if self.traceparent is None else self.traceparent
        if self.attempts or elapsed >= WAIT_MIN_SECONDS:
            self.call_id = self.call_id or new_call_id(self.id)
            attempt = f"{self.call_id};retries={self.attempts};elapsed={int(elapsed * 1000)}"
        return AttemptInfo(attempt, traceparent) if attempt or traceparent else None

    def note_sent(self, err: errors.VipkvError) -> None:
        """Count a failed attempt that may have reached a node, and adopt the id that the node has chosen."""
        self.attempts += 1
        self.call_id = err.call_id or self.call_id or new_call_id(self.id)

    def next_pause(self, err: Exception) -> float:
        if self.at_once:
            return 0
        longest = _STANDBY_PAUSE_MAX_SECONDS if isinstance(err, errors.NotPrimaryError) else _BACKOFF_MAX_SECONDS
        backoff, asked = min(0.01 * (1 << min(self.pauses, 10)), longest), classify(err).pause
        self.pauses += 1
        if self.maybe_done and is_overloaded(err):  # the outcome stays unknown until an attempt gets through
            asked = min(asked, _BACKOFF_MAX_SECONDS)
        spread = random.uniform(1, 1.25) if is_overloaded(err) else 1  # many calls were told the same time
        return max(jitter(backoff), asked) * spread

    def may_retry(self, of_pool: Outage) -> bool:
        """Report whether the outages of the pool and of the range allow a retry now, and count it if so. The first needs no turn."""
        if not self.unserved or self.at_once or self.pauses == 1:
            return True
        if self.leaderless is None:
            return of_pool.allows_retry()
        return self.leaderless.outage.is_due() and of_pool.allows_retry() and self.leaderless.outage.allows_retry()

    def leave_gate(self, outcome: Outcome) -> None:
        if self.turn:
            self.turn.gate.leave(self.turn, outcome)
            self.turn = None

    def end_attempt(self, outcome: Outcome) -> None:
        """Give up what the attempt holds."""
        self.leave_gate(outcome)
        if self.token and outcome != "shed":
            self.token.refund()
        self.token = None

    def final_error(self, last: Exception) -> Exception:
        """Return the error for the caller (I2). Only the node's answer proves anything about earlier attempts."""
        err = (self.key_error or last) if isinstance(last, errors.DeadlineExceededError) else last
        if self.leaderless and self.leaderless.outage.lasts() and (is_unreachable(last) or is_overloaded(last)):
            err = self.leaderless.error  # the last attempt may have gone to a node that is silent, or did not know yet
        in_doubt = self.maybe_done and self.write is not None and not (self.sent and proves_no_effect(err, self.write))
        final = ambiguous(err) if in_doubt else err
        return with_call_id(final, self.call_id) if self.attempts and isinstance(final, errors.VipkvError) else final


def _outcome_of(err: Exception) -> Outcome:
    if is_overloaded(err):
        return "shed"
    verdict = classify(err)
    return "failed" if verdict.retry or verdict.maybe_done else "answered"


class Caller:
    """Makes the calls of one credential."""

    def __init__(self, pool: Pool, settings: Settings, credential: Credential, root: Bearer | None = None) -> None:
        self.pool = pool
        self.order = settings.order
        # When a node fails, all loops of follow_inbox start again at once. They must neither crowd out other calls, nor hold
        # up the calls of the loops that are live, which take follow_turns.
        self.follow_starts = asyncio.Semaphore(32)
        self.follow_turns = asyncio.Semaphore(32)
        self._settings = settings
        self._seek_at, self._sought = 0.0, random.randrange(1024)
        self._bearer = Bearer(credential, pinned=not pool.plaintext and not pool.ca)
        self._root = root or self._bearer  # the credential given to `connect`, which decides what cluster the pool trusts

    def with_credential(self, credential: Credential) -> "Caller":
        return Caller(self.pool, self._settings, credential, self._root)

    @property
    def writer(self) -> Hashable:
        return self._bearer.writer

    def start_call(self) -> CallStart:
        return CallStart(time.monotonic(), self.pool.primaries.of(self._bearer.header).generation)

    async def read(self, method: Method[M], request: Message, wait_ms: int = 0, *, gated: bool = True) -> M:
        """Make a call that can be repeated at will."""
        until = 0.0

        def send(_: Node, connection: Connection, header: str, deadline: float, info: AttemptInfo | None) -> Awaitable[M]:
            return connection.call(method, request, header, deadline, patience, False, info)

        async def wait(_: Node, connection: Connection, header: str, deadline: float, info: AttemptInfo | None) -> M:
            """The wait begins with the first attempt, and later ones get what is left of it."""
            nonlocal until
            began = time.monotonic()
            until = until or began + wait_ms / 1000
            if isinstance(request, InboxRequest | ChangesRequest):
                request.wait_ms = max(1, round((until - began) * 1000))
            try:
                return await connection.call(method, request, header, deadline, patience, True, info)
            finally:
                call.waited = min(time.monotonic(), until) - began

        extra = min(wait_ms / 1000, 60)
        patience = Patience(time.monotonic() + self._settings.timeout + extra, self._settings.attempt_timeout)
        call = Call(wait, extra=extra, waits=True, gated=False) if wait_ms > 0 else Call(send, gated=gated)
        return await self.run(call)

    def ready_authorization(self) -> str | None:
        """Return the header for an attempt, unless that needs a wait for the credential."""
        bearer = self._bearer
        if time.monotonic() >= bearer.usable_until or bearer.authority != self.pool.authority:
            return None
        return self.pool.primaries.of(bearer.header).authorize(bearer.header)

    async def write(
        self,
        method: Method[M],
        request: Message,
        *,
        extra: float = 0,
        resumed: bool = False,
        start: CallStart | None = None,
        ordered: bool = True,
    ) -> M:
        """Make a call that changes data. `resumed` means that an earlier call has sent the request, with an unknown outcome.

        `start` is only for a call that is not `ordered`.
        """
        return await self.begin_write(method, request, extra=extra, resumed=resumed, start=start, ordered=ordered)[1]()

    def begin_write(
        self,
        method: Method[M],
        request: Message,
        *,
        extra: float = 0,
        resumed: bool = False,
        start: CallStart | None = None,
        ordered: bool = True,
    ) -> tuple[OrderedWrite[M] | None, Callable[[], Coroutine[None, None, M]]]:
        """Give a write its place in the order, if it needs one. Return that, and a function that does the rest of `write`."""

        def send(_: Node, connection: Connection, header: str, deadline: float, info: AttemptInfo | None) -> Awaitable[M]:
            if placed:
                return placed.send(connection, request, header, deadline, info)
            return connection.call(method, request, header, deadline, info=info)

        async def finish(answer: M | None) -> M:
            response: M = await self.run(call) if answer is None else answer
            if not getattr(response, "duplicate", True) and not isinstance(response, kv_pb2.NumberResponse):  # those may be old
                self.pool.clock.observe(time_of(getattr(response, "version", 0)))
            return response

        request_id = getattr(getattr(request, "append", request), "request_id", None)
        call = Call(send, write=request, id=request_id, extra=extra, maybe_done=resumed, start=start or self.start_call())
        targets = targets_of(request) if self.order and ordered else None
        placed = OrderedWrite(self, self.order, targets, method, request, call) if self.order and targets else None
        return placed, lambda: placed.run(finish) if placed else finish(None)

    async def run(self, call: Call[T]) -> T:
        """Make attempts until one succeeds, one fails for good, or the time is up."""
        self.pool.check_loop()
        deadline = time.monotonic() + self._settings.timeout + call.extra - call.spent
        if call.id is not None and not call.maybe_done:
            call.id.generation = (call.start or self.start_call()).generation
        call.size = 0 if call.write is None else call.write.ByteSize()
        while True:
            try:
                return await self._attempt(call, deadline)
            except Exception as caught:
                err = caught
            try:
                if not self._judge(call, err) or not await self._pause(call, err, deadline):
                    break
            except errors.ClosedError as closed:
                err = closed
                break
        raise call.final_error(err)

    async def _pause(self, call: Call[T], err: Exception, deadline: float) -> bool:
        """Wait before the next attempt, and return False if no time is left for one."""
        # An attempt with little time left would add to an overload. But one that can end the doubt about a write is worth sending.
        shed = is_overloaded(err) and not call.maybe_done
        refused = call.other_site and not call.maybe_done  # a timeout would hide that
        until = call.send_by(deadline) if shed or refused else deadline
        budget = call.node.retries if shed and call.gated and call.node else None
        while time.monotonic() + (pause := call.next_pause(err)) < until:
            await self.pool.sleep(pause)
            if call.may_retry(self.pool.outage) and (budget is None or budget.take()):
                call.token = budget
                return True
            if isinstance(err, errors.DeadlineExceededError):
                call.patience += pause / 2
        return False

    async def _attempt(self, call: Call[T], deadline: float) -> T:
        pool = self.pool
        outcome: Outcome = "failed"
        call.sent, call.at_once, call.node, call.connection = False, False, None, None
        try:
            node = call.node = await self._choose_node(call, deadline)
            header = call.authorization
            limit = self._settings.attempt_timeout * (1 << min(call.timeouts // pool.round, 6)) + call.patience + call.extra
            needs_time = call.id is not None and not call.id.id
            if call.failures or not call.gated:
                await node.await_spare(min(deadline, time.monotonic() + self._settings.attempt_timeout / 2))
            while True:  # nothing is awaited between finding room on a connection and taking it
                now = time.monotonic()
                connection = call.connection = node.available()
                if connection is None:
                    await pool.share(node.connect(), min(deadline, now + limit))
                elif needs_time and pool.clock.offset is None:
                    await self._ask_for_time(connection, header, min(deadline, now + limit))
                    needs_time = False
                else:
                    break
            call.stamp(pool)
            connection.uploads += (upload := call.size if call.size > _LARGE_REQUEST_BYTES else 0)
            shared = min(connection.uploads / _UPLOAD_BYTES_PER_SECOND, (deadline - now) / 2)  # the other half is for another node
            limit += max(shared, call.size / _UPLOAD_BYTES_PER_SECOND if len(pool.nodes) == 1 else 0)
            call.sent = True
            try:
                answer = await call.send(node, connection, header, min(deadline, now + limit), call.describe(now))
            finally:
                connection.uploads -= upload
            node.answered(connection)
            node.avoid_until = 0
            pool.outage.end()
            if call.leaderless:
                call.leaderless.outage.end()
                if call.leaderless.only and call.leaderless.only is not node:
                    pool.move(call.leaderless.only, node)  # that node may be cut off
            if call.other_site or (call.failures and pool.primaries.of(header).node):
                pool.primaries.served(node, header, 0)
            self.check_pace(node, header)
            outcome = "answered"
            return answer
        except asyncio.CancelledError:
            # A caller who cancels before the attempt timeout must get away from a bad node too.
            if call.connection and not call.waits and not self._answers(call.connection):
                call.connection.cancelled_seconds += time.monotonic() - now
                if call.connection.cancelled_seconds >= self._settings.attempt_timeout:
                    pool.avoid(node)
                    node.suspect(call.connection, "silent")
            raise
        except errors.VipkvError as err:
            if call.sent:
                outcome = _outcome_of(err)
                call.note_sent(err)
            raise
        finally:
            call.end_attempt(outcome)  # the next call at the gate runs only after _judge, so it avoids a bad node

    def check_pace(self, node: Node, header: str) -> None:
        """Leave a node that has just served the credential, if it turns out to be slow."""
        check_pace(self.pool, node, header, self._probe)

    async def _choose_node(self, call: Call[T], deadline: float) -> Node:
        """Get a valid credential for an attempt, pick its node, and wait for a turn there."""
        pool, bearer = self.pool, self._bearer
        while True:  # during a wait, the token may have run out, or the node may have fallen silent
            pool.check_open()
            if time.monotonic() >= bearer.renew_at:
                renewal = bearer.renew(pool.spawn)
                if time.monotonic() >= bearer.usable_until:
                    await pool.share(renewal, deadline)
            if bearer.authority != pool.authority:
                await self._check_authority(deadline)
            primary = pool.primaries.of(bearer.header)
            call.header, call.authorization = bearer.header, primary.authorize(bearer.header)
            node = pool.pick(call.failures, time.monotonic(), primary.node)
            if not call.gated or (call.turn and call.turn.gate is node.gate):
                return node
            call.leave_gate("failed")
            call.turn = node.gate.try_enter(call.authorization)
            if call.turn:
                return node
            call.turn = await node.gate.wait(call.authorization, call.send_by(deadline) - time.monotonic())

    def _answers(self, connection: Connection | None) -> bool:
        """Report whether another call has just succeeded on the connection."""
        return connection is not None and time.monotonic() - connection.last_answer < self._settings.attempt_timeout / 6

    async def _check_authority(self, deadline: float) -> None:
        """Fail unless the credential names the authority by which the pool verifies its nodes (I3)."""
        if not self._root.authority:
            await self.pool.share(self._root.renew(self.pool.spawn), deadline)
        self.pool.authority = self.pool.authority or self._root.authority
        if self._bearer.authority != self.pool.authority:
            raise errors.UnauthenticatedError(
                "the credential is for another cluster, or names another certificate authority than the one with which "
                "the client was connected: call connect() for it"
            )

    async def _ask_for_time(self, connection: Connection, header: str, deadline: float) -> None:
        """If the node refuses to tell the time, the id has this machine's, and the refusal of a wrong id corrects that."""
        pool = self.pool

        async def ask() -> None:
            try:
                located = await connection.call(LOCATE, kv_pb2.LocateRequest(limit=1), header, deadline)
                pool.clock.observe(located.now_ms)
                pool.note_nodes([name for route in located.ranges for name in route.replica_endpoints])
            except errors.VipkvError as err:
                if classify(err).silent:
                    raise

        if pool.clock.asking is None or pool.clock.asking.done():
            pool.clock.asking = pool.spawn(ask())
        await pool.share(pool.clock.asking, deadline)

    def _judge(self, call: Call[T], err: Exception) -> bool:
        """Take note of an attempt's error, and report whether another attempt may succeed."""
        verdict, pool, node = classify(err), self.pool, call.node
        timeout = isinstance(err, errors.DeadlineExceededError)
        call.maybe_done |= call.sent and verdict.maybe_done and call.write is not None
        if not timeout:
            call.key_error = err if isinstance(err, errors.KeyUnavailableError) else None
        if node is None:
            return False
        other_site = self._tries_other_site(call, node, err)
        self._note_failure(call, node, err, other_site)
        if other_site:
            return True
        if isinstance(err, errors.RequestOutsideWindowError):
            pool.clock.observe(err.now_ms)
            if call.id is not None and call.own_id and not call.maybe_done and not err.client_id:  # I1
                age = time.monotonic() - call.began if err.issued_ms > err.now_ms else 0
                call.id.id, verdict.retry = pool.clock.new_id(age), True
            elif call.write is not None and not err.client_id and 0 < err.issued_ms - err.now_ms <= 5000:
                verdict.retry = True  # after a failover, timestamps can stand still for seconds
        if (call.sent and call.waited >= _OUTLIVED_SECONDS) or isinstance(err, errors.NotLeaderError):
            call.renewed_credential = False
        if isinstance(err, errors.UnauthenticatedError) and not call.renewed_credential:
            verdict.retry = call.renewed_credential = self._bearer.refused(call.header)
        # A node that answers other calls is busy rather than down, so it gets the call again, with twice the time.
        answers = self._answers(call.connection)
        busy = timeout and answers
        if timeout:
            call.timeouts += pool.round + 1 if busy else 1
        if call.connection and is_unreachable(err) and not answers:
            node.suspect(call.connection, "silent")
        if verdict.silent and not busy:
            pool.avoid(node)
        if not busy and not verdict.pause:
            call.failures[node] = call.failures.get(node, 0) + 1
        call.recurring += verdict.likely_to_recur
        return verdict.retry and call.recurring < 3

    def _note_failure(self, call: Call[T], node: Node, err: Exception, other_site: bool) -> None:
        """Tell the node and the pool's outage of an attempt's error, and set `call.unserved`."""
        call.unserved = call.sent and (other_site or is_unreachable(err) or is_overloaded(err))
        if call.unserved:
            self.pool.outage.failed()
        elif call.sent and not classify(err).retry:
            self.pool.outage.end()
        if isinstance(err, errors.NotLeaderError):
            call.leaderless = _Leaderless(err, self.pool.outage_of(err.range_id), None if call.leaderless else node)
            call.leaderless.outage.failed()
            if on_range_wait := ON_RANGE_WAIT.get():
                on_range_wait()
        elif not classify(err).maybe_done and not is_overloaded(err):
            call.leaderless = None
        if call.connection and is_overloaded(err):
            node.answered(call.connection)
        if call.connection and other_site and not call.at_once:  # no other endpoint has served the call either
            node.suspect(call.connection, "standby")
        if isinstance(err, errors.ThrottledError) and err.standby_behind and time.monotonic() >= self._seek_at:
            self._seek_at = time.monotonic() + _SEEK_GAP_SECONDS
            self.pool.spawn(self._seek_promotion(node, call.authorization))

    async def _seek_promotion(self, primary: Node, header: str) -> None:
        """Ask the next endpoint for the tenant's generation, because the primary has lost its standby, which may have been promoted.

        It sends a read, so that a silent site leaves no write in doubt.
        """
        nodes = self.pool.nodes
        self._sought += 2 if nodes[(self._sought + 1) % len(nodes)] is primary else 1
        if (node := nodes[self._sought % len(nodes)]) is not primary:
            await self._probe(node, header)

    async def _probe(self, node: Node, header: str, on: Connection | None = None) -> kv_pb2.LocateResponse:
        """Send one Locate to a node, apart from any call."""
        deadline = time.monotonic() + self._settings.attempt_timeout
        if not on and not node.available():
            await self.pool.share(node.connect(), deadline)
        if not (connection := on or node.available()):
            raise errors.UnavailableError("the connection has ended")
        return await connection.call(LOCATE, kv_pb2.LocateRequest(limit=1), header, deadline)

    def _tries_other_site(self, call: Call[T], node: Node, err: Exception) -> bool:
        """Report whether the node's cluster does not serve the tenant, and another endpoint may."""
        unknown = is_unknown_here(err)
        if not unknown and not isinstance(err, errors.NotPrimaryError):
            return False
        before = call.failures.get(node, 0)
        call.failures[node] = _UNKNOWN_FAILURES if unknown else before + 1
        if not unknown and (before + 1) % _RECHECK_REFUSALS == 0:
            call.failures = {other: n for other, n in call.failures.items() if n < _UNKNOWN_FAILURES}
        call.other_site, call.at_once = True, before == 0
        if any(call.failures.get(other, 0) < _UNKNOWN_FAILURES for other in self.pool.nodes):
            return True
        call.failures.clear()  # a renewed credential may be known anywhere
        return False
