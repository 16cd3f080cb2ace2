import asyncio
from contextlib import aclosing

import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, unique

import vipkv


def test_annotations_are_written_read_and_watched(db):
    c, room, ada = db.conversations, unique("room"), unique("ada")
    c.set_members(room, [ada], record="created")
    token = db.changes(vipkv.Target(stream=room)).token
    own = vipkv.Annotation(1, ada, b"yes", c.annotate(room, ada, 1, "yes", if_version=0).version)
    title = vipkv.Annotation(0, "", b"Lunch", c.annotate(room, "", 0, "Lunch").version)
    with pytest.raises(vipkv.ConditionFailedError):
        c.annotate(room, ada, 1, "x", if_version=0)
    with pytest.raises(vipkv.InvalidArgumentError):
        c.annotate(room, ada, 1, None)
    with pytest.raises(vipkv.TooLargeError):
        c.annotate(room, ada, 1, "x" * 257)
    with pytest.raises(vipkv.NotMemberError):
        c.annotate(room, "eve", 1, "x")

    for page in c.history_page(room, ada, annotations=True), db.streams.read(room, annotations=True):
        assert (page.annotation, page.records[0].annotations) == (title, (own,))
    assert [r.annotations for r in (*c.history(room, ada, annotations=True), *c.history(room, ada))] == [(own,), ()]
    assert [(e.unread, e.annotation) for e in c.inbox(ada, annotations=True)] == [(1, title)]

    c.annotate(room, ada, 1, "", if_version=own.version)
    changes = db.changes(vipkv.Target(stream=room, annotations=True), token=token).changes
    assert sorted((e.annotation.seq, e.annotation.value, e.deleted) for e in changes) == [
        (0, b"Lunch", False),
        (1, b"", True),
        (1, b"yes", False),
    ]


def test_device_that_syncs_has_the_annotations_of_a_live_one():
    room, ada, bob, cy = map(unique, ("room", "ada", "bob", "cy"))
    live, away, following, syncing = {}, {}, vipkv.FollowState(), vipkv.SyncState()

    async def sync(c):
        async for update in c.sync(ada, syncing, annotations=True):
            update.apply_annotations(away)

    async def main():
        async with asyncio.timeout(PATIENCE), vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            c = db.conversations
            await c.set_members(room, [ada, bob, cy], record="created")
            await c.send(room, ada, "hi")
            for user, seq in ("", 0), (bob, 1), (bob, 2), (cy, 2):
                await c.annotate(room, user, seq, "x")
            await sync(c)
            async with aclosing(c.follow_inbox(ada, following, annotations=True)) as updates:
                for step in c.annotate(room, ada, 2, "y"), c.annotate(room, bob, 1, ""), c.erase_user(cy), sync(c):
                    update = await anext(updates)
                    update.apply_annotations(live)
                    assert update.annotation.value == b"x"
                    await step

    asyncio.run(main())
    assert {seq: [a.user for a in annotations] for seq, annotations in live.items()} == {2: [ada, bob]}
    assert away == live
    assert vars(vipkv.FollowState.loads(following.dumps())) == vars(following)
