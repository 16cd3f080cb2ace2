"""Labels, threads and filters, and sends and changes of members in transactions."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import grpc
import pytest
from cluster import CREDENTIAL, DIR, ENDPOINTS, PATIENCE, Proxy, open_pipe, unique, until
from scripted import RefusalError, scripted_node

import vipkv
from vipkv import ImportedRecord, Send, SetMembers, thread_label


@pytest.fixture
def room(db: vipkv.Client) -> str:
    name = unique("room")
    db.conversations.set_members(name, ["ada", "bob"], record="created")
    return name


def test_history_is_filtered_and_counts_replies(db: vipkv.Client, room: str) -> None:
    c = db.conversations
    root = c.send(room, "ada", "lunch?", labels=["poll"]).seq
    yes, no = (c.send(room, "bob", body, labels=[thread_label(root)], quiet=True).seq for body in ("yes", "no"))
    c.send(room, "bob", "bye")
    c.recall(room, "bob", no)
    bob = db.with_credential(vipkv.sign_token((DIR / "EdDSA.key").read_bytes(), role="user", user="bob")).conversations
    assert [(r.body, r.labels, r.root) for r in bob.history(room, "", label="poll")] == [(b"lunch?", ("poll",), 0)]
    assert [r.body for r in bob.history(room, "", sender="bob", hide_replies=True)] == [b"bye"]
    thread = list(bob.history(room, "", label=thread_label(root)))
    assert [(r.seq, r.root, r.quiet) for r in thread] == [(yes, root, True), (no, root, True)]
    page = bob.history_page(room, "", hide_replies=True, replies=True)
    assert page.threads == {root: vipkv.Thread(root, 1, yes, thread[0].time, thread[1].version, False)}

    for wrong in {"sender": ""}, {"label": 7}, {"since": datetime(2020, 1, 1)}:
        with pytest.raises(vipkv.InvalidArgumentError):
            bob.history_page(room, "", **wrong)
    for wrong in {"labels": "poll"}, {"notify": "bob"}, {"quiet": "no"}:
        with pytest.raises(vipkv.InvalidArgumentError):
            c.send(room, "ada", "x", **wrong)
    with pytest.raises(vipkv.StreamConflictError):
        c.send(room, "ada", "x", labels=[thread_label(99)])
    with pytest.raises(vipkv.TooLargeError):
        c.send(room, "ada", "x", labels=list("abcde"))


def test_live_device_and_one_that_syncs_count_the_replies_as_the_history_does() -> None:
    room, ada, reply, live, away, syncing = (
        unique("room"),
        unique("ada"),
        {"labels": [thread_label(1)], "quiet": True},
        {},
        {},
        vipkv.SyncState(),
    )

    def count(threads: dict[int, vipkv.Thread]) -> tuple[int, int] | None:
        return (threads[1].replies, threads[1].last_reply_seq) if threads else None

    async def main() -> None:
        async with asyncio.timeout(PATIENCE), vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            c = db.conversations
            await c.set_members(room, [ada, "bob"], record="created")
            updates = c.follow_inbox(ada, vipkv.FollowState(), replies=True)
            for *calls, expected in (
                (c.send(room, "bob", "2", **reply), (1, 2)),
                (c.send(room, "bob", "3", **reply), c.send(room, "bob", "4", **reply), (3, 4)),
                (c.recall(room, "bob", 4), (2, 3)),
                (c.set_state(room, ada, hide=[2]), c.recall(room, "bob", 2), (1, 3)),
                # The first state that the live device reads hides the reply already.
                (c.set_state(room, ada, hide=[3]), c.send(room, "bob", "5", **reply), c.set_state(room, ada, hide=[5]), (2, 5)),
            ):
                for call in calls:
                    await call
                while count(live) != expected:
                    (await anext(updates)).apply_threads(live)
                async for update in c.sync(ada, syncing, replies=True):
                    update.apply_threads(away)
                assert count(away) == count((await c.history_page(room, ada, replies=True)).threads) == expected
            await updates.aclose()

    asyncio.run(main())


def test_imported_records_keep_their_labels_and_are_found_by_time(db: vipkv.Client) -> None:
    c, room, (zero, one, two, three) = db.conversations, unique("room"), (datetime.fromtimestamp(s, UTC) for s in range(4))
    reply = ImportedRecord("b", time=two, labels=[thread_label(1)], quiet=True)
    c.import_records(room, [ImportedRecord("a", time=one), reply, ImportedRecord("c", time=three)])
    c.set_members(room, [vipkv.Member("ada", first_seq=1)])
    for since in two, one + timedelta(microseconds=1):
        assert [(r.seq, r.root, r.quiet) for r in c.history(room, "ada", since=since, until=three)] == [(2, 1, True)]
    assert not list(c.history(room, "ada", until=zero))


def test_send_expects_a_number_and_an_epoch_and_leaves_the_cursor_alone(db: vipkv.Client, room: str) -> None:
    c, message = db.conversations, vipkv.NewRecord("x", "m1")
    for wrong in {"expect_last_seq": 0}, {"expect_epoch": bytes(16)}:
        with pytest.raises(vipkv.StreamConflictError):
            c.send(room, "ada", message, **wrong)
    sent = c.send(room, "ada", message, expect_last_seq=1, keep_cursor=True)
    assert c.send(room, "ada", message, expect_last_seq=1, expect_epoch=sent.epoch) == replace(sent, duplicate=True)
    assert c.history_page(room, "ada").member.read_seq == 0


def test_transaction_sends_and_changes_members_with_its_keys_or_not_at_all(db: vipkv.Client) -> None:
    c, room, key, runs = db.conversations, unique("room"), unique("paid"), []

    def create(tx: vipkv.Tx) -> None:
        tx.send(room, "ada", "welcome", labels=["greeting"], notify=["bob"])
        tx.set_members(room, ["ada", "bob"], versions={"ada": 0})

    def pay(user: str, **versions: int) -> vipkv.Committed:
        def run(tx: vipkv.Tx) -> None:
            runs.append((tx.get(key), list(tx.scan(key))))
            tx.put(key, user)
            tx.send(room, user, "paid", versions=versions)

        return db.txn(run)

    made = db.txn(create)
    assert ([(s.seq, s.version) for s in made.sent], [m.version for m in made.members_changed]) == ([(1, made.version)], [made.version])
    page = c.history_page(room, "bob", badge=True)
    assert (page.records[0].sender, page.records[0].labels, page.badge.mentions) == ("ada", ("greeting",), 1)
    with pytest.raises(vipkv.NotMemberError):
        pay("eve")
    with pytest.raises(vipkv.ConditionFailedError):
        pay("bob", bob=0)
    assert (len(runs), db.get(key)) == (3, None)
    assert pay("bob", bob=made.version).version == db.get(key).version

    sends = [Send(room, "ada", "bye, Bob", quiet=True, versions={"bob": made.version})]
    with pytest.raises(vipkv.ConditionFailedError) as failed:
        db.commit(sends=sends, member_changes=[SetMembers(room, remove=["bob"], versions={"ada": 0})])
    assert failed.value.index == 1
    assert db.commit(sends=sends, member_changes=[SetMembers(room, remove=["bob"])]).sent[0].seq == 3
    assert [m.user for m in c.members(room)] == ["ada"]


def test_consumer_passes_over_an_answer_whose_sender_may_not_write(db: vipkv.Client, room: str, threads: Any) -> None:
    jobs, failures = unique("jobs"), []
    db.streams.append(jobs, ["eve", "ada"])
    consumer = threads.submit(
        db.consume_records,
        jobs,
        lambda tx, records: tx.send(room, records[0].body.decode(), "done"),
        cursor=unique("cursor"),
        initial_state=True,
        limit=1,
        on_failure=vipkv.FailurePolicy(attempts=1, skip=True, report=failures.append),
    )
    until("ada has answered", lambda: consumer.done() or db.streams.head(room).last_seq == 2)
    assert [(f.action, type(f.__cause__)) for f in failures] == [("skip", vipkv.NotMemberError)]


def test_all_kinds_of_sends_keep_their_order_and_take_effect_once(db: vipkv.Client, room: str, proxy: Callable[[], Proxy]) -> None:
    between, bodies = proxy(), [b"%d" % i for i in range(30)]

    async def main() -> None:
        async with vipkv.aio.connect(between.endpoint, CREDENTIAL, timeout=PATIENCE) as client:
            kinds = [
                lambda body: client.conversations.send(room, "ada", body, labels=["l"], notify=["bob"]),
                lambda body: client.commit(sends=[Send(room, "ada", body)]),
                lambda body: client.conversations.send(room, "ada", body),
            ]
            await client.new_request_id()
            await open_pipe(client)
            between.dropping = True
            sends = asyncio.gather(*(kinds[i % 3](body) for i, body in enumerate(bodies)))
            await asyncio.to_thread(until, "a send has taken effect", lambda: db.streams.head(room).last_seq > 1)
            between.cut()
            assert (await sends)[0].duplicate

    asyncio.run(main())
    assert [r.body for r in db.conversations.history(room, "ada", after=1)] == bodies


def test_older_node_refuses_what_is_new_and_gets_its_own_calls_for_the_rest() -> None:
    async def serve(method: str, _: object) -> None:
        if method not in ("Locate", "Send", "Import", "Commit", "History"):
            raise RefusalError(grpc.StatusCode.UNIMPLEMENTED, f"unknown method {method}")

    now = datetime.now(UTC)
    sends = {
        "labels": ["l"],
        "quiet": True,
        "keep_cursor": True,
        "notify": ["v"],
        "followers": ["v"],
        "expect_last_seq": 0,
        "expect_epoch": b"e",
    }
    reads = {"label": "l", "sender": "u", "since": now, "until": now, "hide_replies": True, "replies": True}

    async def main() -> None:
        async with scripted_node(serve) as endpoint, vipkv.aio.connect(endpoint, "any", plaintext=True, timeout=PATIENCE) as db:
            c = db.conversations
            await c.send("s", "u", "x", labels=[], notify=set(), expect_epoch=b"", remember=1)
            await c.import_records("s", [ImportedRecord("x")])
            await db.commit([vipkv.Put("k", "v")])
            await c.history_page("s", "u")
            for call in (
                *(c.send("s", "u", "x", **{name: value}) for name, value in sends.items()),
                *(c.history_page("s", "u", **{name: value}) for name, value in reads.items()),
                c.import_records("s", [ImportedRecord("x", quiet=True)]),
                c.import_records("s", [ImportedRecord("x", labels=["l"])]),
                db.txn(lambda tx: tx.send("s", "u", "x")),
                db.txn(lambda tx: tx.set_members("s", ["u"])),
                c.set_state("s", "u", muted=True),
                c.mark_thread_read("s", "u", 1),
            ):
                with pytest.raises(vipkv.VipkvError, match=r"too old for .*: upgrade all nodes"):
                    await call

    asyncio.run(main())


def test_after_a_lost_answer_only_a_refusal_that_lasts_ends_the_doubt() -> None:
    errors: list[RefusalError] = []
    first, second = (RefusalError(grpc.StatusCode.FAILED_PRECONDITION, "false", condition_failed={"index": i}) for i in (0, 1))
    conflict = RefusalError(grpc.StatusCode.FAILED_PRECONDITION, "conflict", stream_conflict={"last_seq": 5})
    full, changes = (
        RefusalError(grpc.StatusCode.INVALID_ARGUMENT, "full", too_large={}),
        [SetMembers("s", ["u"], versions={"u": 0, "v": 7})],
    )

    async def serve(method: str, _: object) -> None:
        if method != "Locate":
            raise errors.pop(0)

    async def main() -> None:
        async with scripted_node(serve) as endpoint, vipkv.aio.connect(endpoint, "any", plaintext=True, attempt_timeout=PATIENCE) as db:
            for call, last, expected in (
                (db.commit(member_changes=changes), first, vipkv.UnresolvedError),
                (db.commit(member_changes=changes), second, vipkv.ConditionFailedError),
                (db.commit(member_changes=changes), full, vipkv.UnresolvedError),
                (db.conversations.set_state("s", "u", muted=True, if_version=0), first, vipkv.AmbiguousError),
                (db.conversations.set_state("s", "u", muted=True, if_version=7), first, vipkv.ConditionFailedError),
                (db.conversations.set_state("s", "u", muted=True, if_version=7), full, vipkv.AmbiguousError),
                (db.conversations.send("s", "u", "x", expect_last_seq=3), conflict, vipkv.StreamConflictError),
                (db.conversations.send("s", "u", "x", expect_last_seq=7), conflict, vipkv.AmbiguousError),
            ):
                errors[:] = RefusalError(grpc.StatusCode.UNAVAILABLE, "lost"), last
                with pytest.raises(expected):
                    await call

    asyncio.run(main())
