"""The connections to a cluster's nodes, which all clients from one call of `connect` share."""

import asyncio
import contextlib
import functools
import ipaddress
import logging
import math
import os
import re
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Generic, Literal, TypeVar

import grpc
from google.protobuf.message import Message

from vipkv._addresses import Addresses
from vipkv._arrival import AnswerTimer, Arrivals, Patience
from vipkv._backoff import Backoff, Outage, SpareBudget, jitter
from vipkv._call_info import AttemptInfo
from vipkv._fork import claim_process
from vipkv._gate import Gate
from vipkv._pipe import Pipe
from vipkv._retry_budget import RetryBudget
from vipkv._sites import Primaries, generation_in
from vipkv._status import from_rpc, invalid
from vipkv._trust import Address, explain_refusal, fetch_roots
from vipkv.errors import ClosedError, DeadlineExceededError, UnavailableError, UntrustedServerError, VipkvError

M = TypeVar("M", bound=Message)
Suspicion = Literal["silent", "standby"]
OnStall = Callable[[VipkvError], object]

_CALLS_MAX = 1000  # a node serves 1,024 calls on a connection, and further ones would wait without an error
_CONNECT_SECONDS = 30
_RECONNECT_MIN_SECONDS, _RECONNECT_MAX_SECONDS = 0.1, 1.5  # how long a failure to connect is remembered
_CONNECT_AGAIN_SECONDS = 2  # within this time, another attempt to connect may begin beside those in progress; each of those doubles it
# During a switch, both sites refuse for a moment. So a client with several endpoints lets this many gaps of its budget pass first.
_SWITCH_GAPS = 2
# So many endpoints are taken for the addresses of nodes, unless a route shows otherwise. A spare then leads to the same node, and only
# slows it. But some may be balancers after all, or names that have moved, so spares begin after a long outage.
_NODE_ENDPOINTS_MIN, _NODE_SPARES_AFTER_SECONDS = 3, 30
_STALL_REPORT_GAP_SECONDS = 10
_SPENT_MAX = 8  # how many connections to one endpoint may stay open only for their calls and watches in progress
_AVOID_SECONDS = 1  # how long other nodes are preferred to one that has not answered
_RANGE_OUTAGES_MAX = 4096  # bounds the ranges of which a pool remembers an outage
_STATE = grpc.ChannelConnectivity
_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", 32 << 20),
    ("grpc.max_send_message_length", -1),  # the node's TooLarge proves that a write had no effect, and gRPC's error does not
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),  # or gRPC would wait a minute, whatever the keepalive timeout
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.use_local_subchannel_pool", 1),
]


class Method(Generic[M]):
    """A unary RPC."""

    def __init__(self, name: str, response: type[M]) -> None:
        self.path = f"/vipkv.v1.{name}"
        self.response = response


