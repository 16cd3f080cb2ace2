"""The consumer of one stream's records."""

import re
import time
from datetime import datetime

from vipkv import _args as args
from vipkv._changes import Change
from vipkv._consume import GAPS, POLL_MS, Consumer, StartOverError
from vipkv._status import invalid, with_fields
from vipkv._streams import AsyncStreams, RecordsPage
from vipkv._types import Head, time_of
from vipkv.errors import BelowFloorError, GapError

_RECHECK_SECONDS = 0.25  # from this age on, a batch may have outlasted the replacement of its tenant
_STREAM_BYTES = 8  # the length of the first part of an epoch, which a promotion or a recovery keeps


def _position_at(seq: int, head: Head) -> bytes:
    return f"{seq}/{head.epoch.hex()}".encode()


def _position_before_stream(token: bytes) -> bytes:
    return f"0/@{token.hex()}".encode()


class RecordConsumer(Consumer):
    """Its cursor holds "SEQ/EPOCH", or "0/@TOKEN" with a token from a time at which the stream did not exist."""

    of_records = True
    _token = b""  # from before the last read
    _verified = False  # the position has been found in the stream since the cursor was loaded

    @property
    def _streams(self) -> AsyncStreams:
        return AsyncStreams(self.caller)

    @property
    def _stream(self) -> str:
        return args.stream_name(self.target.stream)

    async def load(self) -> None:
        await super().load()
        self._verified = False

    async def step(self) -> None:
        read_at = time.monotonic()
        try:
            page, restored = await self._read()
        except GAPS as gap:
            if not self.may_resync():
                raise
            await self._resync(gap)
            return
        head, begins_now = page.head, not self.version and not self.options.initial_state
        if not self.version and page.records:  # the registration may be old, if the stream was empty
            await self.register()
        if begins_now and head.exists:
            await self.commit(_position_at(head.last_seq, head))
        elif begins_now and self._token:
            await self.commit(_position_before_stream(self._token))
        elif page.records:
            appends = [Change("append", record.version, stream=self._stream, record=record) for record in page.records]
            await self.deliver(_position_at(page.records[-1].seq, head), page.records, appends, lambda: self._recheck(head, read_at))
        elif restored:  # the record that proves the restore may be truncated later
            await self.commit(_position_at(head.last_seq, head))
        else:
            await self._wait_for_records()

    async def check_position(self) -> None:
        _, epoch, _ = self._parse()
        if epoch and epoch != (await self._streams.head(self._stream)).epoch:
            raise GapError("the cursor is gone, and the stream was deleted or restored")

    def _parse(self) -> tuple[int, bytes, bytes]:
        """Return the number, and either the epoch or the token."""
        parts = re.fullmatch(r"([0-9]{1,19})/(@?)((?:[0-9a-f]{2})*)", self.position.decode("latin-1") or "0/")
        if not parts:
            raise invalid("cursor", "does not hold a position of consume_records")
        rest = bytes.fromhex(parts[3])
        return (int(parts[1]), b"", rest) if parts[2] else (int(parts[1]), rest, b"")

    def _after_save(self) -> datetime:
        """The consumer has processed no record from this time on."""
        return args.moment(time_of(self.version) + 1)

    async def _read(self) -> tuple[RecordsPage, bool]:
        """Return the records after the position, and whether the stream is a copy or a branch of the one that the position names."""
        seq, epoch, start = self._parse()
        page = await self._streams.read(self._stream, after=seq, limit=self.limit())
        head = page.head
        restored = bool(epoch) and epoch != head.epoch
        other_stream = restored and epoch[:_STREAM_BYTES] != head.epoch[:_STREAM_BYTES]
        unverified = restored or not self._verified  # a recovery by an older release keeps the epoch
        if start and head.floor_seq > 1:
            await self._check_first(start, head.floor_seq)
        elif other_stream or (epoch and (seq > head.last_seq or (unverified and seq >= head.floor_seq))):
            await self._check_last(seq, head)
        self._verified = True
        if restored:
            self.warn_of_branch(f"after record {seq} in the epoch {head.epoch.hex()}")
        return page, restored

    async def _check_last(self, last: int, head: Head) -> None:
        """Fail with a gap unless the stream has the last record that was processed.

        A restored copy keeps the numbers and times of records. In a stream that was made again, or has lost its end, the
        record is missing or younger than the cursor.
        """
        gone = GapError("the stream was deleted, or it was restored or recovered without the last record that the consumer has processed")
        if not head.exists or not head.floor_seq <= last <= head.last_seq:
            raise gone
        page = await self._streams.read(self._stream, after=last - 1, limit=1)
        if page.head.epoch != head.epoch or [record.seq for record in page.records] != [last]:
            raise StartOverError
        if page.records[0].appended >= self._after_save():
            raise gone

    async def _check_first(self, token: bytes, floor_seq: int) -> None:
        """Fail if the first record since the token is truncated. The floor does not tell, because numbers continue after a deletion."""
        truncated = with_fields(
            BelowFloorError(f"the records were truncated; the first that can be read is {floor_seq}"), floor_seq=floor_seq
        )
        more = True
        while more:
            try:
                batch = await self.changes(token=token, keys_only=True, limit=1)
            except GAPS as gap:
                raise truncated from gap
            if batch.changes and batch.changes[0].truncated:
                raise truncated
            token, more = batch.token, batch.more and not batch.changes

    async def _recheck(self, read: Head, read_at: float) -> None:
        """A restored cursor may have the expected version, although the restored stream lacks the batch."""
        if time.monotonic() - read_at >= _RECHECK_SECONDS:
            head = await self._streams.head(self._stream)
            if head.exists and head.epoch != read.epoch:
                raise StartOverError

    async def _resync(self, gap: Exception) -> None:
        """Move the cursor before the oldest record that was not processed."""
        token = (await self.changes()).token
        younger, head = await self._streams.seek(self._stream, self._after_save(), by_append=True)
        first = max(head.floor_seq, min(younger, self._parse()[0] + 1))
        await self.resync(_position_at(first - 1, head) if head.exists else _position_before_stream(token), gap)

    async def _wait_for_records(self) -> None:
        token, self._token = self._token, b""
        try:
            batch = await self.changes(token=token, keys_only=True, limit=1, wait_ms=POLL_MS if token else 0)
        except GAPS as gap:
            raise StartOverError from gap
        if not batch.changes:  # otherwise the reads catch up, and the next wait begins after them
            self._token = batch.token
