"""The calls on streams."""

import builtins
from collections.abc import AsyncGenerator, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime

from vipkv import _args as args
from vipkv._args import Data, Duration
from vipkv._batch import batch_append
from vipkv._caller import Caller
from vipkv._order_appends import Appender
from vipkv._pool import Method
from vipkv._types import Annotation, Append, Appended, Head, NewRecords, Record, append_messages, own_annotation
from vipkv.errors import VipkvError
from vipkv.v1 import streams_pb2 as pb

_APPEND_REMEMBERED = Method("Streams/AppendRemembered", pb.AppendResponse)
_READ = Method("Streams/Read", pb.ReadResponse)
_SEEK = Method("Streams/Seek", pb.SeekResponse)
_HEAD = Method("Streams/Head", pb.HeadResponse)
_BATCH_HEAD = Method("Streams/BatchHead", pb.BatchHeadResponse)
_BATCH_LAST = Method("Streams/BatchLast", pb.BatchLastResponse)
_LIST = Method("Streams/List", pb.ListResponse)
_REPLACE = Method("Streams/Replace", pb.ReplaceResponse)
_REDACT = Method("Streams/Redact", pb.RedactResponse)
_TRUNCATE = Method("Streams/Truncate", pb.TruncateResponse)
_RETAIN = Method("Streams/Retain", pb.RetainResponse)
_DELETE = Method("Streams/DeleteStream", pb.DeleteStreamResponse)


@dataclass(frozen=True, slots=True)
class RecordsPage:
    records: list[Record]
    head: Head
    more: bool
    """The page is full, so more records may follow."""
    annotation: Annotation | None = None
    """With the option `annotations`: that of the stream itself."""


