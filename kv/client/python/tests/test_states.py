"""The private states of members, and the badges that honour them."""

import asyncio
from typing import Any

import pytest
from cluster import CREDENTIAL, DIR, ENDPOINTS, PATIENCE, unique
from scripted import scripted_node

import vipkv
from vipkv import MemberState, Notice, SeqRange


def test_state_is_private_and_counts_in_the_totals(db: vipkv.Client) -> None:
    c, (room, ada, bob) = db.conversations, map(unique, ("room", "ada", "bob"))
    own = db.with_credential(vipkv.sign_token((DIR / "EdDSA.key").read_bytes(), role="user", user=ada)).conversations
    c.set_members(room, [ada, bob], record="created")
    c.send(room, bob, "@ada", notify=[ada])
    c.send(room, bob, "reply", labels=[vipkv.thread_label(2)], quiet=True, followers=[ada])
    version = own.set_state(room, "", muted=True, hide=[1], data="draft", if_version=0).version
    page = own.inbox_page("", badges=True)
    state, badge = page.conversations[0].member.state, page.conversations[0].badge
    assert state == MemberState(True, 0, (SeqRange(1, 1),), b"draft", version, (Notice(2, 0, True), Notice(3, 2, False)), version, version)
    assert (badge.count, badge.mentions, badge.replies, page.total_badge, page.total_mentions, page.total_replies) == (1, 1, 1, 0, 1, 1)
    assert [state.hides(seq) for seq in (1, 2)] == [True, False]
    assert [m.state.muted for m in c.members(room, states=True)] == [True, False]
    assert [m.state for m in own.members(room)] == [MemberState()] * 2
    with pytest.raises(vipkv.PermissionDeniedError):
        list(own.members(room, states=True))

    with pytest.raises(vipkv.ConditionFailedError):
        own.set_state(room, "", data="", if_version=0)
    for wrong in [range(2, 3)], [(1, 2, 3)], [True], 2:
        with pytest.raises(vipkv.InvalidArgumentError):
            own.set_state(room, "", hide=wrong)
    with pytest.raises(vipkv.StreamConflictError):
        own.set_state(room, "", hide=[2], expect_epoch=bytes(16))
    with pytest.raises(vipkv.StreamConflictError):
        own.mark_thread_read(room, "", 2, expect_epoch=bytes(16))
    version = own.set_state(room, "", muted=False, data="", hide=[(2, 99)], if_version=version).version
    now = own.history_page(room, "")
    assert now.records == []
    assert now.member.state == MemberState(hidden=(SeqRange(1, 3),), version=version, changed=version, hidden_since=state.version)


def view(entry: vipkv.Conversation | vipkv.Update) -> tuple[int, MemberState, tuple[int, int, int, int] | None]:
    b = entry.badge
    return entry.member.read_seq, entry.member.state, b and (b.count, b.preview.seq if b.preview else 0, b.mentions, b.replies)


@pytest.mark.parametrize("badges", [True, False])
def test_live_device_and_one_that_syncs_agree_with_the_inbox(badges: bool) -> None:
    room, ada, bob = map(unique, ("room", "ada", "bob"))
    reply, options = {"labels": [vipkv.thread_label(2)], "quiet": True, "followers": [ada]}, {"badges": badges, "annotations": True}

    async def main() -> None:
        async with asyncio.timeout(PATIENCE), vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            c, following, syncing, reactions, seen, live, away = (
                db.conversations,
                vipkv.FollowState(),
                vipkv.SyncState(),
                {},
                [],
                None,
                None,
            )
            updates = c.follow_inbox(ada, following, **options)

            async def restart() -> None:
                nonlocal following, updates
                await updates.aclose()
                stored = vipkv.FollowState.loads(following.dumps())
                assert vars(stored) == vars(following)
                following, updates = stored, c.follow_inbox(ada, stored, **options)

            for *calls, expected in (  # count, preview, mentions, replies
                (c.set_members(room, [ada, bob], record="created"), (1, 1, 0, 0)),
                (c.send(room, bob, "2", notify=[ada]), (2, 2, 1, 0)),
                (c.send(room, bob, "3", **reply), (2, 2, 1, 1)),
                (c.send(room, ada, "4", keep_cursor=True), (3, 4, 1, 1)),
                (c.mark_read(room, ada), (0, 4, 0, 1)),
                (c.set_state(room, ada, unread_from=2, data="draft"), (2, 4, 0, 1)),
                (c.annotate(room, bob, 4, "x"), c.send(room, bob, "5", notify=[ada]), (3, 5, 1, 1)),
                (c.set_state(room, ada, hide=[(4, 5)]), restart(), (1, 2, 0, 1)),
                (c.recall(room, bob, 5), c.mark_thread_read(room, ada, 2), (1, 2, 0, 0)),
                (c.set_members(room, [vipkv.Member(ada, data=b"admin")]), c.send(room, ada, "6"), (0, 6, 0, 0)),
                (db.txn(lambda tx: tx.send(room, bob, "7", notify=[ada])), (1, 7, 1, 0)),
                (c.recall(room, bob, 7), (0, 6, 0, 0)),
                (c.send(room, bob, "8", **reply), (0, 6, 0, 1)),
                (db.streams.truncate(room, 9), (0, 0, 0, 0)),
                (restart(), c.set_state(room, ada, muted=True), (0, 0, 0, 0)),
            ):
                for call in calls:
                    await call
                stored = view((await c.inbox_page(ada, badges=badges)).conversations[0])
                assert stored[2] == (expected if badges else None)
                annotated = any(n.seq == 5 for n in stored[1].notices)  # record 4, until it is hidden
                while live != stored or (annotated and 4 not in reactions):
                    update = await anext(updates)
                    live = view(update)
                    seen += [(r.seq, r.state) for r in update.records]
                    update.apply_annotations(reactions)
                async for update in c.sync(ada, syncing, **options):
                    away = view(update)
                assert away == stored
                assert (4 in reactions) == annotated
            await updates.aclose()
            assert (3, "appended") in seen and (5, "redacted") not in seen

    asyncio.run(main())


def test_changes_of_a_state_keep_their_order_and_a_mark_also_with_the_cursor() -> None:
    log, second = [], asyncio.Event()

    async def serve(method: str, request: Any) -> None:
        if method == "Locate":
            return
        name = f"read {request.seq}" if method == "MarkRead" else "unread" if request.unread_from else request.data.decode()
        if name == "read 1":
            await second.wait()  # they do not wait for each other
        if name in ("read 1", "dra", "unread"):
            await asyncio.sleep(0.05)
        log.append(name)
        if name == "read 2":
            second.set()

    async def main() -> None:
        async with scripted_node(serve) as endpoint, vipkv.aio.connect(endpoint, "any", plaintext=True, attempt_timeout=PATIENCE) as db:
            c = db.conversations
            await asyncio.gather(c.set_state("s", "u", data="dra"), c.set_state("s", "u", data="draft"))
            await asyncio.gather(
                c.mark_read("s", "u", 1), c.mark_read("s", "u", 2), c.set_state("s", "u", unread_from=2), c.mark_read("s", "u", 3)
            )

    asyncio.run(main())
    assert log == ["dra", "draft", "read 2", "read 1", "unread", "read 3"]