class Connection:
    """One established connection. It is not used again after it has broken, so a request that found none was not sent."""

    def __init__(self, channel: Any, pool: "Pool", node: "Node", ip: str) -> None:
        self.channel = channel
        self.ip = ip
        self.uploads = 0  # the bytes of the large requests in progress
        self.calls = 0  # in progress; each ends with `leave`
        self.closed = False
        self.last_answer = -math.inf
        self.cancelled_seconds = 0.0  # how long the calls that were cancelled since the last answer had waited, together
        self._pool = pool
        self._gate = node.gate
        self._served = functools.partial(pool.primaries.served, node)
        self._retired = False
        self._arrivals = Arrivals()
        self._stubs: dict[tuple[str, bool], Any] = {}
        self._pipe: Pipe | None = None
        self._wants_pipe = False  # writes wait that could be sent as a sequence

    def is_ready(self) -> bool:
        return not self._retired and not self.closed and self.channel.get_state() is _STATE.READY

    def retire(self) -> None:
        """Make further calls use another connection. Calls in progress go on."""
        self._retired = True
        self._close_if_drained()

    def leave(self) -> None:
        self.calls -= 1
        self._close_if_drained()

    def _close_if_drained(self) -> None:
        if self._retired and not self.calls and not self.closed:
            self._pool.spawn(self.close())

    async def call(
        self,
        method: Method[M],
        request: Message,
        header: str,
        deadline: float,
        patience: Patience | None = None,
        waits: bool = False,
        info: AttemptInfo | None = None,
    ) -> M:
        """Use the pipe if that accepts the call. One that waits at the node would take a place there for too long."""
        encoded = request.SerializeToString()
        if self._pipe and not waits and self._pipe.accepts(encoded):
            return method.response.FromString(await self._pipe.call(method.path, encoded, header, deadline, patience, info))
        response = await self._unary(method.path, encoded, header, deadline, patience, info)
        # A pipe pays only while calls overlap.
        overlap, self._wants_pipe = self.calls or self._wants_pipe, False
        if overlap and not waits and (not self._pipe or time.monotonic() >= self._pipe.replace_at) and self.has_room():
            self._pipe = Pipe(self.channel, header, self._arrivals, self._gate, self._pool.spawn, self.leave, self._served)
            self.calls += 1
        return method.response.FromString(response)

    def pipe_for_sequence(self) -> Pipe | None:
        """Return the newest pipe. If that is missing or has ended, the next unary call that succeeds opens one."""
        self._wants_pipe = True
        return self._pipe

    def has_room(self) -> bool:
        return self.calls < _CALLS_MAX and self.is_ready()

    async def _unary(
        self, path: str, request: bytes, header: str, deadline: float, patience: Patience | None, info: AttemptInfo | None
    ) -> bytes:
        stub = self._stubs.get(key := (path, patience is None))
        if stub is None:
            # Both are the same on the wire, but gRPC reports the headers of a stream before its first message is complete.
            stub = self._stubs[key] = (self.channel.unary_stream if patience else self.channel.unary_unary)(path)
        self.calls += 1
        try:
            timeout = max((patience.until if patience else deadline) - time.monotonic(), 0.001)
            call = stub(request, timeout=timeout, metadata=(("authorization", header), *(info.headers() if info else ())))
            response: bytes = await (self._read_answer(call, deadline, patience) if patience else call)
            if generation := generation_in(await call.initial_metadata()):
                self._served(header, generation)
        except grpc.aio.AioRpcError as err:
            if generation := generation_in(err.initial_metadata()):
                self._served(header, generation)
            raise from_rpc(err) from None
        except (asyncio.CancelledError, grpc.aio.UsageError):
            task = asyncio.current_task()
            if not self.closed or (task and task.cancelling()):
                raise
            # That is how gRPC ends the calls of a closed channel.
            raise ClosedError("the client is closed") if self._pool.closed else UnavailableError("the connection has ended") from None
        finally:
            self.leave()
        self._arrivals.received(len(response))
        return response

    async def _read_answer(self, call: Any, deadline: float, patience: Patience) -> bytes:
        """A node sends the headers together with the answer. gRPC reports no progress between them and the answer's end."""
        try:
            async with asyncio.timeout(None) as limit:
                timer = AnswerTimer(self._arrivals, deadline, patience, lambda: limit.reschedule(0))
                try:
                    await call.initial_metadata()
                finally:
                    timer.cancel()
            response: bytes = await call.read()
            if await call.code() is not grpc.StatusCode.OK:
                await call.read()  # raises the error
        except TimeoutError:
            raise DeadlineExceededError("no answer in time") from None
        finally:
            call.cancel()
        if response is grpc.aio.EOF:
            raise UnavailableError("the call has ended without an answer")
        return response

    async def close(self) -> None:
        self.closed = True
        await self.channel.close()


