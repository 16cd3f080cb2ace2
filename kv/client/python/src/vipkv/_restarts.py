from vipkv._backoff import Backoff
from vipkv._pool import Pool
from vipkv._retry import classify
from vipkv.errors import TenantStateError, VipkvError

_REPLACING_SECONDS = 0.5  # added to a pause while the tenant is being replaced
_ADVISED_MAX_SECONDS = 5  # bounds a pause that a node asks for, or the reader would sleep through a raised quota


class Restarts:
    """The pauses of one watch or consumer after transient errors."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self._backoff = Backoff(0.1, 2)

    def pause_after(self, err: VipkvError, was_running: bool) -> float:
        """`was_running` is False if the error has kept the reader from starting."""
        if isinstance(err, TenantStateError):
            return self._backoff.next() + _REPLACING_SECONDS
        if not was_running:
            self._pool.report_stall(err)
        return self._backoff.next() + min(classify(err).pause, _ADVISED_MAX_SECONDS)
