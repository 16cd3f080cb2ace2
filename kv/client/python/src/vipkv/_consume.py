"""A consumer commits its position together with the effects of each batch.

Of two commits from the same version of the cursor only one can take effect, so it is safe to load the cursor and go on after
any unknown outcome. The cursor has the same format in all SDKs.
"""

import itertools
import logging
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, NoReturn

from vipkv import errors
from vipkv._caller import Caller, CallStart
from vipkv._changes import Batch, Change, read_changes
from vipkv._failure import REFUSALS_OF_EVERY_BATCH, REFUSALS_OF_WRITES, BatchError, FailurePolicy, batch_error, dead_letter
from vipkv._keys import Keys
from vipkv._pool import Method
from vipkv._restarts import Restarts
from vipkv._retry import is_transient
from vipkv._status import invalid
from vipkv._txn import AsyncTx, TxnResult, call_function, run_txn
from vipkv.v1 import watch_pb2 as pb

Check = Callable[[], Awaitable[None]] | None

POLL_MS = 10_000
GAPS = (errors.GapError, errors.BelowFloorError)
_MINUTE = 60  # how often an idle consumer saves its token, and an unregistered one tries to register
_REGISTER = Method("Watch/RegisterConsumer", pb.RegisterConsumerResponse)
_log = logging.getLogger("vipkv")


class StartOverError(Exception):
    """The consumer must load its cursor and register again, because the tenant may have been replaced."""


class _CursorMovedError(Exception):
    """Another consumer, or an attempt of unknown outcome, has changed the cursor."""


@dataclass(frozen=True, slots=True)
class Options:
    cursor: bytes
    initial_state: bool
    limit: int
    hold_ms: int
    resync: bool
    on_failure: FailurePolicy | None


def _cursor_error(err: errors.VipkvError) -> errors.VipkvError:
    """Restate the refusal of a token for the cursor that holds it."""
    if not isinstance(err, errors.InvalidArgumentError) or err.field != "token":
        return err
    if err.reason != "belongs to another tenant":
        return invalid("cursor", f"{err.reason}; give each consumer a key of its own")
    return errors.GapError("the consumer's position is from before the tenant was restored, cloned, imported or replaced")


