"""Keeps writes to one target in the order in which the application began them.

A node runs calls side by side, and a retry may go to another node, so a write makes its own attempts only when the earlier ones to
its targets have ended. Before that, it may follow one of them in a sequence (_order_sequences.py).
"""

import asyncio
import copy
import math
import time
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeVar

from vipkv import errors
from vipkv._order_targets import Targets
from vipkv._retry import classify
from vipkv._status import with_fields

if TYPE_CHECKING:
    from vipkv._order_sequences import Sequence

T = TypeVar("T")

_WAITING_MAX = 100_000  # bounds the writes that wait for one target
_FULL = f"not sent, because {_WAITING_MAX} writes wait for the same key, stream or sender: write less often, or connect with ordered=False"
# A write with less time left, or less than a quarter of its timeout, is not sent. It would probably end in doubt.
_SEND_MARGIN_SECONDS = 1
# The followers of a failed write were sent in vain. So their number halves with a failure, and grows by a share of each success.
_FOLLOWERS_AT_FIRST, _FOLLOWERS_MAX, _FOLLOWERS_GROWTH = 64, 256, 0.25


@dataclass(slots=True, eq=False)
class _Stage:
    """One write, or consecutive ones that commute and so run together."""

    commuting: str | None
    places: set["Place"] = field(default_factory=set)
    older: "_Stage | None" = None  # its neighbours in the lane
    newer: "_Stage | None" = None


@dataclass(slots=True, eq=False)
class _Lane:
    """The unfinished writes to one target. Those of the oldest stage may run."""

    name: Hashable
    newest: _Stage | None = None
    size: int = 0
    answered_at: float = -math.inf  # when the cluster last carried out one of them, or refused it for good
    failure: Exception | None = None  # why the last write without such an answer has failed
    rushed: bool = False  # since the last answer, a write has failed that had less than half of its timeout
    given_up_at: float = -math.inf  # when a batch last gave this target up, while others of its targets answered
    followers: float = _FOLLOWERS_AT_FIRST  # how many writes may follow the next one in a sequence


@dataclass(slots=True, eq=False)
class Place:
    """A write's place in the lanes of its targets. It waits only for earlier writes, so there are no deadlocks."""

    began: float = field(default_factory=time.monotonic)
    stages: dict[_Lane, _Stage] = field(default_factory=dict)
    blocked: int = 0  # the number of lanes in which it is not yet first
    first: asyncio.Event | None = None  # None if it never had to wait
    follow: Callable[["Sequence"], bool] | None = None  # adds the write to a sequence, or returns False

    def is_followed(self) -> bool:
        return any(stage.newer for stage in self.stages.values())

    def lengthen_sequences(self) -> None:
        for lane in self.stages:
            lane.followers = min(lane.followers + _FOLLOWERS_GROWTH, _FOLLOWERS_MAX)

    def shorten_sequences(self, length: int) -> None:
        """Note that a sequence of this length has failed."""
        for lane in self.stages:
            lane.followers = max(2, min(lane.followers, length) / 2)

    def note(self, failure: Exception | None, rushed: bool = False) -> None:
        """Record that the write has got a final answer, or else its failure."""
        for lane in self.stages:
            lane.failure = failure
            lane.rushed |= rushed
            if failure is None:
                lane.answered_at, lane.rushed = time.monotonic(), False


def _first_outside(stage: _Stage | None, taken: set[Place]) -> Place | None:
    return next((place for place in stage.places if place not in taken), None) if stage else None


def _next_after(last: Place, taken: set[Place]) -> Place | None:
    """Return a write that waits only for those in `taken`.

    It shares a target with `last`, since a sequence must not make a write wait for one that does not concern it.
    """
    tried: set[Place] = set()
    for stage in last.stages.values():
        # The others of its own stage come first. Those with further targets may have to wait for other ranges.
        sibling = _first_outside(stage, taken) if stage.older else None
        place = sibling or _first_outside(stage.newer, taken)
        if not place or place in tried or (sibling and len(sibling.stages) + len(last.stages) > 2):
            continue
        if not any(_first_outside(own.older, taken) for own in place.stages.values()):
            return place
        tried.add(place)
    return None


def not_sent() -> errors.DeadlineExceededError:
    return errors.DeadlineExceededError("not sent, because an earlier write to the same key, stream or sender got no answer in time")


