"""A node that is starved of CPU loses its leaders, but still passes calls on, slowly and without an error. So a client asks."""

import contextlib
import random
import time
from collections.abc import Awaitable, Callable

from vipkv._pool import Node, Pool
from vipkv.errors import VipkvError
from vipkv.v1.kv_pb2 import LocateResponse

_ASK_GAP_SECONDS = 10
# How long another endpoint stands in for a slow one. If it fails, the client does not try to leave again within this time.
_STAND_IN_SECONDS = 60
_CANDIDATES_MAX = 3  # so many other endpoints are asked in one round

Probe = Callable[[Node, str], Awaitable[LocateResponse]]


def check_pace(pool: Pool, node: Node, header: str, probe: Probe) -> None:
    """Ask a node that has just served a call, in the background, unless it was asked lately."""
    now = time.monotonic()
    if now < node.ask_pace_at or len(pool.nodes) == 1 or pool.closed:
        return
    if node.ask_pace_at:  # a short-lived client never asks
        pool.spawn(_leave_if_slow(pool, node, header, probe))
    node.ask_pace_at, node.stand_in = now + _ASK_GAP_SECONDS, None


async def _leave_if_slow(pool: Pool, node: Node, header: str, probe: Probe) -> None:
    """A slow node is better than one that is down or at a standby site, so the client moves only to one that has answered."""
    if not (await probe(node, header)).slow:
        return
    others = [other for other in pool.nodes if other is not node]
    for other in random.sample(others, min(len(others), _CANDIDATES_MAX)):
        with contextlib.suppress(VipkvError):
            if not (await probe(other, header)).slow:
                node.ask_pace_at = time.monotonic() + _STAND_IN_SECONDS
                pool.move(node, other)
                return
