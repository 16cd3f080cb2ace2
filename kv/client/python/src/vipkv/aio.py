"""The client for asyncio. The types of its arguments, results and errors are in the package `vipkv`."""

import inspect
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable
from pathlib import Path
from typing import NoReturn, Self

from vipkv import _args as args
from vipkv import _watch
from vipkv._args import Data, Duration
from vipkv._caller import Caller, Settings
from vipkv._changes import Batch, Change, Target, read_changes, target_message
from vipkv._consume import ChangeConsumer, Options
from vipkv._consume_records import RecordConsumer
from vipkv._conversations import AsyncConversations
from vipkv._credential import Credential
from vipkv._failure import FailurePolicy
from vipkv._keys import Keys
from vipkv._live import LiveIterator
from vipkv._order import WriteOrder
from vipkv._pool import OnStall, Pool
from vipkv._status import invalid
from vipkv._streams import AsyncStreams
from vipkv._txn import AsyncTx
from vipkv._types import Record
from vipkv.v1 import watch_pb2

__all__ = ["AsyncClient", "AsyncConversations", "AsyncStreams", "AsyncTx", "connect"]

_DAY_MS = 86_400_000


def connect(
    endpoints: str | Iterable[str] | None = None,
    credential: Credential | None = None,
    *,
    ca: Data | None = None,
    plaintext: bool | None = None,
    timeout: Duration = 10,
    attempt_timeout: Duration = 1,
    on_stall: OnStall | None = None,
    ordered: bool = True,
) -> "AsyncClient":
    """Return a client. It connects with its first call, and from then on belongs to that call's event loop.

    endpoints: host:port of nodes, as a list or with commas. The client uses only these. Default: VIPKV_ENDPOINTS.
    credential: an API key, a token, or a function that returns one. The client calls the function again when half of a
        token's time has passed, and when the cluster refuses the credential. While the old token is valid, calls
        neither wait for the function nor fail with it. Default: VIPKV_CREDENTIAL, which may be @FILE.
    ca: certificates in PEM form to trust instead of the cluster's authority, for a proxy that terminates TLS.
    plaintext: no TLS, for nodes on this machine that were started with --plaintext. Default: VIPKV_PLAINTEXT.
    timeout: bounds a call with all its retries. A write that waits for earlier ones counts it from their last answer.
    attempt_timeout: how long a node may stay silent before the call tries another connection. It grows with further timeouts.
    on_stall: gets the error when a watch, a `follow_inbox` or a consumer has tried in vain to reconnect for `timeout`. These keep
        trying. It is called at most once in 10 s for all of them, and must not block. Default: a warning of the logger "vipkv".
    ordered: writes to one key, to one stream, or of one sender in a conversation take effect in the order in which they were
        begun. With False, they are sent side by side, which is faster for a very busy target.
    """
    if on_stall is not None and (not callable(on_stall) or inspect.iscoroutinefunction(on_stall)):
        raise invalid("on_stall", "must be a function that is not async")
    endpoints = os.environ.get("VIPKV_ENDPOINTS", "") if endpoints is None else endpoints
    names = endpoints.split(",") if isinstance(endpoints, str) else args.several(endpoints, "endpoints")
    credential = _credential_in(os.environ.get("VIPKV_CREDENTIAL", "").strip()) if credential is None else credential
    if not credential:
        raise invalid("credential", "none given: pass it, or set VIPKV_CREDENTIAL")
    if plaintext is None:
        plaintext = os.environ.get("VIPKV_PLAINTEXT", "").lower() in ("1", "t", "true")
    roots = None if ca is None else _checked_roots(args.data(ca, "ca"), plaintext)
    given = [name.strip() for name in names if args.text(name, "endpoints").strip()]
    pool = Pool(given, args.instance(plaintext, bool, "plaintext"), roots, on_stall)
    seconds = _seconds(timeout, "timeout")
    order = WriteOrder(seconds) if args.instance(ordered, bool, "ordered") else None
    settings = Settings(seconds, _seconds(attempt_timeout, "attempt_timeout"), order)
    return AsyncClient(Caller(pool, settings, credential), owns_connections=True)


def _credential_in(variable: str) -> str:
    """Read the variable as the command line does."""
    try:
        return Path(variable[1:]).read_text("utf-8-sig") if variable.startswith("@") else variable
    except (OSError, UnicodeDecodeError) as err:
        raise invalid("VIPKV_CREDENTIAL", str(err)) from None


def _seconds(duration: Duration, name: str) -> float:
    return args.whole(args.millis(duration, name, _DAY_MS), f"{name} in milliseconds", 1, _DAY_MS) / 1000


def _checked_roots(ca: bytes, plaintext: bool) -> bytes:
    if plaintext:
        raise invalid("ca", "needs TLS")
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=ca.decode("ascii", "ignore"))
    except (ssl.SSLError, ValueError):
        raise invalid("ca", "must be certificates in PEM form") from None
    return ca


