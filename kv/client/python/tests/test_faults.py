import asyncio
import itertools
import os
import random
import signal
import threading
import time
from types import SimpleNamespace

import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, leader, open_pipe, unique, until

import vipkv
from vipkv import Append, Put, Target


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=lambda fault: fault.name)
def test_nothing_is_lost_or_doubled_when_the_contacted_leader_fails(connect, proxy, threads, capsys, fault):
    index, pid = leader()
    proxies = [proxy(endpoint) for endpoint in ENDPOINTS]
    for i, between in enumerate(proxies):
        between.refusing = i != index
    db = connect([between.endpoint for between in proxies])
    db.get("any")  # from now on, the client begins at the leader
    for between in proxies:
        between.refusing = False

    stream, accounts, count = unique("faults"), [unique(k) for k in "abyz"], unique("n")
    bodies, acknowledged, transfers, watched, stop = itertools.count(), [], [], [], threading.Event()
    pauses = []
    db.commit([Put(key, "1000") for key in accounts])
    watch = db.watch(Target(stream=stream))
    next(watch)

    def follow():
        for batch in watch:
            watched.extend(change.record.seq for change in batch.changes)

    def append():
        body = b"%d" % next(bodies)
        start = time.monotonic()
        acknowledged.append((db.streams.append(stream, body).first_seq, body))
        pauses.append(time.monotonic() - start)

    def move(tx):
        for item, by in zip(tx.get_many(random.sample(accounts, 2)), (-1, 1), strict=True):
            tx.put(item.key, str(int(item.value) + by))
        tx.add(count, 1)

    def repeat(write):
        while not stop.wait(0.02):
            write()

    follower = threads.submit(follow)
    writers = [threads.submit(repeat, write) for write in [append] * 3 + [lambda: transfers.append(db.txn(move))] * 2]

    def progress():
        records, done = len(acknowledged) + 30, len(transfers) + 10
        until("all go on", lambda: any(f.done() for f in [follower, *writers]) or (len(watched) > records and len(transfers) > done))
        assert [f.exception() for f in [follower, *writers] if f.done()] == []

    try:
        progress()
        os.kill(pid, fault)
        progress()
    finally:
        if fault == signal.SIGSTOP:
            os.kill(pid, signal.SIGCONT)
        stop.set()
    for writer in writers:
        writer.result(PATIENCE)
    until("the watch has caught up", lambda: len(watched) >= len(acknowledged))
    with capsys.disabled():
        print(f" {fault.name}: the slowest append took {max(pauses):.1f} s ", end="")

    assert [(r.seq, r.body) for r in db.streams.records(stream)] == sorted(acknowledged)
    assert watched == list(range(1, len(acknowledged) + 1))
    counted, *balances = (int(item.value) for item in db.get_many([count, *accounts]))
    assert (counted, sum(balances)) == (len(transfers), 4000)


@pytest.fixture
def lossy(db, connect, proxy, threads):
    """Return a client behind a proxy, and a function that drops its answers until a direct client sees a write."""
    leader()
    between = proxy()
    client = connect(between.endpoint)

    def losing_answer(write, visible):
        client.new_request_id()
        client.get("connected")
        between.dropping = True
        outcome = threads.submit(write)
        until("the write is made", visible)
        between.cut()
        return outcome.result(PATIENCE)

    return client, losing_answer


def test_write_whose_answer_is_dropped_takes_effect_once(db, lossy):
    (client, losing_answer), key, streams = lossy, unique("lost"), [unique("lost"), unique("lost")]
    added = losing_answer(lambda: client.add(key), lambda: db.get(key))
    assert (added.value, added.duplicate) == (1, True)
    outcomes = losing_answer(
        lambda: client.streams.append_many([Append(stream, "x") for stream in streams]),
        lambda: all(head.exists for head in db.streams.heads(streams)),
    )
    assert [(outcome.last_seq, outcome.duplicate) for outcome in outcomes] == [(1, True), (1, True)]


def test_writes_on_a_pipe_that_breaks_take_effect_once(db, proxy):
    between, key = proxy(), unique("pipe")

    async def main():
        async with vipkv.aio.connect(between.endpoint, CREDENTIAL, timeout=PATIENCE) as client:
            await client.new_request_id()
            await open_pipe(client)
            between.dropping = True
            writes = asyncio.gather(*(client.add(key) for _ in range(20)))
            await asyncio.to_thread(until, "the writes are made", lambda: (item := db.get(key)) and item.value == b"20")
            between.cut()
            assert sorted((added.value, added.duplicate) for added in await writes) == [(n, True) for n in range(1, 21)]

    asyncio.run(main())
    assert db.get(key).value == b"20"


def test_transaction_with_an_unknown_outcome_does_not_run_again_and_can_be_resolved(db, connect, proxy, threads):
    between, key, runs = proxy(), unique("lost"), []
    failing = []  # makes the credential function fail, which ends the call without a wait for its timeout

    def credential():
        if failing:
            raise failing.pop()
        return CREDENTIAL

    client = connect(between.endpoint, credential)
    client.new_request_id()
    between.dropping = True
    outcome = threads.submit(client.txn, lambda tx: [runs.append(1), tx.add(key, 1)])
    until("the write is made", lambda: db.get(key))
    failing.append(ConnectionError("the token service is down"))
    client._inner._caller._bearer.refused(f"Bearer {CREDENTIAL}")
    between.cut()
    with pytest.raises(vipkv.AmbiguousError, match="the token service is down") as unknown:
        outcome.result(PATIENCE)
    assert unknown.value.resolve().duplicate
    assert (runs, db.get(key).value) == ([1], b"1")


def test_write_that_finds_no_node_is_not_in_doubt(connect, proxy):
    between = proxy()
    between.refusing = True
    with pytest.raises((vipkv.UnavailableError, vipkv.DeadlineExceededError)):
        connect(between.endpoint, timeout=0.3).put("k", "v")


def test_clock_that_is_five_minutes_ahead_does_no_harm(db, lossy, monkeypatch):
    (client, losing_answer), key = lossy, unique("clock")

    # Only the client's clock is wrong, because gRPC compares this one with its own for deadlines.
    monkeypatch.setattr("vipkv._pool.time", SimpleNamespace(time=lambda: time.time() + 300, monotonic=time.monotonic))
    assert db.add(key).value == 1
    assert losing_answer(lambda: client.add(key), lambda: db.get(key).value == b"2").value == 2
    client._inner._caller.pool.clock.offset += 300  # now the estimate of the cluster's time is wrong too
    assert client.add(key).value == 3
