"""Tells a silent node from a slow link, on which answers are still arriving."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import NamedTuple

_BULK_BYTES = 16 << 10  # a message of this size may have held up the answers behind it


class Patience(NamedTuple):
    """Lets a wait go on past its deadline while answers arrive."""

    until: float
    gap: float  # the longest time between two of them


class Arrivals:
    """Follows the answers on one connection."""

    def __init__(self) -> None:
        self.last_bulk = -math.inf

    def received(self, size: int) -> None:
        if size >= _BULK_BYTES:
            self.last_bulk = time.monotonic()


class AnswerTimer:
    """Calls `expire` at the deadline, or with patience when no more answers arrive."""

    __slots__ = ("_arrivals", "_expire", "_patience", "_timer")

    def __init__(self, arrivals: Arrivals, deadline: float, patience: Patience | None, expire: Callable[[], None]) -> None:
        self._arrivals, self._patience, self._expire = arrivals, patience, expire
        self._timer = asyncio.get_running_loop().call_later(deadline - time.monotonic(), self._check)

    def _check(self) -> None:
        patience = self._patience
        if patience and (left := min(patience.until, self._arrivals.last_bulk + patience.gap) - time.monotonic()) > 0:
            self._timer = asyncio.get_running_loop().call_later(left, self._check)
        else:
            self._expire()

    def cancel(self) -> None:
        self._timer.cancel()
