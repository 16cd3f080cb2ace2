"""Reads what a device lacks of one conversation."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from vipkv._state import Position
from vipkv._types import AnnotationSet, Head, HistoryPage, InboxPage, Member, Record
from vipkv.errors import NotMemberError

_READ_AHEAD_MAX = 64  # calls in progress with which all syncs of a client read ahead
_PAGE_LIMIT = 1000
_BEHIND_PAGE_MIN = 100


class Limits(NamedTuple):
    """The options of a sync; 0 is no limit."""

    recent: int
    max_behind: int
    annotations: bool
    badges: bool
    replies: bool

    def position(self, head: Head, member: Member, changed_after: int = 0) -> Position:
        return Position(head.epoch, member.first_seq, changed_after, self.annotations, member.state.hidden_since)


@dataclass(frozen=True, slots=True)
class Reads:
    """The calls with which a sync reads. Each is made within `turn`, except those in `ahead`, which the client's syncs share."""

    inbox_page: Callable[..., Awaitable[InboxPage]]
    history_page: Callable[..., Awaitable[HistoryPage]]
    ahead: set[object]
    turn: contextlib.AbstractAsyncContextManager[Any] = field(default_factory=contextlib.nullcontext)

    async def inbox(self, user: str, **options: Any) -> AsyncGenerator[InboxPage, None]:
        """Yield all pages."""
        while options.get("page") != b"":
            async with self.turn:
                page = await self.inbox_page(user, **options)
            yield page
            options.update(page=page.next_page, wait=0)

    async def history(self, stream: str, user: str, **options: Any) -> HistoryPage | None:
        """Return None if the user is no member."""
        async with self.turn:
            with contextlib.suppress(NotMemberError):
                return await self.history_page(stream, user, **options)
        return None


@dataclass(slots=True)
class CatchUp:
    """It does not touch the state, so it can run ahead of its turn."""

    reads: Reads
    user: str
    limits: Limits
    stream: str
    start: Position
    last_seq: int  # the records up to it have been yielded before, unless they were edited since
    reset: bool = False  # the next page begins the conversation anew; the caller clears it
    _restarted: bool = False
    _after: int = 0
    _missed: int = 0
    _ahead: asyncio.Task[HistoryPage | None] | None = None

    def restart(self, head: Head, member: Member) -> None:
        recent = self.limits.recent or self.limits.max_behind
        self.start, self.reset, self._restarted = self.limits.position(head, member), True, True
        self._after = max(0, head.last_seq - recent) if recent else 0

    def read_ahead(self) -> bool:
        """Start to read the first page, and report whether the client had room for the call."""
        if len(self.reads.ahead) >= _READ_AHEAD_MAX:
            return False
        self._ahead = asyncio.create_task(self._read(replace(self.reads, turn=contextlib.nullcontext())))
        self._ahead.add_done_callback(self._finished)
        self.reads.ahead.add(self._ahead)
        return True

    def _finished(self, task: asyncio.Task[HistoryPage | None]) -> None:
        self.reads.ahead.discard(task)
        if not task.cancelled():
            task.exception()  # take raises it, unless the caller has left the loop

    def cancel(self) -> None:
        if self._ahead:
            self._ahead.cancel()

    async def take(self) -> HistoryPage | None:
        """Return the next page to yield, or None if the user is no member."""
        ahead, self._ahead = self._ahead, None
        return await (ahead or self._read(self.reads))

    async def _read(self, reads: Reads) -> HistoryPage | None:
        while True:
            bound = 0 if self._restarted else self.limits.max_behind
            limit = max(_BEHIND_PAGE_MIN, min(bound + 1, _PAGE_LIMIT)) if bound else _PAGE_LIMIT
            page = await reads.history(
                self.stream,
                self.user,
                after=self._after,
                limit=limit,
                changed_after=self.start.changed_after,
                annotations=self.limits.annotations,
                badge=self.limits.badges,
                replies=self.limits.replies,
            )
            if page is None:
                return None
            self._after = page.resume_seq or 0
            # The user may have left and joined again since the inbox was read.
            if not self.start.matches(page.head, page.member) or (bound and self._behind(page) > bound):
                self.restart(page.head, page.member)
                continue
            self.start = self.start.hiding(page.member)
            if page.records or page.threads or page.resume_seq is None:
                return page

    def detach_annotations(self, page: list[Record]) -> tuple[list[Record], list[AnnotationSet]]:
        """Separate records from their annotations, and drop the records that the page has only because of those."""
        sets = [AnnotationSet(r.seq, r.annotations_version, r.annotations) for r in page if r.annotations_version]
        changed = (r for r in page if not self._only_annotated(r))
        return [replace(r, annotations=(), annotations_version=0) if r.annotations_version else r for r in changed], sets

    def _only_annotated(self, record: Record) -> bool:
        return record.version <= self.start.changed_after < record.annotations_version

    def _behind(self, page: HistoryPage) -> int:
        """Count a page, and return how many records the device has missed at least."""
        later = 0
        for record in page.records:
            if self._only_annotated(record):
                self._missed += 1
                continue
            if record.seq > self.last_seq or record.state != "appended":
                self._missed += 1
            if later or record.state == "appended":  # all records after a new one are new
                later = max(0, page.head.last_seq - max(record.seq, self.last_seq))
        return self._missed + later
