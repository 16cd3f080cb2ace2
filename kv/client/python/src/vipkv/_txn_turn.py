"""The locks with which a transaction that keeps losing blocks other writers."""

import asyncio
import time

from vipkv import errors
from vipkv._caller import Caller
from vipkv._pool import Method
from vipkv.v1 import kv_pb2
from vipkv.v1.request_pb2 import RequestId

_LOCK = Method("KV/Lock", kv_pb2.LockResponse)
_WAIT_MAX_SECONDS = 60  # the transaction then runs once without a turn
_RENEWAL_SECONDS = 1  # a read renews a turn of this age; nothing does so in the background, so a stalled function loses it
_CALL_MAX_SECONDS = 2  # for a renewal or a release; allows for one attempt at a node that has failed
_RUNS_MAX = 3  # after which a turn that keeps growing is released, so that other writes get through


class TxnTurn:
    """A turn only saves runs. So if the cluster refuses it, as before the end of an upgrade, the run goes ahead without one."""

    def __init__(self, caller: Caller) -> None:
        self.held: kv_pb2.Turn | None = None  # what the current run has locked
        self.refusal = ""  # why it has no turn
        self.exhausted = False  # the transaction was too slow for its turns, and must give up
        self.owner: RequestId | None = None
        self._caller = caller
        self._asked: list[kv_pb2.Turn] = []  # since the last release
        self._renewed = 0.0
        self._sending = asyncio.Lock()  # a renewal after the release would lock the keys again

    async def take(self, turn: kv_pb2.Turn) -> None:
        """Wait for the turn on the keys of a run that has lost. The caller must call release."""
        # If the run has read other keys, the turn is kept. What has led the function to them then cannot change again.
        if self.held and len(self._asked) < _RUNS_MAX and (turn.reads != self.held.reads or turn.scans != self.held.scans):
            self.held = turn
            self._asked.append(turn)
            if await self._send(turn, renew=True):
                return
        await self.release()
        self.owner = self.owner or RequestId(id=self._caller.pool.clock.new_id())
        self._asked.append(turn)
        request, until = kv_pb2.LockRequest(owner=self.owner, turn=turn), time.monotonic() + _WAIT_MAX_SECONDS
        try:
            while (now := time.monotonic()) < until:
                if (await self._caller.read(_LOCK, request, wait_ms=750)).held:
                    self.held, self.refusal, self._renewed = turn, "", now
                    return
            self.refusal = "other transactions had the keys for a minute"
        except errors.VipkvError as err:
            self.refusal = str(err)
            self.exhausted = isinstance(err, errors.InvalidArgumentError) and err.field == "turn.duration"
        await self.release()

    async def keep(self) -> None:
        """Renew the turn if that is due."""
        if self.held and not self._sending.locked() and time.monotonic() - self._renewed >= _RENEWAL_SECONDS:
            await self._send(self.held, renew=True)

    async def release(self) -> None:
        self.held = None
        while self._asked:
            await self._send(self._asked.pop(), renew=False)

    async def _send(self, turn: kv_pb2.Turn, *, renew: bool) -> bool:
        """Renew or release, as a best effort."""
        request = kv_pb2.LockRequest(owner=self.owner, turn=turn, renew=renew, release=not renew)
        try:
            async with self._sending, asyncio.timeout(_CALL_MAX_SECONDS):
                return (await self._caller.read(_LOCK, request, gated=False)).held
        except (errors.VipkvError, TimeoutError):
            return False
        finally:
            self._renewed = time.monotonic()
