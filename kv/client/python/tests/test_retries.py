"""Runs the retry cases that all clients share, against a scripted server."""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import grpc
import pytest
from cluster import CHECKOUT, PATIENCE
from google.protobuf import descriptor_pool, json_format, message_factory

import vipkv
from vipkv import Append, Condition, ImportedRecord, NewRecord, Put, Unchanged
from vipkv.v1 import errors_pb2, status_pb2, streams_pb2

TABLE = json.loads((CHECKOUT / "kv/client/testdata/retries.json").read_text())
CODES = {code.value[0]: code for code in grpc.StatusCode}

EPOCH, WITH_ID, WITH_TIME = b"0123456789abcdef", NewRecord("v", "c"), NewRecord("v", "c", datetime.fromtimestamp(1, UTC))
MUTATIONS, APPENDS = [Put("k", "v")], [Append("r", WITH_ID), Append("s", "v")]
CALLS = {
    "get": lambda db: db.get("k"),
    "put": lambda db: db.put("k", "v"),
    "put_if_absent": lambda db: db.put("k", "v", if_absent=True),
    "put_if_version": lambda db: db.put("k", "v", if_version=7),
    "put_with_own_id": lambda db: db.put("k", "v", request_id=EPOCH),
    "append": lambda db: db.streams.append("s", "v"),
    "append_after_0": lambda db: db.streams.append("s", "v", expect_last_seq=0),
    "append_after_0_in_epoch": lambda db: db.streams.append("s", "v", expect_last_seq=0, expect_epoch=EPOCH),
    "append_after_3": lambda db: db.streams.append("s", "v", expect_last_seq=3),
    "append_client_id": lambda db: db.streams.append("s", WITH_ID),
    "append_timed_id": lambda db: db.streams.append("s", WITH_TIME),
    "append_timed_id_in_epoch": lambda db: db.streams.append("s", WITH_TIME, expect_epoch=EPOCH),
    "append_remembered": lambda db: db.streams.append("s", WITH_ID, remember=3600, expect_last_seq=3),
    "commit": lambda db: db.commit(MUTATIONS, conditions=[Condition("k", 7), Condition("v", 0)]),
    "commit_scanned": lambda db: db.commit(MUTATIONS, conditions=[Condition("k", 0)], unchanged=[Unchanged(start="k", end="v", since=7)]),
    "commit_appends": lambda db: db.commit(appends=APPENDS),
    "commit_appends_and_put": lambda db: db.commit(MUTATIONS, appends=APPENDS),
    "delete_if_version": lambda db: db.delete("k", if_version=7),
    "delete_range": lambda db: db.delete_range(start="k", end="v", at=7),
    "replace": lambda db: db.streams.replace("s", 1, "v", if_version=7),
    "edit": lambda db: db.conversations.edit("s", "u", 1, "v", if_version=7),
    "annotate_if_absent": lambda db: db.conversations.annotate("s", "u", 1, "v", if_version=0),
    "annotate_if_version": lambda db: db.conversations.annotate("s", "u", 1, "v", if_version=7),
    "set_members": lambda db: db.conversations.set_members("s", ["u"]),
    "set_members_if": lambda db: db.conversations.set_members_if("s", ["u"], versions={"u": 0, "v": 7}),
    "send": lambda db: db.conversations.send("s", "u", WITH_ID),
    "import": lambda db: db.conversations.import_records("s", [ImportedRecord("v", "u", WITH_TIME.client_id_time)], expect_last_seq=3),
    "mark_read": lambda db: db.conversations.mark_read("s", "u", 1),
}


def abort(context, name, error):
    if "detail" in error:
        detail = json_format.ParseDict(error["detail"], errors_pb2.ErrorDetail()).SerializeToString()
        status = status_pb2.Status(code=error["code"], message=name)
        status.details.add(type_url="type.googleapis.com/vipkv.v1.ErrorDetail", value=detail)
        context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(CODES[error["code"]], name)


