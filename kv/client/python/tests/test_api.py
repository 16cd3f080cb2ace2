"""The blocking client runs the asyncio client, so most tests cover both."""

import asyncio
import functools
import itertools
import threading
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from cluster import CREDENTIAL, DEMO, DIR, ENDPOINTS, PATIENCE, command, open_pipe, unique, until

import vipkv
from vipkv import Add, Append, Condition, ImportedRecord, Member, NewRecord, Put, Target

MEBIBYTE = b"x" * (1 << 20)


def values(items):
    return [item and item.value.decode() for item in items]


def summary(update):
    return [update.stream, "left" if update.left else "reset" if update.reset else update.unread, *(r.body for r in update.records)]


def test_wrong_argument_is_refused_before_anything_is_sent(connect, proxy):
    between = proxy()
    db = connect(between.endpoint)

    async def coroutine(tx):
        pass

    for call, message in [
        (lambda: db.put("k", "v", if_version=4.7e17), "if_version: must be an int, not float"),
        (lambda: db.put("k", "v", if_version=0), "use if_absent"),
        (lambda: db.delete("k", if_version="7"), "must be an int, not str"),
        (lambda: db.put("k", "v", ttl=0), "ttl: must not be 0"),
        (lambda: db.put("k", "v", ttl=float("nan")), "ttl: must be from 0"),
        (lambda: db.put("k", 5), "value: must be str or bytes, not int"),
        (lambda: db.put("k\ud800", "v"), "lone surrogate"),
        (lambda: db.get(None), "key: must be"),
        (lambda: db.get_many("key"), "keys: must be a list"),
        (lambda: db.add("k", 2**63), "by: must be from"),
        (lambda: db.delete_range(), "needs a prefix"),
        (lambda: db.commit(conditions=[Condition("k", 5.0)]), "version: must be an int"),
        (lambda: db.commit([("k", "v")]), "must be Put, Delete"),
        (lambda: db.txn(lambda tx: tx.put("k", 5)), "value: must be"),
        (lambda: db.txn(coroutine), "vipkv.aio"),
        (lambda: db.streams.append("s", {"text": "hi"}), "record: must be str or bytes"),
        (lambda: db.streams.seek("s", datetime(2030, 1, 1)), "time zone"),
        (lambda: db.conversations.set_members("s", "ada"), "members: must be a list"),
        (lambda: db.watch(Target()), "target: needs"),
        (lambda: db.watch(Target(stream="s"), token="abc"), "token: must be bytes"),
        (lambda: vipkv.connect(credential=CREDENTIAL), "VIPKV_ENDPOINTS"),
        (lambda: vipkv.connect("https://node:7400", CREDENTIAL), "is not host:port"),
        (lambda: vipkv.connect("node:7400", CREDENTIAL, plaintext=True), "loopback"),
        (lambda: vipkv.connect(ENDPOINTS, CREDENTIAL, ca="ca.crt"), "PEM"),
        (lambda: vipkv.SyncState.loads("{}"), "is not a stored SyncState"),
    ]:
        with pytest.raises(vipkv.InvalidArgumentError, match=message):
            call()
    assert between.sent == []
    with pytest.raises(vipkv.UnauthenticatedError, match="typing error"):
        vipkv.connect(ENDPOINTS, CREDENTIAL[:-8] + "00000000")


def test_keys(db):
    p = unique("keys")
    key = f"{p}/größe"
    assert db.get(key) is None
    first = db.put(key, "a", if_absent=True, ttl=timedelta(hours=1))
    with pytest.raises(vipkv.ConditionFailedError) as failed:
        db.put(key, "b", if_absent=True)
    assert failed.value.actual_version == first.version
    assert db.get(key).expires.tzinfo
    second = db.put(key, b"", if_version=first.version)
    assert db.get(key) == vipkv.Item(key.encode(), b"", second.version)
    assert db.get(key, at=first.version).value == b"a"
    db.delete(key, if_version=second.version)

    request_id = db.new_request_id()
    assert [db.add(f"{p}/n", 2**60, request_id=request_id).duplicate for _ in range(2)] == [False, True]
    assert db.set_max(f"{p}/n", 5).value == 2**60
    assert db.add(f"{p}/rate", -1, ttl=3600).value == -1

    keys = [f"{p}/many/{i:04}" for i in range(1100)]
    db.commit([Put(k, k) for k in keys])
    assert values(db.scan(f"{p}/many/")) == keys
    assert values(db.scan(f"{p}/many/", end=keys[5], reverse=True, limit=2)) == [keys[4], keys[3]]
    assert values(db.get_many([key, *keys])) == [None, *keys]
    db.delete_range(f"{p}/many/")
    assert values(db.scan(p)) == [str(2**60), "-1"]


