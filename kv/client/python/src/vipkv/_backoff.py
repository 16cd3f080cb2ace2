"""What keeps many clients from overwhelming a cluster that is recovering. The bounds are in kv/client/testdata/outages.json."""

import math
import random
import time

# A backoff begins anew after this time without a failure. A success does not reset it, because an overloaded cluster has some.
_CALM_SECONDS = 30
_SPARE_GAP_MIN_SECONDS, _SPARE_GAP_MAX_SECONDS = 1, 16
# During an outage, the time between a client's retries is up to this part of the outage so far.
_OUTAGE_DIVISOR, _RETRY_GAP_MAX_SECONDS = 5, 2


def jitter(seconds: float) -> float:
    return random.uniform(seconds / 2, seconds)


class Backoff:
    """Counts failures that follow each other closely."""

    def __init__(self, first: float, longest: float) -> None:
        self.failures = 0
        self._first, self._longest = first, longest
        self._last = -math.inf

    def next(self) -> float:
        """Count a failure, and return a pause that doubles each time."""
        now = time.monotonic()
        self.failures, self._last = 1 if now - self._last > _CALM_SECONDS else self.failures + 1, now
        return jitter(min(self._first * (1 << min(self.failures - 1, 10)), self._longest))


class SpareBudget:
    """Spaces the connections that a client opens beside those that have failed. `skipped` gaps pass before the first."""

    def __init__(self, skipped: int) -> None:
        self._skipped = skipped
        self._gaps = Backoff(_SPARE_GAP_MIN_SECONDS, _SPARE_GAP_MAX_SECONDS)
        self._due_at = -math.inf

    def take(self) -> bool:
        """Report whether the next connection is due, and count it if so."""
        if time.monotonic() < self._due_at:
            return False
        self._due_at = time.monotonic() + self._gaps.next()
        return self._gaps.failures > self._skipped


class Outage:
    """Paces the retries of all calls of a client while none is served. One of them is enough to notice that the cluster is back."""

    def __init__(self) -> None:
        self._began: float | None = None
        self._due_at = self._last_failure = -math.inf

    def failed(self) -> None:
        now = time.monotonic()
        if self._began is None or now - self._last_failure > _CALM_SECONDS:  # an idle client has not seen the last outage end
            self._began = self._due_at = now
        self._last_failure = now

    def end(self) -> None:
        self._began = None

    def lasts(self) -> bool:
        return self._began is not None

    def duration(self) -> float:
        """Return the time from the first failure to the latest one, or 0 if there is no outage."""
        return 0 if self._began is None else self._last_failure - self._began

    def is_due(self) -> bool:
        """Like `allows_retry`, but it counts nothing."""
        return self._began is None or time.monotonic() >= self._due_at

    def allows_retry(self) -> bool:
        """Report whether a retry may be sent now, and count it if so."""
        if self._began is None:
            return True
        if (now := time.monotonic()) < self._due_at:
            return False
        self._due_at = now + jitter(min((now - self._began) / _OUTAGE_DIVISOR, _RETRY_GAP_MAX_SECONDS))
        return True