class Node:
    """One endpoint. If it is a balancer, each connection may lead to another node."""

    def __init__(self, address: Address, pool: "Pool") -> None:
        self.address = address
        self.avoid_until = 0.0
        self.one_node = False  # a node advertises this address, so each connection leads there
        self.ask_pace_at = 0.0  # see _slow_nodes.py
        self.stand_in: Node | None = None  # until then, it gets the calls that prefer this node
        self.redial_at = 0.0  # when it may get another connection while it is slow
        self.redials = 0
        self.gate = Gate()
        self.retries = RetryBudget()
        self.connections: list[Connection] = []
        self._pool = pool
        self._connecting: asyncio.Task[None] | None = None  # the newest attempt, which callers share until _connect_again_at
        self._connect_again_at = 0.0
        self._attempts: set[asyncio.Timeout] = set()  # the limits of the attempts in progress
        self._suspect: tuple[Connection, Suspicion] | None = None  # the connection that these attempts are to replace
        self._reconnects = Backoff(_RECONNECT_MIN_SECONDS, _RECONNECT_MAX_SECONDS)
        self._addresses = Addresses(address)
        self._known_roots: bytes | None = None  # those of the last connection, which save the next one a handshake

    def available(self) -> Connection | None:
        for connection in self.connections:
            if connection.has_room():
                return connection
        return None

    def suspect(self, connection: Connection, reason: Suspicion) -> None:
        """Open a spare connection, if that can help and the budget allows it.

        It may lead to a better node. But the node may just be slow, and handshakes would slow it further. So calls stay on the
        old connection until the spare is established, and the spare is dropped if a silent connection answers first.
        """
        if not connection.is_ready() or (reason == "silent" and self.one_node) or time.monotonic() < self._connect_again_at:
            return
        if self._pool.spares_can_help() and self._pool.spares[reason].take():
            if not self._suspect:
                self._addresses.avoid(connection.ip)
            self._suspect = connection, reason
            self.connect()

    def answered(self, connection: Connection) -> None:
        """Record that the node behind a connection works."""
        connection.last_answer, connection.cancelled_seconds = time.monotonic(), 0
        if self._suspect == (connection, "silent"):
            self._stop_connecting()

    async def await_spare(self, deadline: float) -> None:
        """Wait if a silent connection is about to be replaced, which may save a whole attempt."""
        if self._suspect and self._suspect[1] == "silent" and self._connecting:
            with contextlib.suppress(VipkvError):  # the old connection stays
                await self._pool.share(self._connecting, deadline)
            self._pool.check_open()

    def _stop_connecting(self) -> None:
        self._suspect, self._connect_again_at, self._reconnects.failures = None, 0, 0
        for limit in self._attempts:
            if not limit.expired():
                limit.reschedule(0)

    def connect(self) -> asyncio.Task[None]:
        """Add a connection. An attempt that takes long may have met a frozen node or a slow link, so the first to succeed wins."""
        if self._connecting is None or time.monotonic() >= self._connect_again_at:
            self._connect_again_at = time.monotonic() + jitter(_CONNECT_AGAIN_SECONDS * 2 ** len(self._attempts))
            self._connecting = self._pool.spawn(self._connect())
        return self._connecting

    async def _connect(self) -> None:
        # A node that is stopping completes the calls in progress, so a connection is closed only after its last one.
        draining = [c for c in self.connections if c.calls and not c.is_ready()][-_SPENT_MAX:]
        ended = [c for c in self.connections if not c.is_ready() and c not in draining]
        self.connections = [c for c in self.connections if c not in ended]
        for connection in ended:
            await connection.close()
        if not self._suspect and self.available():  # since this task was started
            self._stop_connecting()
            return
        try:
            async with asyncio.timeout(_CONNECT_SECONDS) as limit:
                self._attempts.add(limit)
                self.connections.append(await self._open_any())
        except TimeoutError:
            if not self.available():
                raise UnavailableError(f"cannot connect to {self.address.name}: no answer") from None
            return
        except Exception:
            if self._connecting is asyncio.current_task():
                self._connect_again_at = time.monotonic() + self._reconnects.next()
            raise
        finally:
            self._attempts.discard(limit)
        if self._suspect:
            self._suspect[0].retire()
        self._stop_connecting()

    async def redial(self, check: Callable[[Connection], Awaitable[bool]]) -> None:
        """Open another connection. If it passes the check, it replaces all others, and gets their watches."""
        for old in self.connections:
            self._addresses.avoid(old.ip)
        async with asyncio.timeout(_CONNECT_SECONDS):
            connection = await self._open_any()
        passed = False
        try:
            passed = await check(connection)
        finally:
            if not passed:
                await connection.close()
        if passed:
            for old in self.connections:
                old.retire()
            self.move_watches()
            self.connections.append(connection)
            self._stop_connecting()

    def move_watches(self) -> None:
        """Make the watches on all connections start again, at the node that then gets new calls."""
        for subscription in [s for (c, _), shared in self._pool.subscriptions.items() if c in self.connections for s in shared]:
            subscription.move()

    async def _open_any(self) -> Connection:
        """Connect to the first of the endpoint's addresses that does not fail."""
        failure: VipkvError = UnavailableError(f"{self.address.host} has no address")
        for ip in await self._addresses.look_up():
            self._addresses.avoid(ip)  # so that an attempt beside this one takes another
            try:
                connection = await self._open(ip)
            except VipkvError as err:
                failure = failure if isinstance(failure, UntrustedServerError) else err
            else:
                self._addresses.works(ip)
                return connection
        raise failure

    async def _open(self, ip: str) -> Connection:
        pool, known, (name, host, port) = self._pool, self._known_roots, self.address
        roots = self._known_roots = None if pool.plaintext else known or pool.ca or await fetch_roots(self.address, ip, pool.authority)
        target, options = f"ipv6:[{ip}]:{port}" if ":" in ip else f"ipv4:{ip}:{port}", [*_CHANNEL_OPTIONS, ("grpc.default_authority", name)]
        if roots is None:
            channel = grpc.aio.insecure_channel(target, options)
        else:
            options += [] if ip == host else [("grpc.ssl_target_name_override", host)]
            channel = grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(roots), options)
        state = None
        try:
            while (state := channel.get_state(try_to_connect=True)) in (_STATE.IDLE, _STATE.CONNECTING):
                await channel.wait_for_state_change(state)
        finally:
            if state is not _STATE.READY:
                await channel.close()
        if state is _STATE.READY:
            return Connection(channel, pool, self, ip)
        self._known_roots = None  # the authority may have a successor
        if roots is not None and not known:
            await explain_refusal(self.address, ip, roots)
        raise UnavailableError(f"cannot connect to {self.address.name}")


