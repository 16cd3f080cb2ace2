"""Brings a device's copy of a user's conversations up to date."""

import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from vipkv._args import Duration
from vipkv._state import Position, SyncState
from vipkv._types import Head, HistoryPage, InboxPage, Member, Record
from vipkv.errors import GapError, NotMemberError


@dataclass(frozen=True, slots=True)
class Update:
    """A change to a device's copy of one conversation.

    If `left` is true, delete the conversation. If `reset` is true, delete its records; in any case, delete those below
    `head.floor_seq`. Then store each record in place of the one with its number.
    """

    stream: str
    head: Head = field(default_factory=Head)
    member: Member = field(default_factory=lambda: Member(""))
    records: list[Record] = field(default_factory=list)
    reset: bool = False
    left: bool = False

    @property
    def unread(self) -> int:
        return max(0, self.head.last_seq - max(self.member.read_seq, self.member.first_seq - 1, self.head.floor_seq - 1))


Updates = AsyncGenerator[Update, None]


@dataclass(frozen=True, slots=True)
class Reads:
    """The calls with which a sync reads. Each is made within `turn`."""

    inbox_page: Callable[..., Awaitable[InboxPage]]
    history_page: Callable[..., Awaitable[HistoryPage]]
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


class Syncer:
    def __init__(self, reads: Reads, user: str, state: SyncState, recent: int) -> None:
        self._reads = reads
        self._user = user
        self._state = state
        self._recent = recent
        self._unlisted: set[str] = set()  # in a listing: the device's conversations that the inbox has not shown yet
        self._paged = False
        self._removed = False  # the user has left a conversation after the inbox had counted it
        self._token = b""  # of the latest page
        self._total = 0

    async def run(self, wait: Duration = 0) -> Updates:
        state = self._state
        if state._token:
            try:
                async for update in self._apply_inbox(since=state._token, wait=wait):
                    yield update
            except GapError:  # the tenant was restored
                state._positions.update(dict.fromkeys(state._positions, Position()))
                state._token = b""
            # No sync reports that the user was erased, or that a changed role hides or shows conversations.
            if state._token and len(state._positions) == self._total and not self._removed:
                state._token = self._token
                return
        self._unlisted = set(state._positions)
        async for update in self._apply_inbox(sync=True):
            yield update
        if self._paged:  # pages miss the conversations that have moved to the front meanwhile
            async for update in self._apply_inbox(since=self._token):
                yield update
        for stream in sorted(self._unlisted):
            for update in self._leave(stream):
                yield update
        state._token = self._token

    async def _apply_inbox(self, **options: Any) -> Updates:
        async for page in self._reads.inbox(self._user, limit=1000, **options):
            for entry in page.conversations:
                self._unlisted.discard(entry.stream)
                if entry.left:
                    for update in self._leave(entry.stream):
                        yield update
                else:
                    async for update in self.update(entry.stream, entry.head, entry.member, page.at):
                        yield update
            self._token, self._total, self._paged = page.token, page.total, self._paged or bool(page.next_page)

    async def update(self, stream: str, head: Head, member: Member, at: int) -> Updates:
        """Yield the records that have changed since the conversation's position, and then move that to `at`."""
        positions = self._state._positions
        start, reset = positions.get(stream, Position()), False
        after: int | None = 0
        while after is not None:
            if not start.matches(head, member):  # it is new, or the user has left and joined again
                start, reset = Position(head.epoch, member.first_seq), True
                after = max(0, head.last_seq - self._recent) if self._recent else 0
            page = await self._reads.history(stream, self._user, after=after, limit=1000, changed_after=start.changed_after)
            if page is None:
                self._removed = True
                for update in self._leave(stream):
                    yield update
                return
            head, member = page.head, page.member
            if not start.matches(head, member):
                continue
            after = page.resume_seq
            if page.records or after is None:
                if reset:
                    positions[stream] = Position()
                yield Update(stream, head, member, page.records, reset)
                reset = False
        positions[stream] = start._replace(changed_after=at)

    def _leave(self, stream: str) -> Iterator[Update]:
        positions = self._state._positions
        if stream in positions:
            positions[stream] = Position()  # in case the caller applies the update and stops, and the user then joins again
            yield Update(stream, left=True)
            positions.pop(stream, None)