class ScriptedServer(grpc.GenericRpcHandler):
    """The credential of a call is the index of its case."""

    def __init__(self):
        self.attempts = [[] for _ in TABLE["cases"]]

    def service(self, details):
        if details.method.endswith("/Share"):
            return None
        return grpc.unary_unary_rpc_method_handler(lambda request, context: self.answer(details.method, request, context))

    def answer(self, path, request, context):
        if path.endswith("/Locate"):
            return b""
        index = int(dict(context.invocation_metadata())["authorization"].split()[1])
        method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
        message = json_format.MessageToDict(message_factory.GetMessageClass(method.input_type).FromString(request))
        request_id = message.get("append", message).pop("requestId", {}).get("id")
        self.attempts[index].append(({"method": path, "message": message}, request_id))
        for name in TABLE["cases"][index]["errors"][len(self.attempts[index]) - 1 :]:
            abort(context, name, TABLE["errors"][name])
        return b""


@pytest.fixture(scope="module")
def outcomes():
    """Run all cases side by side, and return the attempts and the error of each."""
    script = ScriptedServer()
    server = grpc.server(ThreadPoolExecutor(4), [script])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    root = vipkv.connect(f"127.0.0.1:{port}", "root", plaintext=True, timeout=PATIENCE, attempt_timeout=PATIENCE)
    with root, ThreadPoolExecutor(16) as threads:
        calls = [threads.submit(CALLS[case["request"]], root.with_credential(str(i))) for i, case in enumerate(TABLE["cases"])]
        errors = [call.exception() for call in calls]
    server.stop(0).wait()
    return list(zip(script.attempts, errors, strict=True))


@pytest.mark.parametrize("index", range(len(TABLE["cases"])))
def test_shared_retry_case(outcomes, index):
    expected, (attempts, err) = TABLE["cases"][index], outcomes[index]
    ids = list(dict.fromkeys(request_id for _, request_id in attempts))
    assert expected == {
        **expected,
        "attempts": "".join("abcdefgh"[ids.index(request_id)] if request_id else "-" for _, request_id in attempts),
        "outcome": "ok" if err is None else "ambiguous" if isinstance(err, vipkv.AmbiguousError) else "failed",
    }
    assert [request for request, _ in attempts] == [TABLE["requests"][expected["request"]]] * len(attempts)
    if expected["outcome"] == "failed":
        last = TABLE["errors"][expected["errors"][len(attempts) - 1]]
        assert err.code == CODES[last["code"]].name
        for kind in last.get("detail", {}):
            assert type(err) is getattr(vipkv, f"{kind[0].upper()}{kind[1:]}Error")


def test_a_call_leaves_a_cut_off_primary_with_what_it_knew_at_its_start():
    ids = []

    class Site(ScriptedServer):
        def __init__(self, generation):
            self.generation, self.server = generation, grpc.server(ThreadPoolExecutor(2), [self])
            self.endpoint = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
            self.server.start()

        def answer(self, path, request, context):
            if self.generation == 0:
                abort(context, "standby", {"code": 9, "detail": {"notPrimary": {"generation": 1}}})
            if path.endswith("/Redact"):
                if self.generation == 1:
                    abort(context, "behind", {"code": 8, "detail": {"throttled": {"standbyBehind": True, "retryAfterMs": 50}}})
                ids.append(streams_pb2.RedactRequest.FromString(request).request_id)
            context.send_initial_metadata([("vipkv-generation", str(self.generation))])
            return b""

    east, west = Site(1), Site(0)
    with vipkv.connect([east.endpoint, west.endpoint], "root", plaintext=True, timeout=PATIENCE, attempt_timeout=PATIENCE) as db:
        db.get("k")
        west.generation = 3
        for _ in range(2):
            db.streams.redact("s", 1)
    for site in east, west:
        site.server.stop(0).wait()
    assert [i.generation for i in ids] == [1, 3]
    assert ids[0].call_ms > 40
