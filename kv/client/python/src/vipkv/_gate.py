import asyncio
import time
from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Literal

from vipkv._recent_calls import RecentCalls
from vipkv._status import with_fields
from vipkv.errors import ThrottledError

Outcome = Literal["answered", "shed", "failed"]
"""How an attempt has ended: with a result or a final error, refused for overload, or in any other way."""

# The window grows by one with each answer, up to the node's advice or _WINDOW_MAX. A pipe holds a few more calls, for those that
# were given up. It never has more than _WINDOW_FIRST places beyond twice the attempts in flight, so a long queue cannot pour
# into a node at once.
_WINDOW_FIRST, _WINDOW_MAX = 128, 1000
# Each attempt that the node sheds takes _SHED_PLACES off the window, down to _WINDOW_MIN. Attempts outside pipes get no advice.
_SHED_PLACES, _WINDOW_MIN = 2, 4
# How long such an attempt keeps its place. Otherwise refusals, which are quick, would pass the whole queue to the node.
_REFUSAL_HOLD_SECONDS = 0.1
_ADVICE_SECONDS = 2  # how long a node's advice holds
_QUEUE_MAX = 100_000  # bounds the calls that wait at one gate; as many again may wait if each is the only one of its credential
_UNSENT_PAUSE_MS = 500  # the pause that the error of an unsent call asks for
_UNSENT_REASON = "not sent, because the node cannot keep up with this client's calls"
# A party's newest call goes first if its queue would take more than this part of the time that this call can wait.
# From half of that, the node is told that the calls are late.
_STANDING_SHARE = 1 / 4
_UNSENT_PARTIES_MAX = 4096  # bounds the credentials whose shed calls a gate remembers until it can report them


@dataclass(slots=True, eq=False)
class _Waiter:
    patience: float
    decided: asyncio.Future[None]
    turn: "Turn | None" = None


@dataclass(slots=True, eq=False)
class _Party:
    """The calls of one credential at a gate."""

    credential: str
    running: int = 0
    # The oldest first, each with the timer that sheds it. Unlike a dict, an OrderedDict finds both ends in constant time.
    waiters: OrderedDict[_Waiter, asyncio.TimerHandle] = field(default_factory=OrderedDict)


@dataclass(slots=True)
class Turn:
    """An attempt's place in the window."""

    gate: "Gate"
    party: _Party
    began: float


