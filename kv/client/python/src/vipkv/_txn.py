"""Commits and transactions."""

import asyncio
import random
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from dataclasses import dataclass
from itertools import pairwise
from os.path import commonprefix
from typing import Generic, NamedTuple, TypeVar

from vipkv import _args as args
from vipkv import errors
from vipkv._args import Data, Duration
from vipkv._call_info import with_call_id
from vipkv._caller import Caller, CallStart
from vipkv._conversation_writes import Send, SetMembers, commit_part
from vipkv._pool import Method
from vipkv._status import invalid, with_fields
from vipkv._txn_turn import TxnTurn
from vipkv._types import Appended, Committed, Item, Member, MembersChanged, NewRecord, NewRecords, Sent, item_of, record_messages
from vipkv.v1 import kv_pb2, streams_pb2

T = TypeVar("T")

SCAN = Method("KV/Scan", kv_pb2.ScanResponse)
_BATCH_GET = Method("KV/BatchGet", kv_pb2.BatchGetResponse)
_COMMIT = Method("KV/Commit", kv_pb2.CommitResponse)
_COMMIT_WITH_CONVERSATIONS = Method("KV/CommitWithConversations", kv_pb2.CommitResponse)
_RUNS_MAX = 100
_TURN_AFTER_RUNS = 2  # lost runs after which a transaction asks for a turn
_PREFETCH_BYTES_MAX = 16 << 20  # the size of the values at which a prefetch stops
_SPANS_MAX = 1000  # the most spans that a commit can check


@dataclass(frozen=True)
class TxnResult(Committed, Generic[T]):
    value: T
    """What the function has returned in its last run."""


async def fetch_many(caller: Caller, keys: list[bytes], at: int, turn: TxnTurn | None = None) -> tuple[dict[bytes, Item], int]:
    """Read any number of keys at one timestamp, where 0 means now. Return those that exist, and the timestamp."""
    found: dict[bytes, Item] = {}
    done, n = 0, 1000
    while done < len(keys):
        page, n = await _fetch_page(caller, keys[done : done + n], at, turn)
        found.update((m.key, item_of(m.key, m)) for m in page.items)
        at, done = page.at, done + n
    return found, at


