import asyncio
import functools
from typing import Any

import pytest
from cluster import PATIENCE
from scripted import scripted_node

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
