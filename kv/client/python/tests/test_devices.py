"""Runs the syncs and follows that all clients share, against a server that replays them. kv/client/devices_test.go has the format."""

import json
import threading
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest
from cluster import CHECKOUT, PATIENCE
from google.protobuf.json_format import MessageToDict, ParseDict

import vipkv
from vipkv.v1 import conversations_pb2, errors_pb2, status_pb2, watch_pb2

CASES = [case for name in ("devices", "device_states") for case in json.loads((CHECKOUT / f"kv/client/testdata/{name}.json").read_text())]
ERRORS = json.loads((CHECKOUT / "kv/client/testdata/retries.json").read_text())["errors"]


def text(encoded: str) -> str:
    return b64decode(encoded).decode()


class Replay(grpc.GenericRpcHandler):
    """Stores each request in its exchange."""

    def __init__(self, case: dict[str, Any]) -> None:
        self.calls = [{**exchange, "request": None} for exchange in case["calls"]]
        self.events, self.missing, self.arrived = case["events"], case["together"], threading.Condition()

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        match details.method.split("/")[-1]:
            case "Locate":
                return grpc.unary_unary_rpc_method_handler(lambda *_: b"")
            case "Inbox" | "History" as method:
                return grpc.unary_unary_rpc_method_handler(lambda request, context: self.answer(method, request, context))
            case "Subscribe":
                return grpc.stream_stream_rpc_method_handler(lambda requests, _: self.subscribe(requests))
        return None

    def answer(self, method: str, encoded: bytes, context: grpc.ServicerContext) -> bytes:
        if method == "History":
            with self.arrived:
                self.missing -= 1
                self.arrived.notify_all()
                assert self.arrived.wait_for(lambda: self.missing <= 0, PATIENCE)
        request = MessageToDict(getattr(conversations_pb2, f"{method}Request").FromString(encoded))
        exchange = next((e for e in self.calls if e["stream"] == text(request.get("stream", "")) and not e["request"]), None)
        if not exchange:
            context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"unexpected call {request}")
        exchange["request"] = request
        if error := ERRORS.get(exchange.get("error")):
            status, detail = status_pb2.Status(code=error["code"]), ParseDict(error["detail"], errors_pb2.ErrorDetail())
            status.details.add(type_url="type.googleapis.com/vipkv.v1.ErrorDetail", value=detail.SerializeToString())
            context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
            context.abort(next(code for code in grpc.StatusCode if code.value[0] == error["code"]), "")
        return ParseDict(exchange["response"], getattr(conversations_pb2, f"{method}Response")()).SerializeToString()

    def subscribe(self, requests: Iterator[bytes]) -> Iterator[bytes]:
        for request in requests:
            for start in watch_pb2.SubscribeRequest.FromString(request).start:
                events = [{**e, "ids": [start.id], "unchanged": bool(e.get("unchanged") and start.since)} for e in self.events]
                yield ParseDict({"events": events}, watch_pb2.SubscribeResponse()).SerializeToString()


def value(a: vipkv.Annotation) -> str:
    return f"{a.seq}/{a.user}@{a.version}={a.value.decode()}"


def describe(u: vipkv.Update) -> str:
    if u.left:
        return f"{u.stream} left, token {text(u.token)}"
    words = [u.stream, *["reset"] * u.reset, *(f"{r.seq}@{r.version}={r.body.decode()}" for r in u.records)]
    words += [value(u.annotation)] if u.annotation else []
    if u.badge:
        preview = f"{u.badge.preview.seq}:{u.badge.preview.body.decode()}" if u.badge.preview else "0:"
        words.append(f"badge {u.badge.count}/{preview} at {round(u.time.timestamp() * 1000)}")
        words += [f"notices {u.badge.mentions}+{u.badge.replies}"] if u.badge.mentions or u.badge.replies else []
    if (s := u.member.state).changed:
        words += [f"state@{s.changed}={s.data.decode()}", *["muted"] * s.muted, *[f"unread from {s.unread_from}"] * bool(s.unread_from)]
        words += [*(f"hidden {r.first}-{r.last}" for r in s.hidden), *(f"{'@' if n.mention else '^'}{n.seq}/{n.root}" for n in s.notices)]
    for whole in u.annotation_sets:
        words += [f"set {whole.seq}@{whole.version}", *map(value, whole.annotations)]
    words += [f"change {value(a)}" for a in u.annotations]
    position = f"{text(u.position['epoch'])}/{u.position['first_seq']}/{u.position['changed_after']}"
    position += "/annotations" * u.position.get("annotations", False)
    return f"{' '.join(words)}, {u.unread} unread, position {position}, token {text(u.token)}"


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_shared_device_case(case: dict[str, Any], request: pytest.FixtureRequest) -> None:
    script, o, updates = Replay(case), case["options"], []
    server = grpc.server(ThreadPoolExecutor(8), [script])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    request.addfinalizer(lambda: server.stop(0).wait())
    state, limits = vipkv.FollowState.loads(json.dumps(case["state"])), {"recent": o.get("recent"), "max_behind": o.get("maxBehind")}
    limits["annotations"], limits["badges"] = "annotations" in o, "badges" in o
    with vipkv.connect(f"127.0.0.1:{port}", "any", plaintext=True, timeout=PATIENCE) as db:
        if case["events"]:
            source = db.conversations.follow_inbox("u", state, from_now="fromNow" in o, since=b64decode(o.get("since", "")), **limits)
        else:
            source = db.conversations.sync("u", state, **limits)
        try:
            for update in source:
                updates.append(describe(update))
                if any(r.body == b"end" for r in update.records):
                    break
        except vipkv.VipkvError as err:
            if err.code != "FAILED_PRECONDITION" or "too old" not in str(err):
                raise
            updates.append("too old")
        finally:
            source.close()
    assert updates == case["updates"]
    assert script.calls == case["calls"]
    assert vars(vipkv.SyncState.loads(state.dumps())) == vars(vipkv.SyncState.loads(json.dumps(case["end"])))