class WriteOrder:
    """The order of all clients from one call of `connect`."""

    def __init__(self, timeout: float) -> None:
        self.timeout = timeout
        self._lanes: dict[Hashable, _Lane] = {}

    def enter(self, writer: Hashable, targets: Targets) -> Place:
        """Put a write behind the earlier ones of the same writer. The caller must pass the result to `run` or `leave`."""
        place = Place()
        for target, commuting in targets.items():
            name = writer, target
            lane = self._lanes[name] = self._lanes.get(name) or _Lane(name)
            if lane.size > _WAITING_MAX:
                self.leave(place)
                raise with_fields(errors.ThrottledError(_FULL), reason=_FULL, retry_after_ms=1000, overloaded=False)
            stage = older = lane.newest
            if not stage or not commuting or stage.commuting != commuting:
                stage = lane.newest = _Stage(commuting, older=older)
                if older:
                    older.newer = stage
            place.blocked += stage.older is not None
            stage.places.add(place)
            place.stages[lane] = stage
            lane.size += 1
        place.first = asyncio.Event() if place.blocked else None
        return place

    def last(self, writer: Hashable, target: Hashable) -> Place | None:
        """Return a place in the last stage of a target."""
        lane = self._lanes.get((writer, target))
        return next(iter(lane.newest.places)) if lane and lane.newest else None

    def take_followers(self, first: Place, sequence: "Sequence") -> None:
        """Add the writes that can follow a running one to its sequence."""
        taken, most = {first}, min(lane.followers for lane in first.stages)
        place = _next_after(first, taken)
        while place and place.follow and len(taken) <= most and place.follow(sequence):
            taken.add(place)
            place = _next_after(place, taken)

    def give_up(self, writer: Hashable, target: Hashable) -> None:
        """Record that the batch in progress got no final answer for one of its targets."""
        self._lanes[writer, target].given_up_at = time.monotonic()

    def waited_in_vain(self, writer: Hashable, target: Hashable, began: float) -> bool:
        """Report whether the batch in progress had waited for half of its timeout when an earlier one gave the target up."""
        return self._lanes[writer, target].given_up_at - began > self.timeout / 2

    async def run(self, place: Place, write: Callable[[float], Awaitable[T]]) -> T:
        """Call `write` when the place is first in all its lanes, with the part of the timeout that the wait has used."""
        try:
            spent = await self._wait(place, place.first) if place.first else 0
            try:
                answer = await write(spent)
            except Exception as err:
                verdict = classify(err)
                place.note(err if verdict.retry or verdict.maybe_done else None, rushed=spent > self.timeout / 2)
                raise
            place.note(None)
            return answer
        finally:
            self.leave(place)

    async def _wait(self, place: Place, first: asyncio.Event) -> float:
        """A long queue that moves must not time out, and one that is stuck must not take a timeout for each write.

        So the wait counts only since the last answer. It needs no timer, because the writes ahead have their own.
        """
        await first.wait()
        spent = time.monotonic() - max(place.began, *(lane.answered_at for lane in place.stages))
        # While writes keep coming, the oldest has little more than the margin. If the cluster needs longer, none would succeed again.
        margin = self.timeout / 2 if any(lane.rushed for lane in place.stages) else min(_SEND_MARGIN_SECONDS, self.timeout / 4)
        if self.timeout - spent >= margin:
            return spent
        cause = next((lane.failure for lane in place.stages if lane.failure), None)
        if isinstance(cause, errors.VipkvError) and not isinstance(cause, errors.AmbiguousError):
            raise copy.copy(cause)
        raise not_sent()

    def leave(self, place: Place) -> None:
        """Let the next writes go on. A second call does nothing."""
        place.follow = None
        while place.stages:
            lane, stage = place.stages.popitem()
            lane.size -= 1
            stage.places.remove(place)
            if not lane.size:
                del self._lanes[lane.name]
            elif not stage.places:
                older, newer = stage.older, stage.newer
                if older:
                    older.newer = newer
                if newer:
                    newer.older = older
                else:
                    lane.newest = older
                for following in newer.places if newer and not older else ():
                    following.blocked -= 1
                    if following.first and not following.blocked:
                        following.first.set()
