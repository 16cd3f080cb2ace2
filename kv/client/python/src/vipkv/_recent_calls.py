import time

_HALF_LIFE_SECONDS = 5  # the time after which the counts are halved
_CREDENTIALS_MAX = 4096  # bounds the credentials that are counted


class RecentCalls:
    """Counts the calls at a gate whose window is short.

    Among many credentials, even a loud one seldom has two calls waiting, so only its past tells it from a quiet one.
    """

    def __init__(self) -> None:
        self._calls: dict[str, int] = {}
        self._total = 0
        self._halved_at = 0.0

    def add(self, credential: str) -> bool:
        """Count a call. Return whether its credential has had at most half as many as the average one."""
        now = time.monotonic()
        if (halvings := int((now - self._halved_at) // _HALF_LIFE_SECONDS)) > 0:
            self._calls = {other: left for other, calls in self._calls.items() if (left := calls >> halvings)}
            self._total, self._halved_at = sum(self._calls.values()), now
        calls = self._calls.get(credential, 0)
        quiet = 2 * calls * len(self._calls) <= self._total
        if calls or len(self._calls) < _CREDENTIALS_MAX:
            self._calls[credential] = calls + 1
            self._total += 1
        return quiet