class Gate:
    """Limits the attempts in flight at one node to the window that the node advises.

    Further calls wait here, where they cost the node nothing, and fail unsent if their turn does not come in time. All
    clients of a pool share the gate, and their credentials take turns.

    Only the node lowers the window. So no quota, missing key or stalled range of one tenant can shrink it.
    """

    def __init__(self) -> None:
        self._adviser: object | None = None  # the connection whose advice holds
        self._advised = 0
        self._advised_until = 0.0
        self._window = _WINDOW_FIRST
        self._running = 0
        self._waiting = 0
        self._parties: dict[str, _Party] = {}  # those with running or waiting calls
        # Each party with waiting calls is in one of these queues. A quiet one that begins to wait within its share is fresh
        # until its next turn, and goes before the others. So it does not wait for a whole round of loud ones.
        self._fresh: OrderedDict[_Party, None] = OrderedDict()
        self._rota: OrderedDict[_Party, None] = OrderedDict()
        self._recent = RecentCalls()
        self._attempt_seconds = 0.0  # a moving average over the attempts that were answered
        self._unsent: dict[str, int] = {}  # the shed calls that the node has not been told of, by credential
        self._late = False

    def advise(self, connection: object, window: int) -> None:
        """Take note of the window in a message. 0 lifts the advice, unless another connection has given it."""
        if window:
            self._adviser, self._advised, self._advised_until = connection, min(window, _WINDOW_MAX), time.monotonic() + _ADVICE_SECONDS
        elif self._adviser is connection:
            self._adviser = None

    def try_enter(self, credential: str) -> Turn | None:
        """Return a turn if the call need not wait. The caller ends each turn with `leave`."""
        party = self._party_of(credential)
        if self._running < self._window or (not party.waiters and self._is_owed(party)):
            if self._adviser is not None:
                self._recent.add(credential)
            return self._start(party)
        self._forget(party)
        return None

    async def wait(self, credential: str, patience: float) -> Turn:
        """Wait for a turn, after `try_enter` has found none. After `patience` seconds, fail with a ThrottledError."""
        loop, party = asyncio.get_running_loop(), self._party_of(credential)
        waiter = _Waiter(patience, loop.create_future())
        quiet = self._recent.add(credential)
        if not party.waiters:
            (self._fresh if quiet and party.running <= self._share() else self._rota)[party] = None
        party.waiters[waiter] = loop.call_later(patience, self._shed, party, waiter)
        self._waiting += 1
        if self._waiting > (_QUEUE_MAX if len(party.waiters) > 1 else 2 * _QUEUE_MAX):
            self._shed(party, next(iter(party.waiters)))
        try:
            await waiter.decided
        except asyncio.CancelledError:
            if waiter.turn:
                self.leave(waiter.turn, "failed")
            elif waiter in party.waiters:
                self._dequeue(party, waiter)
                self._forget(party)
            raise
        if waiter.turn is None:
            raise with_fields(ThrottledError(_UNSENT_REASON), reason=_UNSENT_REASON, retry_after_ms=_UNSENT_PAUSE_MS, overloaded=True)
        return waiter.turn

    def leave(self, turn: Turn, outcome: Outcome) -> None:
        """End a turn."""
        if outcome == "shed":
            asyncio.get_running_loop().call_later(_REFUSAL_HOLD_SECONDS, self._release, turn, outcome)
        else:
            self._release(turn, outcome)

    def take_unsent(self, credential: str) -> int:
        """Return how many calls of a credential were shed since the last report. The caller tells the node."""
        return self._unsent.pop(credential, 0)

    def take_late(self) -> bool:
        """Report whether the waiting calls have been late since the last report. The caller tells the node."""
        late, self._late = self._late, False
        return late

    def _release(self, turn: Turn, outcome: Outcome) -> None:
        party, now = turn.party, time.monotonic()
        if outcome == "shed":
            self._window = max(self._window - _SHED_PLACES, _WINDOW_MIN)
        elif outcome == "answered":
            self._attempt_seconds += (now - turn.began - self._attempt_seconds) / 16
            self._window += 1
        if now >= self._advised_until:
            self._adviser = None
        self._window = min(self._window, 2 * self._running + _WINDOW_FIRST, _WINDOW_MAX if self._adviser is None else self._advised)
        if self._adviser is None and not self._waiting:
            self._unsent.clear()  # the overload is over
        party.running -= 1
        self._running -= 1
        while self._fresh and self._is_owed(quiet := next(iter(self._fresh))):
            self._admit(quiet)
        while party.waiters and self._is_owed(party):
            self._admit(party)
        while self._waiting and self._running < self._window:
            self._admit(self._next())
        self._forget(party)

    def _next(self) -> _Party:
        """Return the party whose turn it is. If each call has its own credential, it is the queue of fresh ones that stands."""
        if not self._fresh:
            return next(iter(self._rota))
        newest = next(reversed(self._fresh))
        stands = self._attempt_seconds * len(self._fresh) / self._window > next(iter(newest.waiters)).patience * _STANDING_SHARE
        return newest if stands else next(iter(self._fresh))

    def _party_of(self, credential: str) -> _Party:
        if (party := self._parties.get(credential)) is None:
            party = self._parties[credential] = _Party(credential)
        return party

    def _forget(self, party: _Party) -> None:
        """Drop a party if it has no calls."""
        if not party.running and not party.waiters:
            del self._parties[party.credential]

    def _share(self) -> int:
        """Return half of an equal part of the window."""
        return self._window // (2 * len(self._parties))

    def _is_owed(self, party: _Party) -> bool:
        """A party below its share may exceed the window, which the calls of a tenant with a stalled range may have filled.

        That tenant may have a credential for each user, so while the node advises nothing, any party is owed one place.
        """
        if party.running == 0 and self._adviser is None and self._window >= _WINDOW_FIRST and self._running < _WINDOW_MAX:
            return True
        return party.running < self._share() and self._running < 3 * self._window // 2

    def _start(self, party: _Party) -> Turn:
        party.running += 1
        self._running += 1
        return Turn(self, party, time.monotonic())

    def _admit(self, party: _Party) -> None:
        """Give a turn to one of the party's waiters.

        That is the oldest, unless the queue stands: in order of arrival, all calls would then wait for nearly as long as they
        can, and the same number would be shed.
        """
        waiter = next(reversed(party.waiters))
        if self._attempt_seconds * len(party.waiters) / (party.running + 1) <= waiter.patience * _STANDING_SHARE:
            waiter = next(iter(party.waiters))
        self._late |= self._attempt_seconds * self._waiting / self._window > waiter.patience * _STANDING_SHARE / 2
        waiter.turn = self._start(party)
        self._dequeue(party, waiter)
        if party.waiters:
            self._unlist(party)
            self._rota[party] = None

    def _shed(self, party: _Party, waiter: _Waiter) -> None:
        if (calls := self._unsent.get(party.credential, 0)) or len(self._unsent) < _UNSENT_PARTIES_MAX:
            self._unsent[party.credential] = calls + 1
        self._dequeue(party, waiter)
        self._forget(party)

    def _dequeue(self, party: _Party, waiter: _Waiter) -> None:
        """End a wait. Its task may have been cancelled, and not have run since."""
        party.waiters.pop(waiter).cancel()
        self._waiting -= 1
        if not waiter.decided.done():
            waiter.decided.set_result(None)
        if not party.waiters:
            self._unlist(party)

    def _unlist(self, party: _Party) -> None:
        self._fresh.pop(party, None)
        self._rota.pop(party, None)
