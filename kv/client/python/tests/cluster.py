"""The clusters that tools/clients/run.sh has started, and a proxy that makes faults between them and a client."""

import asyncio
import contextlib
import json
import os
import re
import socket
import subprocess
import threading
import time
import uuid
from pathlib import Path

DIR, CHECKOUT = Path(os.environ["VIPKV_TEST_DIR"]), Path(os.environ["VIPKV_CHECKOUT"])
PATIENCE = 120  # no test waits this long, unless it fails


def events(name):
    return [json.loads(line) for line in (DIR / f"{name}.json").read_text().splitlines()]


DEMO = events("demo")[0]
ENDPOINTS, CREDENTIAL = DEMO["endpoints"], DEMO["credential"]


def unique(prefix):
    return f"{prefix}/{uuid.uuid4()}"


def until(what, condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, f"waited in vain until {what}"
        time.sleep(0.025)


async def open_pipe(client):
    """Make calls that overlap, until an asyncio client has a pipe."""
    async with asyncio.timeout(PATIENCE):
        while not any(c._pipe and c._pipe.accepts(b"") for node in client._caller.pool.nodes for c in node.connections):
            await asyncio.gather(client.get("k"), client.get("k"))


def command(credential, *args):
    """Return the output of vipkv, or an empty text if it fails."""
    argv = [os.environ["VIPKV_BIN"], *args, "--endpoints", ",".join(ENDPOINTS), "--timeout", "2m"]
    done = subprocess.run(argv, env={**os.environ, "VIPKV_CREDENTIAL": credential}, capture_output=True, text=True)
    return done.stdout if done.returncode == 0 else ""


def leader():
    """Wait until all nodes serve, and return the index and the process of the one that leads the tenant's streams."""
    admin, found = DEMO["admin_credential"], []

    def known():
        if command(admin, "status"):
            found[:] = re.findall(r"(?m)^\d+ +demo .* v\d+\.c\d+ +(?:s(\d)|none)", command(admin, "range", "list"))
        return found and found[-1]

    until("the cluster is healthy", known)
    node = int(found[-1])
    restarts = [e["pid"] for e in events("demo") if e.get("event") == "restarted" and e["node"] == node]
    return node - 1, [DEMO["pids"][node - 1], *restarts][-1]


class Proxy:
    """Its target is an endpoint, or a function that returns one for each connection."""

    def __init__(self, target, host="127.0.0.1"):
        self.refusing = False  # refuse new connections
        self.hanging = False  # accept new connections, but pass nothing on them
        self.accepted = 0
        self.dropping = False  # pass requests on, but no answers
        self.sent = []  # what the client has sent on each connection
        self.packets = 0  # from the client; each round trip needs at least one
        self.bytes_per_second = 0  # limits the answers on each connection, unless it is 0
        self.received_bytes = 0
        self._sockets = []
        self._forgotten = set()
        self._server = socket.create_server((host, 0))
        self.endpoint = f"{host}:{self._server.getsockname()[1]}"
        threading.Thread(target=self._accept, args=[target], daemon=True).start()

    def _accept(self, target):
        while True:
            try:
                client, _ = self._server.accept()
            except OSError:
                return
            self.accepted += 1
            if self.hanging:
                self._sockets.append(client)
                continue
            try:
                if self.refusing:
                    raise ConnectionRefusedError
                node = socket.create_connection((target() if callable(target) else target).split(":"))
            except OSError:
                client.close()
                continue
            self._sockets += [client, node]
            self.sent.append(bytearray())
            for ends in (client, node, self.sent[-1]), (node, client, None):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, sink, log):
        with contextlib.suppress(OSError):
            while chunk := source.recv(1 << 16):
                if source in self._forgotten:
                    continue
                if log is not None:
                    log += chunk
                    self.packets += 1
                else:
                    self.received_bytes += len(chunk)
                    if self.bytes_per_second:
                        time.sleep(len(chunk) / self.bytes_per_second)
                if log is not None or not self.dropping:
                    sink.sendall(chunk)
        self._shut(sink)

    @staticmethod
    def _shut(end):
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)

    def forget(self):
        """Pass nothing more on the present connections, but leave them open."""
        self._forgotten.update(self._sockets)

    def cut(self):
        """Break all connections, and pass answers again."""
        for end in self._sockets[:]:
            self._shut(end)
        self.dropping = False

    def close(self):
        self._shut(self._server)
        self.cut()
        for end in self._server, *self._sockets:
            end.close()
