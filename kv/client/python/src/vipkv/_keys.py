"""The calls on keys."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from typing import TypeVar, overload

from vipkv import _args as args
from vipkv import _types as t
from vipkv._args import Data, Duration
from vipkv._caller import LOCATE, Caller
from vipkv._conversation_writes import Send, SetMembers, commit_part
from vipkv._pool import Method
from vipkv._status import invalid
from vipkv._txn import SCAN, AsyncTx, TxnResult, fetch_many, run_txn, send_commit
from vipkv.v1 import kv_pb2 as pb

T = TypeVar("T")

_GET = Method("KV/Get", pb.GetResponse)
_PUT = Method("KV/Put", pb.PutResponse)
_DELETE = Method("KV/Delete", pb.DeleteResponse)
_DELETE_RANGE = Method("KV/DeleteRange", pb.DeleteRangeResponse)
_ADD = Method("KV/Add", pb.NumberResponse)
_ADD_EXPIRING = Method("KV/AddExpiring", pb.NumberResponse)
_SET_MAX = Method("KV/SetMax", pb.NumberResponse)
_BEGIN = Method("KV/Begin", pb.BeginResponse)


class Keys:
    """The calls on keys. Reads take `at` to read the past: a timestamp from `begin`, or the version of a write."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def get(self, key: Data, *, at: int | None = None) -> t.Item | None:
        """Return a key's item, or None if it does not exist."""
        name = args.data(key, "key")
        got = await self._caller.read(_GET, pb.GetRequest(key=name, at=args.positive(at, "at")))
        return t.item_of(name, got) if got.found else None

    async def get_many(self, keys: Iterable[Data], *, at: int | None = None) -> list[t.Item | None]:
        """Read any number of keys at one moment, and return an item or None for each."""
        wanted = [args.data(key, "key") for key in args.several(keys, "keys")]
        found, _ = await fetch_many(self._caller, wanted, args.positive(at, "at"))
        return [found.get(key) for key in wanted]

    async def scan(
        self,
        prefix: Data | None = None,
        *,
        start: Data | None = None,
        end: Data | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        at: int | None = None,
    ) -> AsyncGenerator[t.Item, None]:
        """Yield the keys with a prefix, from `start` up to but without `end`, as they were at one moment."""
        span, left = args.span(prefix, start, end), args.left(limit)
        if span is None:
            return
        request = pb.ScanRequest(start=span[0], end=span[1], reverse=reverse, keys_only=keys_only, at=args.positive(at, "at"))
        while left > 0:
            request.limit = min(left, 1000)
            page = await self._caller.read(SCAN, request)
            for m in page.items:
                yield t.item_of(m.key, m)
            if not page.resume_token:
                return
            left, request.resume_token = left - len(page.items), page.resume_token

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_version: int | None = None,
        request_id: bytes | None = None,
    ) -> t.Written:
        """Set a key to a value. If a condition does not hold, the error is a ConditionFailedError."""
        request = pb.PutRequest(
            key=args.data(key, "key"),
            value=args.data(value, "value"),
            ttl_ms=args.lifetime(ttl),
            if_absent=args.instance(if_absent, bool, "if_absent"),
            if_version=args.version(if_version, "if_version"),
            request_id=args.request_id(request_id),
        )
        answer = await self._caller.write(_PUT, request)
        return t.Written(answer.version, answer.duplicate)

    async def delete(self, key: Data, *, if_version: int | None = None, request_id: bytes | None = None) -> t.Written:
        """Remove a key. It need not exist, unless `if_version` is given."""
        request = pb.DeleteRequest(
            key=args.data(key, "key"), if_version=args.version(if_version, "if_version"), request_id=args.request_id(request_id)
        )
        answer = await self._caller.write(_DELETE, request)
        return t.Written(answer.version, answer.duplicate)

    async def delete_range(
        self, prefix: Data | None = None, *, start: Data | None = None, end: Data | None = None, at: int | None = None
    ) -> int:
        """Delete the keys of a span that were written before the call, or up to `at`, and return their number.

        It works in steps of 10,000 keys, so some may be gone after an error. The number is too low if a step was retried.
        """
        span, deleted = args.explicit_span(prefix, start, end), 0
        if span is None:
            return 0
        request = pb.DeleteRangeRequest(start=span[0], end=span[1], at=args.positive(at, "at") or await self.begin())
        while True:
            step = await self._caller.write(_DELETE_RANGE, request)
            deleted, request.start = deleted + step.deleted, step.resume_key
            if not step.resume_key:
                return deleted

    async def add(
        self, key: Data, by: int = 1, *, ttl: Duration | None = None, renew_ttl: bool = False, request_id: bytes | None = None
    ) -> t.Counted:
        """Add to a value that is a whole number in decimal digits. A missing key counts as 0.

        `ttl` is the time to live for a key that has none. With `renew_ttl`, it also replaces the one that the key has.
        """
        name, by, given = args.data(key, "key"), args.integer(by, "by"), args.request_id(request_id)
        if ttl is not None:
            request = pb.AddExpiringRequest(key=name, by=by, ttl_ms=args.lifetime(ttl), renew=renew_ttl, request_id=given)
            answer = await self._caller.write(_ADD_EXPIRING, request)
        elif renew_ttl:
            raise invalid("renew_ttl", "needs ttl")
        else:
            answer = await self._caller.write(_ADD, pb.AddRequest(key=name, by=by, request_id=given))
        return t.Counted(answer.version, answer.duplicate, answer.value)

    async def set_max(self, key: Data, n: int, *, request_id: bytes | None = None) -> t.Counted:
        """Raise a number to `n`, if it is smaller."""
        request = pb.SetMaxRequest(key=args.data(key, "key"), value=args.integer(n, "n"), request_id=args.request_id(request_id))
        answer = await self._caller.write(_SET_MAX, request)
        return t.Counted(answer.version, answer.duplicate, answer.value)

    async def begin(self) -> int:
        """Return a timestamp after all acknowledged writes. Reads at it see the same snapshot."""
        return (await self._caller.read(_BEGIN, pb.BeginRequest())).at

    async def commit(
        self,
        mutations: Sequence[t.Mutation] = (),
        *,
        appends: Sequence[t.Append] = (),
        conditions: Sequence[t.Condition] = (),
        unchanged: Sequence[t.Unchanged] = (),
        request_id: bytes | None = None,
        sends: Sequence[Send] = (),
        member_changes: Sequence[SetMembers] = (),
    ) -> t.Committed:
        """Make all changes if all conditions hold, and otherwise none. An unknown outcome is an UnresolvedError.

        In a ConditionFailedError, the index counts `conditions`, `unchanged`, and the `versions` of `sends` and of `member_changes`.
        """
        request = pb.CommitRequest(
            mutations=[_mutation(m) for m in args.several(mutations, "mutations")],
            appends=t.append_messages(appends),
            conditions=[_condition(args.instance(c, t.Condition, "conditions")) for c in args.several(conditions, "conditions")],
            unchanged=[_unchanged(args.instance(u, t.Unchanged, "unchanged")) for u in args.several(unchanged, "unchanged")],
            request_id=args.request_id(request_id),
        )
        for send in args.several(sends, "sends"):
            request.MergeFrom(commit_part(args.instance(send, Send, "sends")))
        for change in args.several(member_changes, "member_changes"):
            request.MergeFrom(commit_part(args.instance(change, SetMembers, "member_changes")))
        return await send_commit(self._caller, request, ordered=True)

    @overload
    async def txn(self, f: Callable[[AsyncTx], Awaitable[T]]) -> TxnResult[T]: ...
    @overload
    async def txn(self, f: Callable[[AsyncTx], T]) -> TxnResult[T]: ...
    async def txn(self, f: Callable[[AsyncTx], T | Awaitable[T]]) -> TxnResult[T]:
        """Run `f` as a serializable transaction, and commit its writes when it returns.

        If somebody has changed what `f` has read, `f` runs again, up to 100 times, so it should have no effects except
        through `tx`. If it raises, nothing is written. If the outcome is unknown, the error is an UnresolvedError, and
        `f` does not run again.
        """
        return await run_txn(self._caller, f)

    async def new_request_id(self) -> bytes:
        """Return a request id with the cluster's time. It is valid for 10 minutes.

        The client makes one for each write by itself. To repeat a write after a restart of your process or after a
        cancellation, store an id with the write before the first attempt.
        """
        clock = self._caller.pool.clock
        if clock.offset is None:
            clock.observe((await self._caller.read(LOCATE, pb.LocateRequest(limit=1))).now_ms)
        return clock.new_id()


def _mutation(mutation: object) -> pb.Mutation:
    match mutation:
        case t.Put(key, value, ttl):
            return pb.Mutation(key=args.data(key, "key"), value=args.data(value, "value"), ttl_ms=args.lifetime(ttl))
        case t.Delete(key):
            return pb.Mutation(key=args.data(key, "key"), delete=True)
        case t.Add(key, by):
            return pb.Mutation(key=args.data(key, "key"), add=args.integer(by, "by"))
        case t.SetMax(key, n):
            return pb.Mutation(key=args.data(key, "key"), set_max=args.integer(n, "n"))
    raise invalid("mutations", f"must be Put, Delete, Add or SetMax, not {type(mutation).__name__}")


def _condition(condition: t.Condition) -> pb.Condition:
    return pb.Condition(key=args.data(condition.key, "key"), version=args.whole(condition.version, "version"))


def _unchanged(unchanged: t.Unchanged) -> pb.Unchanged:
    span = args.span(unchanged.prefix, unchanged.start, unchanged.end)
    if span is None:
        raise invalid("unchanged", "has an empty span")
    return pb.Unchanged(start=span[0], end=span[1], since=args.whole(unchanged.since, "since", 1))
