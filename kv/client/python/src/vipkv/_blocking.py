"""The blocking client. Its methods take their signatures and their documentation from those of the asyncio client."""

import dataclasses
import functools
import inspect
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable
from typing import Any, Concatenate, NoReturn, ParamSpec, Self, TypeVar

from vipkv import aio
from vipkv._args import Data, Duration
from vipkv._changes import Change, Target
from vipkv._failure import FailurePolicy
from vipkv._live import LiveIterator
from vipkv._pool import OnStall
from vipkv._runner import BlockingIterator, HandOver, Runner
from vipkv._state import FollowState
from vipkv._status import invalid
from vipkv._sync import Update
from vipkv._threads import in_thread
from vipkv._txn import TxnResult
from vipkv._types import Record
from vipkv.aio import AsyncClient, AsyncConversations, AsyncStreams, AsyncTx

P = ParamSpec("P")
T = TypeVar("T")

_AHEAD = 256  # for iterators that only read


class _Wrapper:
    def __init__(self, inner: Any, runner: Runner) -> None:
        self._inner = inner
        self._runner = runner


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[_Wrapper, P], T]:
    @functools.wraps(method)
    def call(self: _Wrapper, /, *values: P.args, **options: P.kwargs) -> T:
        return self._runner.run(method(self._inner, *values, **options))

    return call


def _iterating(
    method: Callable[Concatenate[Any, P], AsyncGenerator[T, None]], ahead: int = 1
) -> Callable[Concatenate[_Wrapper, P], Generator[T, None, None]]:
    @functools.wraps(method)
    def call(self: _Wrapper, /, *values: P.args, **options: P.kwargs) -> Generator[T, None, None]:
        return self._runner.iterate(method(self._inner, *values, **options), ahead)

    return call


def _live(method: Callable[Concatenate[Any, P], AsyncGenerator[T, None]]) -> Callable[Concatenate[_Wrapper, P], Generator[T, None, None]]:
    @functools.wraps(method)
    def call(self: _Wrapper, /, *values: P.args, **options: P.kwargs) -> Generator[T, None, None]:
        return BlockingIterator(self._runner, method(self._inner, *values, **options))

    return call


def _local(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[_Wrapper, P], T]:
    @functools.wraps(method)
    def call(self: _Wrapper, /, *values: P.args, **options: P.kwargs) -> T:
        return method(self._inner, *values, **options)

    return call


class Tx(_Wrapper):
    """One run of a transaction. Its reads show one moment together with its own writes. Use it from one thread."""

    get = _blocking(AsyncTx.get)
    get_many = _blocking(AsyncTx.get_many)
    scan = _iterating(AsyncTx.scan)
    put = _local(AsyncTx.put)
    delete = _local(AsyncTx.delete)
    delete_range = _blocking(AsyncTx.delete_range)
    add = _local(AsyncTx.add)
    set_max = _local(AsyncTx.set_max)
    append = _local(AsyncTx.append)
    send = _local(AsyncTx.send)
    set_members = _local(AsyncTx.set_members)


class Streams(_Wrapper):
    """The calls on streams, which are sequences of numbered records."""

    append = _blocking(AsyncStreams.append)
    append_many = _blocking(AsyncStreams.append_many)
    read = _blocking(AsyncStreams.read)
    records = _iterating(AsyncStreams.records, _AHEAD)
    latest = _blocking(AsyncStreams.latest)
    seek = _blocking(AsyncStreams.seek)
    head = _blocking(AsyncStreams.head)
    heads = _blocking(AsyncStreams.heads)
    last_records = _blocking(AsyncStreams.last_records)
    replace = _blocking(AsyncStreams.replace)
    redact = _blocking(AsyncStreams.redact)
    truncate = _blocking(AsyncStreams.truncate)
    retain = _blocking(AsyncStreams.retain)
    delete = _blocking(AsyncStreams.delete)
    list = _iterating(AsyncStreams.list, _AHEAD)


class Conversations(_Wrapper):
    """The calls on conversations, which are streams with members. With a user's token, `user` may be empty."""

    set_members = _blocking(AsyncConversations.set_members)
    set_members_if = _blocking(AsyncConversations.set_members_if)
    members = _iterating(AsyncConversations.members, _AHEAD)
    send = _blocking(AsyncConversations.send)
    edit = _blocking(AsyncConversations.edit)
    recall = _blocking(AsyncConversations.recall)
    annotate = _blocking(AsyncConversations.annotate)
    mark_read = _blocking(AsyncConversations.mark_read)
    mark_thread_read = _blocking(AsyncConversations.mark_thread_read)
    set_state = _blocking(AsyncConversations.set_state)
    history_page = _blocking(AsyncConversations.history_page)
    history = _iterating(AsyncConversations.history, _AHEAD)
    inbox_page = _blocking(AsyncConversations.inbox_page)
    inbox = _iterating(AsyncConversations.inbox, _AHEAD)
    sync = _iterating(AsyncConversations.sync)
    import_records = _blocking(AsyncConversations.import_records)
    erase_user = _blocking(AsyncConversations.erase_user)

    def follow_inbox(
        self,
        user: str,
        state: FollowState,
        *,
        recent: int | None = None,
        max_behind: int | None = None,
        from_now: bool = False,
        since: bytes | None = None,
        on_live: Callable[[], object] | None = None,
        annotations: bool = False,
        badges: bool = False,
        replies: bool = False,
    ) -> Generator[Update, None, None]:
        """Like `AsyncConversations.follow_inbox`. `on_live` runs on the thread of the loop over the updates."""
        start = functools.partial(self._inner._follow, user, state, recent, max_behind, from_now, since, annotations, badges, replies)
        return BlockingIterator(self._runner, LiveIterator(self._inner._caller.pool, start), on_live)


