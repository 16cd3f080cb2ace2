"""The failure policies and restarts of consumers."""

import json
from base64 import b64encode

import pytest
from cluster import CREDENTIAL, PATIENCE, command, unique, until

import vipkv
from vipkv import FailurePolicy, Target


@pytest.fixture
def run_until(connect, threads):
    """Return a function that runs a consumer with a client of its own, until a condition holds."""

    def run(start, condition):
        worker = connect()
        consumer = threads.submit(start, worker)
        until("the consumer has got far enough", lambda: consumer.done() or condition())
        assert not consumer.done(), consumer.exception()
        worker.close()
        assert isinstance(consumer.exception(PATIENCE), vipkv.ClosedError)

    return run


@pytest.mark.parametrize("of_records", [False, True])
def test_change_that_keeps_failing_stops_the_consumer_or_becomes_a_dead_letter(db, run_until, of_records):
    stream, cursor, total, dead, reports = unique("jobs"), unique("cursor"), unique("sum"), unique("dead"), []

    def add(tx, batch):
        for record in batch if of_records else [change.record for change in batch]:
            tx.add(total, int(record.body))

    def report(failure):
        db.get(total)  # it may use a client
        reports.append((failure.action, len(failure.changes)))

    def run(client, **policy):
        consume, source = (client.consume_records, stream) if of_records else (client.consume, Target(stream=stream))
        consume(source, add, cursor=cursor, initial_state=True, on_failure=FailurePolicy(attempts=2, pause=0.001, report=report, **policy))

    version = db.streams.append(stream, ["1", "two", "10", "100"]).version
    with pytest.raises(vipkv.BatchError, match=r"attempt 2 at \[append '.*' record 2\]") as stopped:
        run(db)
    assert reports == [("retry", 4), ("split", 4), ("split", 2), ("split", 2), ("retry", 1)]
    assert db.get(total).value == b"1"

    run_until(lambda worker: run(worker, dead_letter=dead), lambda: db.get(total).value == b"111")
    fields = {"attempts": 2, "kind": "append", "version": str(version), "stream": stream, "seq": 2, "data": "two"}
    letters = [json.loads(record.body) for record in db.streams.records(dead)]
    assert letters == [{"cursor": cursor, "error": f"ValueError: {stopped.value.__cause__}", **fields}]


def test_write_that_the_cluster_refuses_counts_as_a_failure_and_can_be_skipped(db, run_until, caplog):
    stream, p, policy = unique("jobs"), unique("out"), FailurePolicy(attempts=1, skip=True)
    db.put(f"{p}/text", "no number")
    db.streams.append(stream, ["text", "n"])

    def count(tx, records):
        for record in records:
            tx.add(f"{p}/{record.body.decode()}", 1)

    run_until(
        lambda worker: worker.consume_records(stream, count, cursor=unique("cursor"), initial_state=True, on_failure=policy),
        lambda: db.get(f"{p}/n"),
    )
    assert "(skip): NotNumberError" in caplog.text


def test_dead_letter_keeps_binary_data_and_data_that_does_not_fit_into_it(db, run_until):
    key, cursor, dead, value = unique("blob"), unique("cursor"), unique("dead"), b"\xff" * (1 << 20)
    version, policy = db.put(key, value).version, FailurePolicy(attempts=1, dead_letter=dead)

    def fail(tx, changes):
        raise LookupError("no")

    run_until(
        lambda worker: worker.consume(Target(prefix=key), fail, cursor=cursor, initial_state=True, on_failure=policy),
        lambda: db.streams.head(dead).exists,
    )
    letter, data = db.streams.records(dead)
    names = {"cursor": b64encode(cursor.encode()).decode(), "key": b64encode(key.encode()).decode(), "encoding": "base64"}
    fields = {"error": "LookupError: no", "attempts": 1, "kind": "put", "version": str(version), "data_follows": True}
    assert (json.loads(letter.body), data.body == value) == ({**names, **fields}, True)
    db.delete(key)
    db.streams.delete(dead)


def test_wrong_policy_is_refused(db):
    for policy, message in [
        (FailurePolicy(skip=True), "needs attempts"),
        (FailurePolicy(attempts=1, skip=True, dead_letter="dead"), "must choose"),
        (FailurePolicy(attempts=1, dead_letter="jobs/dead"), "outside"),
        ({"attempts": 1}, "must be a FailurePolicy"),
    ]:
        with pytest.raises(vipkv.InvalidArgumentError, match=message):
            db.consume(Target(stream_prefix="jobs/"), print, cursor="c", on_failure=policy)


def test_idle_consumer_that_restarts_saves_the_present_and_not_the_end_of_its_first_load(db, run_until):
    target, cursor = Target(prefix=unique("empty")), unique("cursor")

    def run(worker):
        worker.consume(target, lambda _tx, _changes: None, cursor=cursor, initial_state=True)

    def show():
        return json.loads(command(CREDENTIAL, "consumer", "show", cursor, "--json"))

    run_until(run, lambda: db.get(cursor))
    stopped = show()["saved_ms"]
    run_until(run, lambda: show()["position_ms"] > stopped)
    assert show()["saved_ms"] - stopped < 50_000, "it has waited for the regular save, once a minute"