def _consumer_options(
    cursor: Data, initial_state: bool, limit: int, hold: Duration, resync: bool, on_failure: FailurePolicy | None
) -> Options:
    policy = None if on_failure is None else args.instance(on_failure, FailurePolicy, "on_failure")
    hold_ms = args.millis(hold, "hold", 7 * _DAY_MS)
    return Options(args.data(cursor, "cursor"), initial_state, args.whole(limit, "limit", 1, 10_000), hold_ms, resync, policy)


class AsyncClient(Keys):
    """Talks to a cluster as one tenant. It retries each call on other nodes, and each write takes effect at most once.

    A write whose outcome stays unknown fails with an AmbiguousError. A write that is cancelled may have taken effect too.
    """

    def __init__(self, caller: Caller, owns_connections: bool) -> None:
        super().__init__(caller)
        self.streams = AsyncStreams(caller)
        self.conversations = AsyncConversations(caller)
        self._owns_connections = owns_connections

    def with_credential(self, credential: Credential) -> "AsyncClient":
        """Return a client for another credential of the same cluster. It shares the connections, so it needs no close."""
        return AsyncClient(self._caller.with_credential(credential), owns_connections=False)

    async def changes(
        self,
        target: Target,
        *,
        token: bytes | None = None,
        initial_state: bool = False,
        keys_only: bool = False,
        limit: int = 1000,
        wait: Duration = 0,
        resync: bool = False,
    ) -> Batch:
        """Return one batch of changes. Calls that pass on its token return each change exactly once.

        If there is no change, it waits up to `wait` (at most 30 s) for one. With `resync`, a gap gives an empty batch whose
        token leads to all that exists and was written since the old token.
        """
        request = watch_pb2.ChangesRequest(
            target=target_message(target),
            token=args.opaque(token, "token"),
            initial_state=initial_state,
            keys_only=keys_only,
            limit=args.positive(limit, "limit", 10_000),
            wait_ms=args.millis(wait, "wait", 30_000),
            resync=resync,
        )
        return await read_changes(self._caller, request)

    def watch(
        self, target: Target, *, token: bytes | None = None, initial_state: bool = False, keys_only: bool = False
    ) -> AsyncGenerator[Batch, None]:
        """Yield changes as they are committed: from now, after a token, or with `initial_state` after what exists.

        The first batch is empty, and says that the watch has begun. From then on it reconnects by itself. After a reconnect,
        a watch on several ranges may repeat changes above the last `resolved`. It never skips one, but fails with a GapError.

        It survives a cancelled wait, such as a timeout of `asyncio.wait_for`. Any task or thread may close it.
        """
        given = args.opaque(token, "token")
        start = watch_pb2.WatchStart(target=target_message(target), token=given, initial_state=initial_state, keys_only=keys_only)
        return LiveIterator(self._caller.pool, lambda: _watch.watch(self._caller, start))

    async def consume(
        self,
        target: Target,
        f: Callable[[AsyncTx, list[Change]], object],
        *,
        cursor: Data,
        initial_state: bool = False,
        limit: int = 100,
        hold: Duration = 0,
        resync: bool = False,
        on_failure: FailurePolicy | None = None,
    ) -> NoReturn:
        """Call `f` with the changes of a target, and commit what it writes to `tx` together with the new position.

        So each change has exactly one effect in the store, even if the consumer crashes or several run with one cursor. `f`
        may run more than once for a change. The call ends only with an error, such as that of `f`.

        cursor: the key that holds the position. Deleting it resets the consumer.
        initial_state: a new consumer begins with the keys or records that exist. Otherwise it begins now.
        hold: how far it may fall behind, running or not: at most 7 days. Default: the setting consumer-hold.
        resync: after a gap, log a warning and go on with what exists, instead of failing with a GapError.
        on_failure: what to do if `f` raises. Default: end with its error.
        """
        options = _consumer_options(cursor, initial_state, limit, hold, resync, on_failure)
        await ChangeConsumer(self._caller, target_message(target), options, f).run()

    async def consume_records(
        self,
        stream: str,
        f: Callable[[AsyncTx, list[Record]], object],
        *,
        cursor: Data,
        initial_state: bool = False,
        limit: int = 100,
        resync: bool = False,
        on_failure: FailurePolicy | None = None,
    ) -> NoReturn:
        """Like `consume`, for the records of one stream without their later edits.

        It may be stopped for as long as the stream keeps its records. Otherwise it fails with a BelowFloorError.
        """
        options = _consumer_options(cursor, initial_state, limit, 0, resync, on_failure)
        await RecordConsumer(self._caller, watch_pb2.WatchTarget(stream=args.stream(stream)), options, f).run()

    async def close(self) -> None:
        """Close the connections. Calls in progress fail. On a client from `with_credential` it does nothing."""
        if self._owns_connections:
            await self._caller.pool.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
