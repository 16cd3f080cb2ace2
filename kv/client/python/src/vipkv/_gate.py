import asyncio
import math
import time
from collections import deque

from vipkv.errors import ThrottledError

_LIMIT_MIN = 64
_LIMIT_MAX = 16_384
_COOLDOWN_SECONDS = 0.25


class Gate:
    """Limits a client's attempts in flight, so that an overloaded cluster does not spend its time on refusals and retries.

    Further calls wait in the order of their arrival. The limit halves on overload, and grows slowly while calls wait.
    """

    def __init__(self) -> None:
        self._limit = 1024.0
        self._in_flight = 0
        self._halved_at = -math.inf
        self._waiting: deque[asyncio.Future[None]] = deque()

    def try_enter(self) -> bool:
        if self._in_flight >= self._limit:  # otherwise nobody waits
            return False
        self._in_flight += 1
        return True

    async def enter(self, deadline: float) -> None:
        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        try:
            async with asyncio.timeout(deadline - time.monotonic()):
                await turn
        except BaseException as err:
            if not turn.cancel() and not turn.cancelled():  # its turn had come
                self.leave(overloaded=False)
            if isinstance(err, TimeoutError):
                raise ThrottledError("not sent: the cluster cannot keep up with this client's calls") from None
            raise

    def leave(self, overloaded: bool) -> None:
        self._in_flight -= 1
        if overloaded and time.monotonic() - self._halved_at >= _COOLDOWN_SECONDS:
            self._limit, self._halved_at = max(self._limit / 2, _LIMIT_MIN), time.monotonic()
        elif not overloaded and self._waiting:
            self._limit = min(self._limit + 0.1, _LIMIT_MAX)
        while self._waiting and self._in_flight < self._limit:
            turn = self._waiting.popleft()
            if not turn.cancelled():
                self._in_flight += 1
                turn.set_result(None)
