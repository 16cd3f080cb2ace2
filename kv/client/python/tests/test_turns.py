"""Long transactions among writers that take no lock."""

import threading
import time

import pytest
from cluster import unique

import vipkv


@pytest.mark.parametrize(("way", "count", "slow"), [("gets", 100, 0), ("scan", 1000, 0), ("gets", 10, 0.6)])
def test_a_transaction_over_busy_keys_gets_its_turn(db, threads, way, count, slow):
    prefix, runs, adds, done = unique("turn"), [], [], threading.Event()
    keys = [f"{prefix}/{i}" for i in range(count)]
    db.txn(lambda tx: [tx.put(key, "0") for key in keys])

    def add():
        adds.append(db.add(keys[len(adds) % count], 1))

    def write():
        while not done.is_set():
            add()

    def job(tx):
        runs.append(1)
        assert len(runs) <= 4
        for item in tx.scan(prefix) if way == "scan" else map(tx.get, keys):
            tx.put(item.key, str(int(item.value) + 1))
            if len(runs) > 2:
                time.sleep(slow)  # longer in all than a lease
        if len(runs) <= 2:
            add()
        time.sleep(0.2)

    writer = threads.submit(write)
    try:
        db.txn(job)
    finally:
        done.set()
    writer.result()
    assert sum(int(item.value) for item in db.get_many(keys)) == count + len(adds)


def test_a_function_that_waits_for_a_write_to_its_own_keys_loses_its_turn(db):
    key, waits = unique("turn"), []

    def job(tx):
        item, began = tx.get(key), time.monotonic()
        tx.put(key, item.value if item else "0")
        if len(waits) < 3:
            db.add(key, 1)
        waits.append(time.monotonic() - began)

    db.txn(job)
    assert (len(waits), db.get(key).value) == (4, b"3")
    assert waits[2] > 3


def test_a_function_that_stalls_in_each_turn_gives_up(db):
    key = unique("turn")

    def job(tx):
        tx.get(key)
        tx.put(key, "0")
        db.add(key, 1)

    with pytest.raises(vipkv.ConditionFailedError, match=r"(?s)after \d runs.*do its slow work before it begins"):
        db.txn(job)
