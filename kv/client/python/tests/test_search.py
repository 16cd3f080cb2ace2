"""Runs the search recipe of the manual as it stands."""

import re
import time

from cluster import CHECKOUT, PATIENCE, unique

BLOCK = re.search(r"(?ms)^```python\n(.*?)^```", (CHECKOUT / "docs/develop/recipes.md").read_text())[1]


def test_search_follows_the_messages(db, connect, threads, tmp_path):
    recipe, path, prefix = {}, tmp_path / "index.db", unique("search")
    exec(BLOCK, recipe)
    room, ada, bob, cy = f"{prefix}/1", unique("ada"), unique("bob"), unique("cy")
    chat, index = db.conversations, recipe["open_index"](path)

    def start():
        client = connect()
        return client, threads.submit(lambda: recipe["run_indexer"](client, recipe["open_index"](path), prefix))

    def found(text, user=ada):
        return sorted(record.seq for _, record in recipe["search"](db, index, user, text))

    def indexed(count):
        end = time.monotonic() + PATIENCE
        while index.execute("select count(*) from words where text != ''").fetchall() != [(count,)]:
            assert not running.done(), running.result()
            assert time.monotonic() < end
            time.sleep(0.025)

    chat.set_members(room, [ada, bob], record="{}")
    for user, text in (ada, "明天下午开会"), (bob, "Meetings at the Café"), (ada, "会开车吗"), (ada, "用Zoom开会"):
        chat.send(room, user, f'{{"text":"{text}"}}')
    for malformed in b"\xff", "[1]", '{"text":5}', "[" * 100_000, '{"text":"\\ud800"}':
        chat.send(room, ada, malformed)
    client, running = start()
    indexed(4)
    for text, want in {"开会": [2, 5], "会": [2, 4, 5], "zoom 开会": [5], "cafe meeting": [3], '" OR *\0': [], "": []}.items():
        assert found(text) == want, text
    assert found("开会", cy) == []
    chat.set_members(room, [cy])
    assert found("开会", cy) == []  # sent before cy has joined

    client.close()
    running.exception(PATIENCE)
    chat.edit(room, ada, 4, '{"text":"坐火车"}', if_version=chat.history_page(room, ada, after=3).records[0].version)
    chat.recall(room, ada, 5)
    chat.erase_user(bob)
    db.streams.truncate(room, 3)
    assert found("开会") == found("开车") == found("cafe") == []  # although the index is behind
    client, running = start()
    indexed(1)
    assert found("火车") == [4]
    index.close()
