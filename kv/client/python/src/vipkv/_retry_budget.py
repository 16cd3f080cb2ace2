import time

_TOKENS_MAX, _TOKENS_PER_SECOND = 100, 20


class RetryBudget:
    """Bounds the retries that an overloaded node has to refuse.

    The retry of a call that was shed takes a token, and returns it unless it is shed again.
    """

    def __init__(self) -> None:
        self._spent = 0.0
        self._at = time.monotonic()  # up to when new tokens are counted in _spent

    def take(self) -> bool:
        """Take a token, and return False if there is none."""
        now = time.monotonic()
        self._spent, self._at = max(0, self._spent - _TOKENS_PER_SECOND * (now - self._at)), now
        if self._spent + 1 > _TOKENS_MAX:
            return False
        self._spent += 1
        return True

    def refund(self) -> None:
        self._spent = max(0, self._spent - 1)
