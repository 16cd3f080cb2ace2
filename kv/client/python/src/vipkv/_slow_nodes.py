"""A node that is starved of CPU loses its leaders, but still passes calls on, slowly and without an error. So a client asks."""

import contextlib
import random
import time
from collections.abc import Awaitable, Callable

from vipkv._backoff import jitter
from vipkv._pool import Connection, Node, Pool
from vipkv.errors import VipkvError
from vipkv.v1.kv_pb2 import LocateResponse

_ASK_GAP_SECONDS = 10
# How long another endpoint stands in for a slow one. If it fails, the client does not try to leave again within this time.
_STAND_IN_SECONDS = 60
_CANDIDATES_MAX = 3  # so many other endpoints are asked in one round
_REDIAL_DOUBLINGS = 4  # the time between new connections to a slow endpoint begins at _ASK_GAP_SECONDS, and doubles so often

Probe = Callable[[Node, str, Connection | None], Awaitable[LocateResponse]]  # None: on any connection


def check_pace(pool: Pool, node: Node, header: str, probe: Probe) -> None:
    """Ask a node that has just served a call or a watch, in the background, unless it was asked lately."""
    now = time.monotonic()
    if now < node.ask_pace_at or pool.closed:
        return
    if node.ask_pace_at:  # a short-lived client never asks
        pool.spawn(_leave_if_slow(pool, node, header, probe))
    node.ask_pace_at, node.stand_in = now + _ASK_GAP_SECONDS, None


async def _leave_if_slow(pool: Pool, node: Node, header: str, probe: Probe) -> None:
    """A slow node is better than one that is down or at a standby site, so the client moves only to one that has answered."""
    if not (located := await probe(node, header, None)).slow:
        node.redial_at = node.redials = 0
        return
    pool.note_nodes([name for route in located.ranges for name in route.replica_endpoints])
    others = [other for other in pool.nodes if other is not node]
    for other in random.sample(others, min(len(others), _CANDIDATES_MAX)):
        with contextlib.suppress(VipkvError):
            if not (await probe(other, header, None)).slow:
                node.ask_pace_at = time.monotonic() + _STAND_IN_SECONDS
                pool.move(node, other)
                node.move_watches()
                return
    # The endpoint may be a balancer, or a name with several addresses. But handshakes slow a node further, so they get rare.
    if node.one_node or not pool.spares_can_help() or time.monotonic() < node.redial_at:
        return
    node.redial_at = time.monotonic() + jitter(_ASK_GAP_SECONDS * (1 << min(node.redials, _REDIAL_DOUBLINGS)))
    node.redials += 1

    async def is_fast(connection: Connection) -> bool:
        return not (await probe(node, header, connection)).slow

    await node.redial(is_fast)
