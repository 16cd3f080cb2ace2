import pytest
from cluster import unique

import vipkv


def test_each_call_that_names_a_record_takes_its_epoch(db):
    s, c, room = db.streams, db.conversations, unique("room")
    c.set_members(room, ["ada"], record="created")
    for call in (
        lambda _, **o: list(s.records(room, **o)),
        lambda _, **o: list(c.history(room, "ada", **o)),
        lambda m, **o: s.replace(room, m.seq, "x", if_version=m.version, **o),
        lambda m, **o: s.redact(room, m.seq, **o),
        lambda m, **o: s.truncate(room, m.seq, **o),
        lambda m, **o: c.edit(room, "ada", m.seq, "x", if_version=m.version, **o),
        lambda m, **o: c.recall(room, "ada", m.seq, **o),
        lambda m, **o: c.annotate(room, "ada", m.seq, "x", **o),
    ):
        sent = c.send(room, "ada", "hello")
        with pytest.raises(vipkv.StreamConflictError):
            call(sent, expect_epoch=bytes(16))
        call(sent, expect_epoch=sent.epoch)


def test_an_iteration_does_not_continue_in_another_epoch(db):
    log = unique("log")
    db.streams.append(log, ["x"] * 3000)
    records = db.streams.records(log, reverse=True)
    next(records)
    db.streams.delete(log)
    db.streams.append(log, "new")
    with pytest.raises(vipkv.StreamConflictError, match="between two pages"):
        list(records)


def test_a_consumer_goes_on_in_another_branch_with_a_warning(db, caplog):
    def stop(_, records):
        raise LookupError(f"record {records[0].seq}")

    log, cursor = unique("log"), unique("cursor")
    epoch = db.streams.append(log, ["a", "b"]).epoch
    db.streams.truncate(log, 2)
    db.put(cursor, "1/" + (epoch[:8] + bytes(8)).hex())
    with pytest.raises(LookupError, match="record 2"):
        db.consume_records(log, stop, cursor=cursor)
    assert caplog.text.count("has branched") == 1