async def _fetch_page(caller: Caller, keys: list[bytes], at: int, turn: TxnTurn | None) -> tuple[kv_pb2.BatchGetResponse, int]:
    """Read the first keys, whose values fit into one answer. Return also their number."""
    while True:
        if turn:
            await turn.keep()
        try:
            return await caller.read(_BATCH_GET, kv_pb2.BatchGetRequest(keys=keys, at=at)), len(keys)
        except errors.TooLargeError:
            if len(keys) == 1:
                raise
            keys = keys[: len(keys) // 2]


async def send_commit(
    caller: Caller, request: kv_pb2.CommitRequest, resumed: bool = False, start: CallStart | None = None, *, ordered: bool = False
) -> Committed:
    """The commit of a transaction is never `ordered`, because an earlier write may be waiting for its locks."""
    # An attempt that times out is aborted, so without more time a large commit might never finish.
    extra = (request.ByteSize() >> 20) + (len(request.mutations) >> 12)
    method = _COMMIT_WITH_CONVERSATIONS if request.sends or request.member_changes else _COMMIT  # an older node's Commit would drop them
    try:
        answer = await caller.write(method, request, extra=extra, resumed=resumed, start=start, ordered=ordered)
    except errors.AmbiguousError as err:
        unresolved = with_call_id(errors.UnresolvedError(*err.args), err.call_id)
        raise with_fields(unresolved, _again=lambda: send_commit(caller, request, True)) from err.__cause__
    return Committed(
        answer.version,
        answer.duplicate,
        [Appended._of(a) for a in answer.appended],
        sent=[Sent._of(m) for m in answer.sent],
        members_changed=[MembersChanged._of(m) for m in answer.members_changed],
    )


class _NumberChange(NamedTuple):
    adds: bool  # otherwise it raises the number
    n: int

    def apply(self, number: int) -> int:
        return number + self.n if self.adds else max(number, self.n)


@dataclass(frozen=True, slots=True)
class _Pending:
    """What a transaction has done to a key."""

    written: bool = False  # it has put the key, or with no value deleted it
    value: bytes | None = None
    ttl_ms: int = 0
    numbers: tuple[_NumberChange, ...] = ()  # since then

    def overlay(self, key: bytes, stored: Item | None) -> Item | None:
        """Return what the transaction sees of the key."""
        item = stored
        if self.written:
            item = None if self.value is None else Item(key, self.value, 0)
        if not self.numbers:
            return item
        return Item(key, b"%d" % self._apply(_number_in(item)), 0, item.expires if item else None)

    def combined(self) -> _NumberChange | None:
        """Return one change with the effect of all, if there is one that does not depend on the stored number."""
        adds = self.numbers[0].adds
        n = (sum if adds else max)([change.n for change in self.numbers])
        return _NumberChange(adds, n) if all(change.adds == adds for change in self.numbers) and _fits(n) else None

    def mutation(self, key: bytes, stored: Item | None) -> kv_pb2.Mutation:
        """Return the one mutation that a commit allows for the key."""
        if self.written:
            item = self.overlay(key, None)
            return kv_pb2.Mutation(key=key, value=item.value if item else None, ttl_ms=self.ttl_ms, delete=not item)
        change = self.combined()
        if change is None:  # a put of the result would clear the time to live
            old = _number_in(stored)
            result = self._apply(old)
            change = _NumberChange(False, result) if result >= old else _NumberChange(True, result - old)
            if not _fits(change.n):
                raise errors.NotNumberError("the change is too large for 64 bits")
        return kv_pb2.Mutation(key=key, add=change.n) if change.adds else kv_pb2.Mutation(key=key, set_max=change.n)

    def _apply(self, number: int) -> int:
        for change in self.numbers:
            if not _fits(number := change.apply(number)):
                raise errors.NotNumberError("the result is too large for 64 bits")
        return number


_UNTOUCHED = _Pending()


def _fits(n: int) -> bool:
    return -(2**63) <= n < 2**63


def _number_in(item: Item | None) -> int:
    digits = item.value if item else b"0"
    if len(digits) > 20 or not re.fullmatch(rb"[+-]?[0-9]+", digits) or not _fits(int(digits)):
        raise errors.NotNumberError("the value of the key is not a whole number")
    return int(digits)


class AsyncTx:
    """One run of a transaction. Its reads show one moment together with its own writes, and may run concurrently."""

    def __init__(self, caller: Caller, turn: TxnTurn | None = None) -> None:
        self._caller = caller
        self._turn = turn or TxnTurn(caller)
        self._prefetched: dict[bytes, Item | None] = {}
        self._at = 0
        self._first_read = asyncio.Lock()  # held by the read that chooses _at
        self._versions: dict[bytes, int] = {}
        self._scanned: dict[object, tuple[bytes, bytes]] = {}  # by scan
        self._whole_scans: set[tuple[bytes, bytes]] = set()  # the spans that they were asked for
        self._pending: dict[bytes, _Pending] = {}
        self._appends: dict[bytes, list[streams_pb2.Record]] = {}
        self._conversations: list[kv_pb2.CommitRequest] = []  # one for each send and change of members
        self._request: kv_pb2.CommitRequest | None = None  # of the commit
        self._cursor = b""  # the key that holds a registered consumer's position
        self._position_from: CallStart | None = None  # when a consumer got the position that it saves
        self._ended = False

    async def get(self, key: Data) -> Item | None:
        """Return a key's item, or None if it does not exist."""
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Iterable[Data]) -> list[Item | None]:
        """Return an item or None for each key."""
        self._check_open()
        wanted = [self._lookup(key) for key in args.several(keys, "keys")]
        found = await self._fetch([key for key, pending in wanted if not pending.written])
        return [pending.overlay(key, found.get(key)) for key, pending in wanted]

    async def scan(
        self,
        prefix: Data | None = None,
        *,
        start: Data | None = None,
        end: Data | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
    ) -> AsyncGenerator[Item, None]:
        """Yield the keys of a span in order. Only the part that the caller has seen is checked for conflicts.

        Keys that the transaction first creates during the scan are left out, so the scan ends even if each step adds one.
        """
        self._check_open()
        span, left, scan = args.span(prefix, start, end), args.left(limit), object()
        if span is None or not left:
            return
        self._whole_scans.add(span)
        async for key, stored in self._merged(*span, reverse, keys_only, left):
            await self._turn.keep()
            # The span grows before each yield, because a loop that is left does not close its generator at once.
            self._scanned[scan] = (key, span[1]) if reverse else (span[0], key + b"\0")
            pending = self._pending.get(key, _UNTOUCHED)
            if stored and stored.expires and not pending.written:  # the check of a span does not see that a key has expired
                self._versions[key] = stored.version
            item = Item(key, b"", 0) if keys_only and pending.numbers else pending.overlay(key, stored)
            if item is None:
                continue
            yield Item(key, b"", item.version, item.expires) if keys_only else item
            if not (left := left - 1):
                return
        self._scanned[scan] = span

    def put(self, key: Data, value: Data, *, ttl: Duration | None = None) -> None:
        """Set a key to a value."""
        self._check_open()
        self._pending[args.data(key, "key")] = _Pending(True, args.data(value, "value"), args.lifetime(ttl))

    def delete(self, key: Data) -> None:
        """Remove a key. It need not exist."""
        self._check_open()
        self._pending[args.data(key, "key")] = _Pending(True)

    async def delete_range(self, prefix: Data | None = None, *, start: Data | None = None, end: Data | None = None) -> None:
        """Scan a span, and delete its keys. Each counts as one of the commit's 100,000 mutations."""
        if span := args.explicit_span(prefix, start, end):
            async for item in self.scan(start=span[0], end=span[1], keys_only=True):
                self.delete(item.key)

    def add(self, key: Data, by: int) -> None:
        """Add to a number without reading it, so that other changes of the key cause no conflict."""
        self._change_number(key, _NumberChange(True, args.integer(by, "by")))

    def set_max(self, key: Data, n: int) -> None:
        """Raise a number to `n` without reading it."""
        self._change_number(key, _NumberChange(False, args.integer(n, "n")))

    def append(self, stream: str, records: NewRecords) -> None:
        """Append at the commit. The result has an entry in `appended` for each stream, in the order of their first appends."""
        self._check_open()
        if messages := record_messages(records):
            self._appends.setdefault(args.stream(stream), []).extend(messages)

    def send(
        self,
        stream: str,
        user: str,
        message: Data | NewRecord,
        *,
        remember: Duration = 0,
        labels: Iterable[str] = (),
        quiet: bool = False,
        keep_cursor: bool = False,
        notify: Iterable[str] = (),
        followers: Iterable[str] = (),
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        versions: dict[str, int] | None = None,
    ) -> None:
        """Send a member's message at the commit, which checks it like `conversations.send`, and fails as a whole with the same errors.

        The result has an entry in `sent` for each call. A transaction can send one message to each conversation, and cannot also
        append to it. It needs a back end's credential. Set `keep_cursor` if the user may not have seen the earlier messages.
        `versions` is as for `set_members`: pass it if the right to send depends on a member's `data`.
        """
        self._check_open()
        write = Send(
            stream,
            user,
            message,
            remember=remember,
            labels=labels,
            quiet=quiet,
            keep_cursor=keep_cursor,
            notify=notify,
            followers=followers,
            expect_last_seq=expect_last_seq,
            expect_epoch=expect_epoch,
            versions=versions,
        )
        self._conversations.append(commit_part(write))

    def set_members(
        self,
        stream: str,
        members: Iterable[str | Member] = (),
        *,
        remove: Iterable[str] = (),
        record: Data | NewRecord | None = None,
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        versions: dict[str, int] | None = None,
    ) -> None:
        """Change members at the commit, once for each conversation. The result has an entry in `members_changed` for each call.

        If the transaction also sends to the conversation, the members change first, and the message takes the place of `record`.
        Each user in `versions` must have that `Member.version`; 0 stands for no member. Otherwise the function runs again, and if
        that run fails in the same way, the error is a ConditionFailedError.
        """
        self._check_open()
        write = SetMembers(
            stream, members, remove=remove, record=record, expect_last_seq=expect_last_seq, expect_epoch=expect_epoch, versions=versions
        )
        self._conversations.append(commit_part(write))

    def _check_open(self) -> None:
        if self._ended:
            raise invalid("tx", "is used after its function has returned")

    def _lookup(self, given: Data) -> tuple[bytes, _Pending]:
        key = args.data(given, "key")
        return key, self._pending.get(key, _UNTOUCHED)

    def _change_number(self, given: Data, change: _NumberChange) -> None:
        self._check_open()
        key, old = self._lookup(given)
        self._pending[key] = _Pending(old.written, old.value, old.ttl_ms, (*old.numbers, change))

    async def _read(self, read: Callable[[int], Awaitable[tuple[T, int]]]) -> T:
        """Make a read at the transaction's timestamp. The first read chooses that, and concurrent ones wait for it."""
        async with self._first_read:
            if not self._at:
                result, self._at = await read(0)
                return result
        return (await read(self._at))[0]

    async def _fetch(self, keys: list[bytes]) -> dict[bytes, Item]:
        await self._turn.keep()
        unknown = [key for key in keys if key not in self._prefetched]
        found = await self._read(lambda at: fetch_many(self._caller, unknown, at, self._turn)) if unknown else {}
        found.update((key, item) for key in keys if (item := self._prefetched.get(key)))
        self._versions.update((key, found[key].version if key in found else 0) for key in keys)
        return found

    async def _prefetch(self, keys: list[bytes]) -> None:
        """Read the keys of a turn in batches, so that a function which reads them one by one blocks writers only briefly."""
        size, n = 0, 1000
        while keys and size < _PREFETCH_BYTES_MAX:
            page, n = await _fetch_page(self._caller, keys[:n], self._at, self._turn)
            self._prefetched.update(dict.fromkeys(keys[:n]))
            self._prefetched.update((m.key, item_of(m.key, m)) for m in page.items)
            self._at, size, keys = page.at, size + page.ByteSize(), keys[n:]

    def _turn_keys(self, whole_scans: bool) -> kv_pb2.Turn:
        """Return what the next run should lock."""
        spans = _cover(self._whole_scans if whole_scans else self._scanned.values())
        scans = [kv_pb2.Turn.Span(start=start, end=end) for start, end in spans]
        return kv_pb2.Turn(reads=sorted(self._versions), scans=scans, writes=list(self._pending))

    async def _merged(
        self, start: bytes, end: bytes, reverse: bool, keys_only: bool, limit: int
    ) -> AsyncGenerator[tuple[bytes, Item | None], None]:
        """Yield the stored keys of a span with their items, and between them those that only the transaction has."""
        own = sorted((k for k in self._pending if start <= k and (not end or k < end)), reverse=not reverse)  # the next is last
        page_limit = min(limit + len(own), 1000)  # each own key may hide a stored one
        request = kv_pb2.ScanRequest(start=start, end=end, reverse=reverse, keys_only=keys_only, limit=page_limit)

        async def read(at: int) -> tuple[kv_pb2.ScanResponse, int]:
            request.at = at
            page = await self._caller.read(SCAN, request)
            return page, page.at

        while True:
            await self._turn.keep()
            page = await self._read(read)
            for m in page.items:
                while own and (own[-1] >= m.key if reverse else own[-1] <= m.key):
                    if (key := own.pop()) != m.key:
                        yield key, None
                yield m.key, item_of(m.key, m)
            if not page.resume_token:
                break
            request.resume_token = page.resume_token
        for key in reversed(own):
            yield key, None

    async def _commit(self) -> Committed:
        if not (self._pending or self._appends or self._conversations):  # all reads were made at one timestamp, so they need no check
            return Committed(self._at, False, [])
        stored = await self._fetch([key for key, p in self._pending.items() if not p.written and not p.combined()])
        request = self._request = kv_pb2.CommitRequest(
            mutations=[pending.mutation(key, stored.get(key)) for key, pending in self._pending.items()],
            appends=[streams_pb2.AppendRequest(stream=name, records=records) for name, records in self._appends.items()],
            conditions=[kv_pb2.Condition(key=key, version=version) for key, version in self._versions.items()],
            unchanged=[kv_pb2.Unchanged(start=start, end=end, since=self._at) for start, end in _cover(self._scanned.values())],
            cursor=self._cursor,
            saves_position=self._position_from is not None,
            turn_owner=self._turn.owner if self._turn.held else None,
        )
        for part in self._conversations:
            request.MergeFrom(part)
        return await send_commit(self._caller, request, start=self._position_from)

    def _false_condition(self, err: errors.VipkvError) -> tuple[kv_pb2.ConversationCondition, int] | None:
        """Return the condition on a member that has made the commit fail, with the version that it has found."""
        if self._request is None or not isinstance(err, errors.ConditionFailedError):
            return None
        i, conditions = err.index - len(self._request.conditions) - len(self._request.unchanged), self._request.member_conditions
        return (conditions[i], err.actual_version) if 0 <= i < len(conditions) else None