def test_answers_just_above_4_mib_and_more_than_one_answer_holds(db):
    p = unique("large")
    keys = [f"{p}/{n}" for n in range(5)]
    value = MEBIBYTE[len(keys[0]) :]
    db.commit([Put(key, value) for key in keys])
    for n in 4, 5:
        assert [item.value == value for item in db.get_many(keys[:n])] == [True] * n
    with pytest.raises(vipkv.TooLargeError):
        db.put(p, MEBIBYTE + b"x")
    db.delete_range(p)


def test_write_above_the_limits_of_grpc_is_too_large_and_not_in_doubt(db):
    with pytest.raises(vipkv.TooLargeError):
        db.put("k", MEBIBYTE * 33)


def test_pipe_carries_large_answers_errors_and_credentials_and_survives_cancellations():
    key = unique("pipe")

    async def main():
        async with vipkv.aio.connect(ENDPOINTS[0], CREDENTIAL, timeout=PATIENCE) as db:
            written = await db.put(key, MEBIBYTE)
            await open_pipe(db)
            stranger = db.with_credential(vipkv.sign_token((DIR / "EdDSA.key").read_bytes(), role="user", user="eve"))
            calls = [db.get(key), db.put(key, "", if_absent=True), stranger.get(key), *(db.get("k") for _ in range(10))]
            tasks = [asyncio.create_task(call) for call in calls]
            for task in tasks[3:]:  # before and after they are sent
                await asyncio.sleep(0)
                task.cancel()
            item, failed, denied, *_ = await asyncio.gather(*tasks, return_exceptions=True)
            assert item.value == MEBIBYTE
            assert (type(failed), failed.actual_version) == (vipkv.ConditionFailedError, written.version)
            assert isinstance(denied, vipkv.PermissionDeniedError)
            await db.delete(key)

    asyncio.run(main())


def test_transaction_reads_its_own_writes(db):
    p, stream, escaped = unique("own"), unique("own"), []
    db.commit([Put(f"{p}/{k}", "5") for k in "bdfn"])

    def pairs(items):
        return " ".join(f"{item.key.decode()[-1]}={item.value.decode()}" for item in items)

    def transaction(tx):
        assert threading.current_thread() is threading.main_thread()
        tx.put(f"{p}/a", "1")
        tx.add(f"{p}/a", 2)
        tx.delete(f"{p}/d")
        tx.put(f"{p}/g", "new")
        tx.add(f"{p}/n", -3)
        tx.set_max(f"{p}/n", 4)
        tx.add(f"{p}/z", 1)
        tx.append(stream, "one")
        tx.append(stream, ["two"])
        assert values(tx.get_many([f"{p}/a", f"{p}/d", f"{p}/n"])) == ["3", None, "4"]
        assert pairs(tx.scan(p, reverse=True, limit=3)) == "z=1 n=4 g=new"
        tx.delete_range(start=f"{p}/f", end=f"{p}/g")
        escaped.append(tx)
        return pairs(tx.scan(p))

    result = db.txn(transaction)
    assert result.value == pairs(db.scan(p)) == "a=3 b=5 g=new n=4 z=1"
    assert result.appended[0].last_seq == 2
    with pytest.raises(vipkv.InvalidArgumentError, match="after its function has returned"):
        escaped[0].put(p, "")
    with pytest.raises(ZeroDivisionError):
        db.txn(lambda tx: [tx.put(p, "x"), 1 / 0])
    assert db.get(p) is None