class Clock:
    """Estimates the cluster's time for request ids, because the cluster refuses an id that is over a second ahead."""

    def __init__(self) -> None:
        self.offset: float | None = None  # the cluster's time minus time.monotonic()
        self.asking: asyncio.Task[None] | None = None  # a request for the time

    def observe(self, now_ms: int) -> None:
        if now_ms > 0:
            self.offset = now_ms / 1000 - time.monotonic()

    def new_id(self, age: float = 0) -> bytes:
        """Return a UUID of version 7, dated at the start of its call, so that a node notices a call from before a promotion."""
        now = time.time() if self.offset is None else self.offset + time.monotonic()
        now -= min(age, 300)  # half of the age that the cluster accepts
        uuid = bytearray(int(now * 1000).to_bytes(6) + os.urandom(10))
        uuid[6] = 0x70 | uuid[6] & 0x0F
        uuid[8] = 0x80 | uuid[8] & 0x3F
        return bytes(uuid)


class Pool:
    """The nodes of a cluster. Any node serves any call."""

    def __init__(self, endpoints: list[str], plaintext: bool, ca: bytes | None, on_stall: OnStall | None = None) -> None:
        if not endpoints:
            raise invalid("endpoints", "none given: pass them, or set VIPKV_ENDPOINTS")
        self.plaintext = plaintext
        self.ca = ca
        self.authority = ""  # the fingerprint by which nodes are verified; empty until the first credential is known
        self.clock = Clock()
        self.primaries = Primaries[Node]()
        self.outage = Outage()
        self._range_outages: dict[int, Outage] = {}
        self.closed = False
        nodes = [Node(_address_of(name, plaintext), self) for name in dict.fromkeys(endpoints)]
        first = os.urandom(1)[0] % len(nodes)
        self.nodes = nodes[first:] + nodes[:first]  # in the order in which they are tried
        # The number of timeouts after which a call's attempts get twice the time. One endpoint may stand for several nodes.
        self.round = min(max(len(nodes), 2), 3)
        self._behind_balancers = False
        # There are two budgets, so that the refusals of a standby cannot keep the client at a silent node of the primary.
        self.spares = {"silent": SpareBudget(0), "standby": SpareBudget(_SWITCH_GAPS if len(nodes) > 1 else 0)}
        self._on_stall = on_stall or _warn_of_stall
        self._next_stall_report = -math.inf
        self.subscriptions: dict[tuple[Connection, str], list[Any]] = {}  # see _watch.py
        self.reads_ahead: set[object] = set()  # the tasks with which syncs read ahead
        self._tasks: set[asyncio.Task[None]] = set()
        self._closing: asyncio.Future[None] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None  # of the first call

    def pick(self, failures: dict[Node, int], now: float, preferred: Node | None = None) -> Node:
        """Return the node at which the call has failed least often, and of those one that has answered lately, if possible `preferred`."""
        if preferred and preferred.stand_in and now < preferred.ask_pace_at:
            preferred = preferred.stand_in
        first = preferred or self.nodes[0]
        if not failures and now >= first.avoid_until:
            return first
        return min(first, *self.nodes, key=lambda node: (failures.get(node, 0), now < node.avoid_until))

    def avoid(self, node: Node) -> None:
        """Make further calls begin elsewhere."""
        node.avoid_until = time.monotonic() + _AVOID_SECONDS
        if self.nodes[0] is node:
            self.nodes.append(self.nodes.pop(0))
        for slow in self.nodes:
            if slow.stand_in is node:
                slow.stand_in = None

    def move(self, slow: Node, other: Node) -> None:
        """Make the calls that would begin at a slow node begin at another one, also those that prefer it as their primary."""
        slow.stand_in, other.stand_in = other, None
        if self.nodes[0] is slow:
            self.nodes.sort(key=lambda node: (node is not other, node is slow))

    def outage_of(self, range_id: int) -> Outage:
        """Calls to other ranges keep ending the pool's outage. So a range without a leader has its own, which paces its retries."""
        if range_id not in self._range_outages and len(self._range_outages) >= _RANGE_OUTAGES_MAX:
            self._range_outages.clear()
        return self._range_outages.setdefault(range_id, Outage())

    def note_nodes(self, replicas: list[str]) -> None:
        """Mark the endpoints that are the address of one replica. If nodes advertise a balancer, their addresses are the same."""
        for node in self.nodes:
            node.one_node = len(replicas) > 1 and replicas.count(node.address.name) == 1
        self._behind_balancers = not any(node.one_node for node in self.nodes)

    def spares_can_help(self) -> bool:
        return len(self.nodes) < _NODE_ENDPOINTS_MIN or self._behind_balancers or self.outage.duration() >= _NODE_SPARES_AFTER_SECONDS

    def report_stall(self, err: VipkvError) -> None:
        """Tell the application that a watch cannot reconnect, unless it has just been told."""
        if time.monotonic() >= self._next_stall_report:
            self._next_stall_report = time.monotonic() + _STALL_REPORT_GAP_SECONDS
            self._on_stall(err)

    def check_open(self) -> None:
        if self.closed:
            raise ClosedError("the client is closed")

    def check_loop(self) -> None:
        loop = asyncio.get_running_loop()
        if self._loop is not loop:
            claim_process()
            if self._loop:
                raise RuntimeError("the client belongs to the event loop of its first call: connect in each loop, or use vipkv.connect()")
            self._loop = loop

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task that ends at the latest with the pool. Nobody need fetch its error."""
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    async def share(self, task: asyncio.Future[None], deadline: float) -> None:
        """Wait for a task that others may be waiting for too."""
        await self._wait({task}, deadline - time.monotonic())
        if not task.done():
            raise DeadlineExceededError("no answer in time")
        task.result()

    async def sleep(self, seconds: float) -> None:
        await self._wait(set(), seconds)

    async def _wait(self, tasks: set[asyncio.Future[None]], seconds: float) -> None:
        self.check_open()
        self._closing = self._closing or asyncio.get_running_loop().create_future()
        await asyncio.wait({*tasks, self._closing}, timeout=max(seconds, 0), return_when=asyncio.FIRST_COMPLETED)
        self.check_open()

    async def close(self) -> None:
        if self.closed:
            return
        self.closed = True
        for connection in (c for node in self.nodes for c in node.connections):
            connection.closed = True  # so that none opens a pipe meanwhile
        if self._closing:
            self._closing.set_result(None)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for node in self.nodes[:]:
            while node.connections:
                await node.connections.pop().close()


def _warn_of_stall(err: VipkvError) -> None:
    logging.getLogger("vipkv").warning("a watch or consumer cannot reconnect, and keeps trying: %s", err)


def _address_of(name: str, plaintext: bool) -> Address:
    parts = re.fullmatch(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):([0-9]{1,5})", name)
    if not parts or not 0 < int(parts[3]) < 65536:
        raise invalid("endpoints", f'"{name}" is not host:port')
    host = parts[1] or parts[2]
    loopback = host == "localhost"
    with contextlib.suppress(ValueError):
        loopback = ipaddress.ip_address(host).is_loopback
    if plaintext and not loopback:
        raise invalid("endpoints", f"{name} is not a loopback address: plaintext is allowed only on this machine")
    return Address(name, host, int(parts[3]))