class AsyncStreams:
    """The calls on streams, which are sequences of numbered records."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._appender = Appender(caller)

    async def append(
        self,
        stream: str,
        records: NewRecords,
        *,
        expect_last_seq: int | None = None,
        expect_epoch: bytes | None = None,
        remember: Duration | None = None,
        request_id: bytes | None = None,
    ) -> Appended:
        """Append one record or several, all or none, and create the stream if needed.

        With `remember`, the stream recognises the records' client ids for 10 minutes to 7 days. An asyncio client's appends to
        one stream keep the order in which they were begun. Concurrent ones may be stored together, with the same version.
        """
        request = Append(stream, records, expect_last_seq, expect_epoch)._message()
        request.request_id.CopyFrom(args.request_id(request_id))
        if remember is None:
            return Appended._of(await self._appender.append(request))
        remembered = pb.AppendRememberedRequest(append=request, remember_ms=args.millis(remember, "remember"))
        return Appended._of(await self._caller.write(_APPEND_REMEMBERED, remembered))

    async def append_many(self, appends: Sequence[Append], *, request_id: bytes | None = None) -> builtins.list[Appended | Exception]:
        """Append to up to 10,000 different streams, and return the outcome or the error of each append.

        Each succeeds or fails by itself. To append to all streams or none, use `commit`.
        """
        return await batch_append(self._caller, append_messages(appends), args.request_id(request_id))

    async def read(
        self,
        stream: str,
        *,
        after: int = 0,
        before: int | None = None,
        reverse: bool = False,
        limit: int = 100,
        annotations: bool = False,
        expect_epoch: bytes | None = None,
    ) -> RecordsPage:
        """Return one page of the records whose numbers lie between `after` and `before`. With `reverse`, the newest come first."""
        request = pb.ReadRequest(
            stream=args.stream(stream),
            after_seq=args.whole(after, "after"),
            before_seq=args.positive(before, "before"),
            reverse=reverse,
            limit=args.positive(limit, "limit", 10_000),
            annotations=annotations,
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        page = await self._caller.read(_READ, request)
        return RecordsPage([Record._of(m) for m in page.records], Head._of(page.head), page.more, own_annotation(page.annotation))

    async def records(
        self,
        stream: str,
        *,
        after: int = 0,
        before: int | None = None,
        reverse: bool = False,
        limit: int | None = None,
        annotations: bool = False,
        expect_epoch: bytes | None = None,
    ) -> AsyncGenerator[Record, None]:
        """Yield the records of all pages of `read`."""
        left, epoch = args.left(limit), b""
        while left > 0:
            page = await self.read(
                stream,
                after=after,
                before=before,
                reverse=reverse,
                limit=min(left, 1000),
                annotations=annotations,
                expect_epoch=expect_epoch,
            )
            epoch = page.head._continuing(stream, epoch)
            for record in page.records:
                yield record
            if not page.more or not page.records:
                return
            left -= len(page.records)
            after, before = (after, page.records[-1].seq) if reverse else (page.records[-1].seq, before)

    async def latest(self, stream: str, n: int) -> builtins.list[Record]:
        """Return the newest n records, the oldest first."""
        return [record async for record in self.records(stream, reverse=True, limit=args.whole(n, "n"))][::-1]

    async def seek(self, stream: str, time: datetime, *, by_append: bool = False) -> tuple[int, Head]:
        """Return the number of the first record whose `time` is at least this, or `last_seq + 1`, and the stream's state."""
        request = pb.SeekRequest(stream=args.stream(stream), time_ms=args.time_ms(time, "time"), by_append=by_append)
        answer = await self._caller.read(_SEEK, request)
        return answer.seq, Head._of(answer.head)

    async def head(self, stream: str) -> Head:
        """Return the state of a stream, which need not exist."""
        return Head._of(await self._caller.read(_HEAD, pb.HeadRequest(stream=args.stream(stream))))

    async def heads(self, streams: Iterable[str]) -> builtins.list[Head]:
        """Return the states of at most 1,000 streams."""
        request = pb.BatchHeadRequest(streams=[args.stream(name) for name in args.several(streams, "streams")])
        return [Head._of(m) for m in (await self._caller.read(_BATCH_HEAD, request)).heads] if request.streams else []

    async def last_records(self, streams: Iterable[str]) -> builtins.list[tuple[Head, Record | None]]:
        """Return the state and the newest record of at most 1,000 streams."""
        names = [args.stream(name) for name in args.several(streams, "streams")]
        found: dict[bytes, tuple[Head, Record | None]] = {}
        while pending := [name for name in names if name not in found]:
            answer = await self._caller.read(_BATCH_LAST, pb.BatchLastRequest(streams=pending))
            if not any(m.HasField("head") for m in answer.streams):
                raise VipkvError("the node has answered for none of the streams")
            for name, m in zip(pending, answer.streams, strict=False):
                if m.HasField("head"):
                    found[name] = Head._of(m.head), Record._of(m.record) if m.HasField("record") else None
        return [found[name] for name in names]

    async def replace(
        self, stream: str, seq: int, body: Data, *, if_version: int, request_id: bytes | None = None, expect_epoch: bytes | None = None
    ) -> int:
        """Replace the body of a record that still has the given version, and return the new version."""
        request = pb.ReplaceRequest(
            stream=args.stream(stream),
            seq=args.whole(seq, "seq"),
            body=args.data(body, "body"),
            if_version=args.whole(if_version, "if_version", 1),
            request_id=args.request_id(request_id),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        return (await self._caller.write(_REPLACE, request)).version

    async def redact(self, stream: str, seq: int, *, expect_epoch: bytes | None = None) -> int:
        """Delete the body of a record forever, and return the new version."""
        request = pb.RedactRequest(
            stream=args.stream(stream), seq=args.whole(seq, "seq"), expect_epoch=args.opaque(expect_epoch, "expect_epoch")
        )
        return (await self._caller.write(_REDACT, request)).version

    async def truncate(self, stream: str, before_seq: int, *, expect_epoch: bytes | None = None) -> int:
        """Delete the records before a number, and return the first number that can be read."""
        request = pb.TruncateRequest(
            stream=args.stream(stream),
            before_seq=args.whole(before_seq, "before_seq"),
            expect_epoch=args.opaque(expect_epoch, "expect_epoch"),
        )
        return (await self._caller.write(_TRUNCATE, request)).floor_seq

    async def retain(self, stream: str, keep: Duration) -> None:
        """Set how long an existing stream keeps its records: at least a minute, or 0 for forever."""
        await self._caller.write(_RETAIN, pb.RetainRequest(stream=args.stream(stream), keep_ms=args.millis(keep, "keep")))

    async def delete(self, stream: str, *, expect_epoch: bytes | None = None, request_id: bytes | None = None) -> bool:
        """Delete a stream that has no members, and report whether it existed."""
        request = pb.DeleteStreamRequest(
            stream=args.stream(stream), expect_epoch=args.opaque(expect_epoch, "expect_epoch"), request_id=args.request_id(request_id)
        )
        return (await self._caller.write(_DELETE, request)).version != 0

    async def list(self, prefix: str = "") -> AsyncGenerator[tuple[str, Head], None]:
        """Yield the names and states of the streams whose names have a prefix, ordered by name."""
        request, more = pb.ListRequest(prefix=args.stream(prefix, "prefix"), limit=1000), True
        while more:
            page = await self._caller.read(_LIST, request)
            for m in page.streams:
                request.after = m.stream
                yield args.stream_name(m.stream), Head._of(m.head)
            more = page.more