def test_transaction_runs_again_only_if_what_it_has_seen_has_changed(db):
    p = unique("conflict")
    db.commit([Put(f"{p}/{k}", "") for k in "bd"])

    def runs(read, changed):
        count = itertools.count(1)

        def transaction(tx):
            read(tx)
            if (n := next(count)) == 1:
                db.put(f"{p}/{changed}", "")
            tx.put(f"{p}-out", "")
            return n

        return db.txn(transaction).value

    assert runs(lambda tx: tx.get(f"{p}/x"), "x") == 2
    assert runs(lambda tx: list(tx.scan(f"{p}/")), "y") == 2
    assert runs(lambda tx: next(tx.scan(f"{p}/")), "c") == 1
    assert runs(lambda tx: next(tx.scan(f"{p}/")), "a") == 2
    assert runs(lambda tx: tx.add(f"{p}/sum", 0), "b") == 1
    assert runs(lambda tx: [list(tx.scan(f"{p}/s{i}/")) for i in range(1010)], "s1009/k") == 2


def test_streams(db):
    streams, p = db.streams, unique("streams")
    s, other = f"{p}/a", f"{p}/\udcff"  # a name need not be UTF-8
    epoch = streams.append(s, [str(n) for n in range(1200)], expect_last_seq=0).epoch
    with pytest.raises(vipkv.StreamConflictError) as conflict:
        streams.append(s, "x", expect_last_seq=5)
    assert (conflict.value.last_seq, conflict.value.epoch) == (1200, epoch)
    assert [streams.append(s, NewRecord("once", "c"), remember=3600).duplicate for _ in range(2)] == [False, True]
    assert [r.seq for r in streams.records(s)] == list(range(1, 1202))
    assert [r.seq for r in streams.records(s, reverse=True, before=1100, limit=1001)] == list(range(1099, 98, -1))
    edited, redacted = streams.latest(s, 2)
    streams.replace(s, edited.seq, "edited", if_version=edited.version)
    streams.redact(s, redacted.seq)
    assert [(r.state, r.body, r.time) for r in streams.latest(s, 2)] == [
        ("replaced", b"edited", edited.time),
        ("redacted", b"", redacted.time),
    ]
    assert streams.seek(s, edited.time)[0] == 1
    assert streams.truncate(s, 11) == 11
    with pytest.raises(vipkv.BelowFloorError):
        next(streams.records(s, after=1))
    streams.retain(s, 60)
    assert streams.head(s).keep == timedelta(minutes=1)

    refused, made = streams.append_many([Append(s, "x", expect_last_seq=1), Append(other, "y")])
    assert (type(refused), made.last_seq) == (vipkv.StreamConflictError, 1)
    assert [name for name, _ in streams.list(p)] == [s, other]
    assert [head.exists for head in streams.heads([other, p])] == [True, False]
    assert [record and record.body for _, record in streams.last_records([other, p])] == [b"y", None]
    assert [streams.delete(s), streams.delete(s), streams.delete(other)] == [True, False, True]


def test_a_conditional_change_of_a_member_undoes_no_removal(db):
    c, room, ada = db.conversations, unique("room"), unique("ada")
    c.set_members_if(room, [ada], record="created", versions={ada: 0})
    as_read = {m.user: m.version for m in c.members(room)}
    c.set_members_if(room, remove=[ada], versions=as_read)
    with pytest.raises(vipkv.ConditionFailedError):
        c.set_members_if(room, [Member(ada, data=b"owner")], versions=as_read)
    with pytest.raises(vipkv.InvalidArgumentError, match="versions"):
        c.set_members_if(room, [ada], versions=[ada])
    assert list(c.members(room)) == []