class Consumer(ABC):
    of_records = False

    def __init__(self, caller: Caller, target: pb.WatchTarget, options: Options, f: Callable[[AsyncTx, Any], object]) -> None:
        if not callable(f):
            raise invalid("f", f"must be a function, not {type(f).__name__}")
        if options.on_failure:
            options.on_failure._check(target)
        self.caller = caller
        self.target = target
        self.options = options
        self.version = 0  # of the cursor; 0 if it does not exist
        self.position = b""  # the cursor's value, or a later position if no change lies between them
        self.saved_at = -math.inf  # of the cursor's last save since it was loaded
        self.registered: pb.RegisterConsumerResponse | None = None
        self._f = f
        self._failure: Exception | None = None  # the latest error of f
        self._saved = b""
        # The cursor's version at the last gap. The tenant may have been replaced, so a gap counts only if it recurs after a load.
        self._gap_at = 0
        self._renew_at = -math.inf
        self._warned_unregistered = False
        self._branch = ""
        self._generation = 0  # the tenant's when the cursor was loaded; no batch is from an earlier one
        self._narrowed_to = 0  # the limit while the consumer looks for the change that fails; 0 if it does not

    @abstractmethod
    async def step(self) -> None:
        """Read and process one batch, or wait for one."""

    @abstractmethod
    async def check_position(self) -> None:
        """Fail with a gap if the consumer could not continue at its position."""

    async def run(self) -> NoReturn:
        begun, restarts = False, Restarts(self.caller.pool)
        while True:
            loaded = False
            try:
                await self.load()
                begun = loaded = True
                while True:
                    if time.monotonic() >= self._renew_at:
                        await self.register()
                    await self.step()
            except _CursorMovedError:
                continue
            except StartOverError:
                pass
            except errors.VipkvError as err:
                if isinstance(err, GAPS) and err is not self._failure and loaded and not self._is_at_gap():
                    self._gap_at = self.version
                elif begun and is_transient(err):
                    await self.caller.pool.sleep(restarts.pause_after(err, loaded))
                else:
                    raise
            self._renew_at = -math.inf

    async def load(self) -> None:
        """Read the cursor. If that has vanished, its deletion resets the consumer, but a restore of an earlier time is a gap."""
        item = await Keys(self.caller).get(self.options.cursor)
        if item is None and self.version:
            await self.check_position()
            self._renew_at = -math.inf
        if item and not item.value:
            raise invalid("cursor", "holds an empty value")
        self.version, self._saved = (item.version, item.value) if item else (0, b"")
        self.position, self.saved_at = self._saved, -math.inf
        self._generation = self.caller.start_call().generation

    async def changes(self, **fields: Any) -> Batch:
        try:
            return await read_changes(self.caller, pb.ChangesRequest(target=self.target, **fields))
        except errors.InvalidArgumentError as err:
            raise _cursor_error(err) from None

    async def register(self) -> None:
        """Tell the cluster of the consumer and its saved position, so that it keeps the changes after that."""
        o = self.options
        request = pb.RegisterConsumerRequest(
            cursor=o.cursor,
            target=self.target,
            position=self._saved,
            initial_state=o.initial_state,
            hold_ms=o.hold_ms,
            records=self.of_records,
        )
        try:
            self.registered = await self.caller.read(_REGISTER, request, gated=False)
            self._renew_at, self._warned_unregistered = time.monotonic() + self._renew_seconds(), False
        except errors.VipkvError as err:
            too_old = type(err) is errors.VipkvError and err.code in ("UNIMPLEMENTED", "FAILED_PRECONDITION")
            if too_old or isinstance(err, errors.TooLargeError):  # or there are too many consumers
                self.registered = None
            elif not is_transient(err) or isinstance(err, errors.TenantStateError) or not self.version:
                raise _cursor_error(err) from None
            self._renew_at = time.monotonic() + _MINUTE
            if self.registered or self._warned_unregistered:
                return
            if o.hold_ms:
                err.add_note("the consumer has asked for a hold, and is not registered")
                raise
            self._warned_unregistered = True
            lacks = "it cannot save its cursor at a full quota" if self.of_records else "its changes are kept only for the tenant's history"
            _log.warning("the consumer %r is not registered, so %s: %s", o.cursor, lacks, err)

    def limit(self) -> int:
        """Return the size of the next batch."""
        return self._narrowed_to or self.options.limit

    def save_interval(self) -> float:
        return min(_MINUTE, self._renew_seconds())

    def may_resync(self) -> bool:
        return self.options.resync and self.version != 0 and self._is_at_gap()

    async def resync(self, position: bytes, gap: Exception) -> None:
        """Save the position from which the consumer goes on after a gap."""
        await self.commit(position)
        self._renew_at = -math.inf
        _log.warning("the consumer %r goes on with what exists, after a gap: %s", self.options.cursor, gap)

    def warn_of_branch(self, which: str) -> None:
        """Report a branch once. It precedes the branch's first batch, so a consumer that stops in between is told again."""
        if which != self._branch:
            self._branch = which
            why = "the tenant's history has branched, so changes that were delivered may be lost, and new records may have their numbers"
            _log.warning("the consumer %r goes on %s: %s", self.options.cursor, which, why)

    async def deliver(self, position: bytes, batch: Sequence[object], changes: list[Change], check: Check = None) -> None:
        """Commit the effects of a batch together with the position after it, and follow the failure policy.

        If it splits the batch, it leaves the cursor. `check` runs last in each transaction.
        """

        async def handle(tx: AsyncTx) -> None:
            try:
                await call_function(self._f, tx, list(batch))
            except Exception as err:
                self._failure = err
                raise

        policy, start = self.options.on_failure, self.caller.start_call()
        for attempts in itertools.count(1):
            try:
                await self.commit(position, handle, check, start)
                self._widen()
                return
            except Exception as err:
                if not policy:
                    raise
                own = err is self._failure
                if own and is_transient(err):  # `run` tries again
                    await self._report(policy, batch_error(changes, attempts, "retry", err))
                    raise
                if isinstance(err, REFUSALS_OF_EVERY_BATCH) or not (own or isinstance(err, REFUSALS_OF_WRITES)):
                    raise
                failure = batch_error(changes, attempts, policy._action(attempts, len(changes), self._narrowed_to > 0), err)
            if failure.action != "retry":
                await self._give_up(policy, failure, position, check, start)
                return
            await self._report(policy, failure)
            await self.caller.pool.sleep(policy._pause_seconds(attempts))
            if time.monotonic() >= self._renew_at:
                await self.register()

    async def _give_up(self, policy: FailurePolicy, failure: BatchError, position: bytes, check: Check, start: CallStart) -> None:
        """Carry out an action other than "retry"."""

        async def pass_over(tx: AsyncTx) -> None:
            if policy.dead_letter:
                tx.append(policy.dead_letter, dead_letter(self.options.cursor, failure))

        if failure.action == "stop":
            raise failure
        if failure.action == "split":
            self._narrowed_to = len(failure.changes) // 2
        else:
            await self.commit(position, pass_over, check, start)
            self._widen()
        await self._report(policy, failure)

    def _widen(self) -> None:
        """Double the limit after a success, until it is the usual one again."""
        self._narrowed_to = 2 * self._narrowed_to if 2 * self._narrowed_to < self.options.limit else 0

    async def _report(self, policy: FailurePolicy, failure: BatchError) -> None:
        if policy.report:
            await call_function(policy.report, failure)
        else:
            _log.warning("the consumer %r: %s", self.options.cursor, failure, exc_info=failure.__cause__)

    async def commit(
        self,
        position: bytes,
        effects: Callable[[AsyncTx], Awaitable[None]] | None = None,
        check: Check = None,
        start: CallStart | None = None,
    ) -> None:
        """Save a position together with the writes of `effects`, if the cursor is unchanged. `check` runs last."""
        cursor, start = self.options.cursor, start or self.caller.start_call()

        async def transaction(tx: AsyncTx) -> None:
            item = await tx.get(cursor)
            if (item.version if item else 0) != self.version:
                raise _CursorMovedError
            if self.caller.start_call().generation != self._generation:
                raise StartOverError
            tx._position_from = start
            if effects:
                await effects(tx)
            if check:
                await check()
            tx.put(cursor, position)
            tx._cursor = cursor if self.registered else b""

        result: TxnResult[None] = await run_txn(self.caller, transaction)
        if not self.version:  # the cluster drops a registration whose cursor does not appear soon
            self._renew_at = -math.inf
        self.version, self.position, self._saved, self.saved_at = result.version, position, position, time.monotonic()

    def _renew_seconds(self) -> float:
        return max(self.registered.renew_ms / 1000, 1) if self.registered else _MINUTE

    def _is_at_gap(self) -> bool:
        return self._gap_at == self.version and self.position == self._saved


class ChangeConsumer(Consumer):
    """Its cursor holds a token."""

    _midway: bool = False  # the last save lay before the present; that position may be old, so the present is saved too

    async def step(self) -> None:
        o = self.options
        if not self.version and self.registered and self.registered.start:  # so that the hold covers the first batch
            await self.commit(self.registered.start)
            return
        wait_ms = 0 if self._midway or self.saved_at == -math.inf else min(POLL_MS, int(self.save_interval() * 1000))
        batch = await self.changes(
            token=self.position, initial_state=o.initial_state, limit=self.limit(), wait_ms=wait_ms, resync=self.may_resync()
        )
        changes = [change for change in batch.changes if change.key != o.cursor]
        if batch.branched_at:
            self.warn_of_branch(f"after the promotion at {batch.branched_at}")
        if batch.resynced:
            await self.resync(batch.token, batch.resynced)
        elif changes:
            self._midway = batch.more
            await self.deliver(batch.token, changes, changes)
        elif (self._midway and not batch.more) or time.monotonic() - self.saved_at >= self.save_interval():
            self._midway = batch.more
            await self.commit(batch.token)
        else:
            self.position = batch.token

    async def check_position(self) -> None:
        await self.changes(token=self.position, keys_only=True, limit=1)
