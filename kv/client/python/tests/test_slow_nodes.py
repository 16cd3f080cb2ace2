import asyncio
import functools
from collections.abc import AsyncIterator
from typing import Any

import pytest
from cluster import PATIENCE
from scripted import PEER, scripted_node

import vipkv


@pytest.mark.parametrize(("paired", "other_is_fast"), [(False, True), (True, True), (False, False)])
def test_client_leaves_a_slow_node_for_a_fast_one(monkeypatch: pytest.MonkeyPatch, paired: bool, other_is_fast: bool) -> None:
    monkeypatch.setattr("vipkv._slow_nodes._ASK_GAP_SECONDS", 0.2)
    headers = (("vipkv-generation", "1"),) if paired else ()
    served: list[int] = []
    asked: list[int] = []

    async def serve(node: int, method: str, _: Any) -> dict[str, bool]:
        (served if method == "Get" else asked).append(node)
        return {} if method == "Get" else {"slow": node == served[0] or not other_is_fast}

    async def main() -> None:
        async with (
            asyncio.timeout(PATIENCE),
            scripted_node(functools.partial(serve, 1), headers) as one,
            scripted_node(functools.partial(serve, 2), headers) as two,
            vipkv.aio.connect([one, two], "c", plaintext=True, timeout=PATIENCE, attempt_timeout=PATIENCE) as db,
        ):
            while len(asked) < 6:
                await db.get("k")

    asyncio.run(main())
    assert (served[-1] != served[0]) == other_is_fast
    assert len(set(served)) == 1 + other_is_fast


@pytest.mark.parametrize("other_is_fast", [True, False])
def test_client_behind_one_address_leaves_a_slow_node_with_its_watch(monkeypatch: pytest.MonkeyPatch, other_is_fast: bool) -> None:
    monkeypatch.setattr("vipkv._slow_nodes._ASK_GAP_SECONDS", 0.2)
    nodes: dict[str, int] = {}
    starts: list[tuple[int, bytes]] = []
    asked: list[int] = []

    async def changes() -> AsyncIterator[dict[str, Any]]:
        while True:
            yield {"token": b"t", "changes": [{"kind": 1}]}
            await asyncio.sleep(0.02)

    async def serve(method: str, request: Any) -> Any:
        node = nodes.setdefault(PEER.get(), len(nodes) + 1)
        if method == "Subscribe":
            starts.append((node, request.token))
            return changes()
        if method == "Get":
            return {"found": True, "version": node}
        asked.append(node)
        return {"slow": node == 1 or not other_is_fast}

    async def main() -> int:
        async with (
            asyncio.timeout(PATIENCE),
            scripted_node(serve) as address,
            vipkv.aio.connect([address], "c", plaintext=True, timeout=PATIENCE, attempt_timeout=PATIENCE) as db,
        ):
            async for _ in db.watch(vipkv.Target(prefix="k")):
                if len(starts) > 1 if other_is_fast else asked.count(1) >= 10:
                    break
            item = await db.get("k")
            return item.version if item else 0

    # With so short a gap, a further check may begin while the first still connects. Each then finds a fast node of its own.
    assert (asyncio.run(main()) > 1) == other_is_fast
    assert starts[0] == (1, b"")
    assert {(node > 1, token) for node, token in starts[1:]} == ({(True, b"t")} if other_is_fast else set())
    assert other_is_fast or len(nodes) < asked.count(1)