def test_conversations_and_a_device_that_syncs(db):
    c, room, ada, bob = db.conversations, unique("room"), unique("ada"), unique("bob")
    c.set_members(room, [ada, Member(bob, data=b"guest")], record="created")
    hello = c.send(room, ada, NewRecord("hello", client_id="1"))
    with pytest.raises(vipkv.NotMemberError):
        c.send(room, "eve", "hi")
    assert [(e.stream, e.unread, e.last_record.sender) for e in c.inbox(bob, last_records=True)] == [(room, 2, ada)]
    stored = [vipkv.SyncState().dumps()]

    def sync():
        state = vipkv.SyncState.loads(stored[-1])
        updates = [summary(update) for update in c.sync(bob, state)]
        stored.append(state.dumps())
        return updates

    assert sync() == [[room, "reset", b"created", b"hello"]]
    c.edit(room, ada, hello.seq, "hello!", if_version=hello.version)
    c.recall(room, ada, c.send(room, ada, "oops").seq)
    assert c.mark_read(room, bob, 2) == vipkv.Marked(read_seq=2, unread=1)
    assert sync() == [[room, 1, b"hello!", b""]]
    assert [r.state for r in c.history(room, bob, reverse=True, limit=2)] == ["redacted", "replaced"]
    assert [(m.user, m.read_seq, m.data) for m in c.members(room)] == [(ada, 3, b""), (bob, 2, b"guest")]
    c.set_members(room, remove=[bob])
    assert sync() == [[room, "left"]]
    c.erase_user(ada)
    assert c.inbox_page(ada).total == 0


def test_import_keeps_senders_and_times(db):
    room, then = unique("room"), datetime(2020, 1, 1, tzinfo=UTC)
    history = [ImportedRecord("hi", "ada", then, client_id="1"), ImportedRecord("ho", "bob", then + timedelta(days=1), client_id="2")]
    assert [db.conversations.import_records(room, history).duplicate for _ in range(2)] == [False, True]
    assert [(r.body.decode(), r.sender, r.time) for r in db.streams.records(room)] == [(r.body, r.sender, r.time) for r in history]
    with pytest.raises(vipkv.StreamConflictError):
        db.conversations.import_records(room, [ImportedRecord("older", time=then)])


def test_follow_inbox_delivers_each_change_once_over_a_broken_connection_and_a_restart(db, connect, proxy):
    between, c, live = proxy(), db.conversations, []
    gateway = connect(between.endpoint).conversations
    room, other, ada, bob = unique("room"), unique("room"), unique("ada"), unique("bob")
    c.set_members(room, [ada, bob], record="old")
    state = vipkv.FollowState()
    updates = gateway.follow_inbox(bob, state, from_now=True, on_live=lambda: live.append(gateway.inbox_page(bob)))
    assert summary(next(updates)) == [room, "reset"]
    one = c.send(room, ada, "one")
    assert summary(next(updates)) == [room, 2, b"one"]
    c.edit(room, ada, one.seq, "one!", if_version=one.version)
    assert summary(next(updates)) == [room, 2, b"one!"]
    between.cut()
    c.send(room, ada, "two")
    assert summary(next(updates)) == [room, 3, b"two"]
    c.mark_read(room, bob)
    assert summary(next(updates)) == [room, 0]
    assert len(live) >= 2

    state = vipkv.FollowState.loads(state.dumps())
    updates.close()
    c.send(room, ada, "three")
    updates = gateway.follow_inbox(bob, state)
    assert summary(next(updates)) == [room, 1, b"three"]
    c.set_members(other, [bob], record="welcome")
    assert summary(next(updates)) == [other, "reset", b"welcome"]
    c.set_members(room, remove=[bob], record="not for Bob")
    assert summary(next(updates)) == [room, "left"]


def test_follow_inbox_begins_at_a_token_of_the_inbox(db):
    c, room, left, user = db.conversations, unique("room"), unique("room"), unique("ada")
    for stream in room, left:
        c.set_members(stream, [user], record="old")
    token = c.inbox_page(user, sync=True).token
    c.send(room, user, "new")
    c.set_members(left, remove=[user])
    updates = c.follow_inbox(user, vipkv.FollowState(), since=token)
    assert sorted(summary(next(updates)) for _ in range(2)) == sorted([[room, 0, b"new"], [left, "left"]])