class Client(_Wrapper):
    """Talks to a cluster as one tenant. It retries each call on other nodes, and each write takes effect at most once.

    A write whose outcome stays unknown fails with an AmbiguousError. Any number of threads can share a client.
    """

    _inner: AsyncClient

    def __init__(self, inner: AsyncClient, runner: Runner) -> None:
        super().__init__(inner, runner)
        self.streams = Streams(inner.streams, runner)
        self.conversations = Conversations(inner.conversations, runner)

    get = _blocking(AsyncClient.get)
    get_many = _blocking(AsyncClient.get_many)
    scan = _iterating(AsyncClient.scan, _AHEAD)
    put = _blocking(AsyncClient.put)
    delete = _blocking(AsyncClient.delete)
    delete_range = _blocking(AsyncClient.delete_range)
    add = _blocking(AsyncClient.add)
    set_max = _blocking(AsyncClient.set_max)
    begin = _blocking(AsyncClient.begin)
    commit = _blocking(AsyncClient.commit)
    new_request_id = _blocking(AsyncClient.new_request_id)
    changes = _blocking(AsyncClient.changes)
    watch = _live(AsyncClient.watch)

    def txn(self, f: Callable[[Tx], T]) -> TxnResult[T]:
        """Run `f` on this thread as a serializable transaction, and commit its writes when it returns.

        If somebody has changed what `f` has read, `f` runs again, up to 100 times, so it should have no effects except
        through `tx`. If it raises, nothing is written. If the outcome is unknown, the error is an UnresolvedError, and
        `f` does not run again.
        """
        return self._runner.run_with_callbacks(lambda hand_over: self._inner.txn(self._here(hand_over, f)))

    def consume(
        self,
        target: Target,
        f: Callable[[Tx, list[Change]], object],
        *,
        cursor: Data,
        initial_state: bool = False,
        limit: int = 100,
        hold: Duration = 0,
        resync: bool = False,
        on_failure: FailurePolicy | None = None,
    ) -> NoReturn:
        """Like `AsyncClient.consume`. `f` runs on this thread.

        To end the call, close the client. Without `on_failure`, you can also raise in `f`.
        """
        self._runner.run_with_callbacks(
            lambda hand_over: self._inner.consume(
                target,
                self._here(hand_over, f),
                cursor=cursor,
                initial_state=initial_state,
                limit=limit,
                hold=hold,
                resync=resync,
                on_failure=_reporting_here(hand_over, on_failure),
            )
        )
        raise AssertionError("a consumer has ended without an error")

    def consume_records(
        self,
        stream: str,
        f: Callable[[Tx, list[Record]], object],
        *,
        cursor: Data,
        initial_state: bool = False,
        limit: int = 100,
        resync: bool = False,
        on_failure: FailurePolicy | None = None,
    ) -> NoReturn:
        """Like `AsyncClient.consume_records`. `f` runs on this thread.

        To end the call, close the client. Without `on_failure`, you can also raise in `f`.
        """
        self._runner.run_with_callbacks(
            lambda hand_over: self._inner.consume_records(
                stream,
                self._here(hand_over, f),
                cursor=cursor,
                initial_state=initial_state,
                limit=limit,
                resync=resync,
                on_failure=_reporting_here(hand_over, on_failure),
            )
        )
        raise AssertionError("a consumer has ended without an error")

    def with_credential(self, credential: str | Callable[[], str]) -> "Client":
        """Return a client for another credential of the same cluster. It shares the connections, so it needs no close."""
        return Client(self._inner.with_credential(_off_loop(credential)), self._runner)

    def close(self) -> None:
        """Close the connections. Calls in progress fail. On a client from `with_credential` it does nothing.

        Any thread may call it, and so may a signal handler.
        """
        if self._inner._owns_connections:
            self._runner.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _here(self, hand_over: HandOver[Any], f: Callable[..., Any]) -> Callable[..., Any]:
        """Turn a function that takes a Tx into one for the asyncio client."""
        if not callable(f):
            raise invalid("f", f"must be a function, not {type(f).__name__}")
        if inspect.iscoroutinefunction(f):
            raise invalid("f", "is a coroutine function, which needs the client of vipkv.aio")
        return lambda tx, *values: hand_over(lambda: f(Tx(tx, self._runner), *values))


def _reporting_here(hand_over: HandOver[Any], policy: FailurePolicy | None) -> FailurePolicy | None:
    if not isinstance(policy, FailurePolicy) or not callable(report := policy.report):
        return policy
    return dataclasses.replace(policy, report=lambda failure: hand_over(lambda: report(failure)))


def _off_loop(credential: str | Callable[[], str]) -> str | Callable[[], Coroutine[Any, Any, str]]:
    """A function that fetches a token may block, so it gets a thread of its own."""
    return functools.partial(in_thread, credential) if callable(credential) else credential


def connect(
    endpoints: str | Iterable[str] | None = None,
    credential: str | Callable[[], str] | None = None,
    *,
    ca: Data | None = None,
    plaintext: bool | None = None,
    timeout: Duration = 10,
    attempt_timeout: Duration = 1,
    on_stall: OnStall | None = None,
) -> Client:
    """Return a blocking client. The arguments are those of `vipkv.aio.connect`, without `ordered`: threads do not wait for each other.

    By default it reads VIPKV_ENDPOINTS and VIPKV_CREDENTIAL. It connects with its first call.
    """
    source = None if credential is None else _off_loop(credential)
    inner = aio.connect(
        endpoints, source, ca=ca, plaintext=plaintext, timeout=timeout, attempt_timeout=attempt_timeout, on_stall=on_stall, ordered=False
    )
    return Client(inner, Runner(inner.close))