def _cover(spans: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """Return at most _SPANS_MAX spans that cover the given ones."""
    merged: list[tuple[bytes, bytes]] = []
    for start, end in sorted(spans):
        if not merged or b"" < merged[-1][1] < start:
            merged.append((start, end))
        elif merged[-1][1]:
            merged[-1] = (merged[-1][0], end and max(end, merged[-1][1]))
    if len(merged) <= _SPANS_MAX:
        return merged
    # Close the gaps whose bounds have the longest common prefix, because those probably hold the fewest keys.
    gaps = sorted(((a[1], b[0]) for a, b in pairwise(merged)), key=lambda gap: len(commonprefix(gap)))
    bounds = [merged[0][0], *(bound for gap in sorted(gaps[: _SPANS_MAX - 1]) for bound in gap), merged[-1][1]]
    return list(zip(bounds[::2], bounds[1::2], strict=True))


async def call_function(f: Callable[..., T | Awaitable[T]], *values: object) -> T:
    """Call a caller's function, which may be a coroutine function."""
    result = f(*values)
    return await result if isinstance(result, Awaitable) else result


async def run_txn(caller: Caller, f: Callable[[AsyncTx], T | Awaitable[T]]) -> TxnResult[T]:
    turn = TxnTurn(caller)
    try:
        return await _run_until_committed(caller, f, turn)
    finally:
        await turn.release()


async def _run_until_committed(caller: Caller, f: Callable[[AsyncTx], T | Awaitable[T]], turn: TxnTurn) -> TxnResult[T]:
    run, last_false = 0, None
    while True:
        run, tx = run + 1, AsyncTx(caller, turn)
        if turn.held:
            await tx._prefetch(list(turn.held.reads))
        try:
            value: T = await call_function(f, tx)
        finally:
            tx._ended = True
        try:
            done = await tx._commit()
            return TxnResult(done.version, done.duplicate, done.appended, value, sent=done.sent, members_changed=done.members_changed)
        except (errors.ConditionFailedError, errors.ThrottledError) as err:  # raised only if no attempt took effect
            if isinstance(err, errors.ThrottledError) and not err.locked:
                raise
            # The function may have derived a condition on a member from its reads. If it repeats a false one, no further run helps.
            before, last_false = last_false, tx._false_condition(err)
            if last_false and last_false == before:
                raise
            if _TURN_AFTER_RUNS <= run < _RUNS_MAX:
                # If a turn was not enough, the part that a scan shows may move, like the head of a queue.
                await turn.take(tx._turn_keys(whole_scans=run > _TURN_AFTER_RUNS))
            if run == _RUNS_MAX or turn.exhausted:
                err.add_note(f"gave up on the transaction after {run} runs")
                if turn.refusal:
                    err.add_note(f"it got no turn: {turn.refusal}")
                raise
        if not turn.held:
            await caller.pool.sleep(random.uniform(0, min(0.001 * (1 << run), 0.1)))