def test_live_loop_of_follow_inbox_does_not_wait_for_those_that_start(db):
    room, other, user = unique("room"), unique("room"), unique("ada")
    db.conversations.set_members(room, [user], record="created")

    async def main():
        async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as client, asyncio.timeout(PATIENCE):
            live = asyncio.Event()
            loops = [client.conversations.follow_inbox(user, vipkv.FollowState(), on_live=live.set) for _ in range(40)]
            assert [update.stream for update in await asyncio.gather(*map(anext, loops))] == [room] * 40
            joined = asyncio.ensure_future(anext(loops[0]))
            await live.wait()
            for _ in range(32):  # as if that many loops were starting
                await client._caller.follow_starts.acquire()
            await client.conversations.set_members(other, [user], record="welcome")
            assert (await joined).stream == other

    asyncio.run(main())


def test_tokens_of_each_algorithm_and_their_renewal(db, connect, threads):
    room, user = unique("room"), unique("ada")
    db.conversations.set_members(room, [user], record="created")

    def sign(algorithm="EdDSA"):
        return vipkv.sign_token((DIR / f"{algorithm}.key").read_bytes(), role="user", user=user)

    for algorithm in "EdDSA", "ES256", "RS256":
        own = db.with_credential(sign(algorithm))
        until("the node knows the key and the role", lambda own=own: not threads.submit(own.conversations.send, room, "", "hi").exception())
        with pytest.raises(vipkv.PermissionDeniedError):
            own.get("k")
    tokens = [sign(), sign()[:-8] + "AAAAAAAA"]
    with pytest.raises(vipkv.UnauthenticatedError):
        db.with_credential(tokens[1]).conversations.inbox_page("")
    renewing = connect(credential=tokens.pop)
    assert [page.total for page in threads.map(renewing.conversations.inbox_page, [""] * 3)] == [1] * 3


def test_token_is_used_while_it_is_valid_although_its_renewal_fails(db, monkeypatch):
    calls, ahead = [], [0]
    for module in "_caller", "_credential", "_pool":
        monkeypatch.setattr(f"vipkv.{module}.time", SimpleNamespace(time=time.time, monotonic=lambda: time.monotonic() + ahead[0]))

    def credential():
        calls.append(1)
        if len(calls) > 1:
            raise ConnectionError("the token service is down")
        return vipkv.sign_token((DIR / "EdDSA.key").read_bytes(), role="user", user="nobody", valid=900)

    own = db.with_credential(credential).conversations
    own.inbox_page("")
    ahead[0] = 451
    until("the renewal was tried twice", lambda: own.inbox_page("") and len(calls) > 2)
    ahead[0] = 900
    with pytest.raises(ConnectionError):
        own.inbox_page("")


def test_watch_that_is_not_read_loses_nothing_and_delays_no_other(db):
    target = Target(stream=unique("watch"))
    slow, quick = db.watch(target), db.watch(target, keys_only=True)
    start, _ = next(slow), next(quick)
    for _ in range(8):
        db.streams.append(target.stream, MEBIBYTE[1 << 19 :])
    for watch in quick, slow, db.watch(target, token=start.token), db.watch(target, initial_state=True):
        assert list(itertools.islice((c.record.seq for batch in watch for c in batch.changes), 8)) == [1, 2, 3, 4, 5, 6, 7, 8]
    db.streams.delete(target.stream)


def test_close_ends_calls_watches_and_consumers(db, threads):
    target, cursor = Target(prefix=unique("close")), unique("cursor")
    watch = db.watch(target)
    token = next(watch).token

    def poll():
        while True:
            db.changes(target, token=token, wait=30)

    running = [threads.submit(list, watch), threads.submit(poll), threads.submit(db.consume, target, print, cursor=cursor)]
    until("the consumer has begun", lambda: db.get(cursor))
    db.close()
    for call in [*running, threads.submit(db.get, "k")]:
        err = call.exception(PATIENCE)
        assert isinstance(err.__cause__ if isinstance(err, vipkv.AmbiguousError) else err, vipkv.ClosedError)


@pytest.mark.parametrize("of_records", [False, True])
def test_each_record_has_one_effect_with_two_consumers_and_after_a_failure(db, connect, threads, of_records):
    stream, cursor, total, worker = unique("jobs"), unique("cursor"), unique("sum"), connect()

    def run(fail_at):
        def add(tx, batch):
            for record in batch if of_records else [change.record for change in batch]:
                tx.add(total, int(record.body))
                if record.seq == fail_at:
                    raise ZeroDivisionError

        consume = (
            functools.partial(worker.consume_records, stream) if of_records else functools.partial(worker.consume, Target(stream=stream))
        )
        consume(add, cursor=cursor, initial_state=True, limit=3)

    db.streams.append(stream, ["1"] * 10)
    with pytest.raises(ZeroDivisionError):
        run(fail_at=5)
    both = [threads.submit(run, None) for _ in range(2)]
    db.streams.append(stream, "1000")
    until("the last record is processed", lambda: any(f.done() for f in both) or int(values([db.get(total)])[0] or 0) >= 1000)
    assert [f.exception() for f in both if f.done()] == []
    worker.close()
    assert db.get(total).value == b"1010"
    assert "active" in command(CREDENTIAL, "consumer", "show", cursor).lower(), "the Go client understands the cursor"


def test_consume_records_reports_truncated_records_and_goes_on_with_resync(db, caplog):
    stream, cursor = unique("jobs"), unique("cursor")
    db.put(cursor, f"1/{db.streams.append(stream, ['1', '2', '3', '4']).epoch.hex()}")
    db.streams.truncate(stream, 4)

    def stop(tx, records):
        raise LookupError(f"got {[r.seq for r in records]}")

    with pytest.raises(vipkv.BelowFloorError):
        db.consume_records(stream, stop, cursor=cursor)
    with pytest.raises(LookupError, match=r"got \[4\]"):
        db.consume_records(stream, stop, cursor=cursor, resync=True)
    assert "after a gap" in caplog.text


def test_concurrent_reads_of_a_transaction_see_one_moment():
    keys = [unique("a"), unique("z")]

    async def write(db):
        while True:
            await db.commit([Add(key, 1) for key in keys])

    async def main():
        async with vipkv.aio.connect(ENDPOINTS, CREDENTIAL, timeout=PATIENCE) as db:
            writer = asyncio.create_task(write(db))
            for _ in range(30):
                result = await db.txn(lambda tx: asyncio.gather(*map(tx.get, keys * 2)))
                assert len(set(values(result.value))) == 1
            writer.cancel()
            with pytest.raises(asyncio.CancelledError):
                await writer

    asyncio.run(main())


def test_more_calls_than_a_connection_and_the_gate_carry(proxy):
    between, target = proxy(), Target(prefix=unique("wait"))

    async def poll(db, token):
        while not (changes := (await db.changes(target, token=token, wait=30)).changes):
            pass
        return changes[0].version

    async def main():
        async with vipkv.aio.connect(
            between.endpoint, CREDENTIAL, ca=await asyncio.to_thread(Path(DEMO["ca"]).read_bytes), timeout=PATIENCE
        ) as db:
            token = (await db.changes(target)).token
            waiting = asyncio.gather(*(poll(db, token) for _ in range(1100)))
            await asyncio.to_thread(until, "there is a second connection", lambda: len(between.sent) >= 2)
            written = await db.put(target.prefix, "")
            assert set(await waiting) == {written.version}
            assert {item.version for item in await asyncio.gather(*(db.get(target.prefix) for _ in range(1100)))} == {written.version}

    asyncio.run(main())


def test_a_badge_leaves_out_a_recalled_message(db):
    c, room, ada, bob = db.conversations, unique("room"), unique("ada"), unique("bob")
    c.set_members(room, [ada, bob], record="created")
    c.recall(room, ada, c.send(room, ada, "oops").seq)
    (entry,), (update,) = c.inbox(bob, badges=True), c.sync(bob, vipkv.SyncState(), badges=True)
    assert (entry.unread, entry.badge.count, entry.badge.preview.body) == (2, 1, b"created")
    assert (update.badge, update.time) == (entry.badge, entry.badge.preview.time)
    assert c.inbox_page(bob, badges=True).total_badge == 1
