"""A client with the endpoints of two paired clusters follows each tenant's primary."""

import asyncio
import json
import os
import subprocess

import pytest
from cluster import PATIENCE

import vipkv
import vipkv.aio


@pytest.fixture
def sites(tmp_path, monkeypatch):
    monkeypatch.setenv("VIPKV_CONTEXT_FILE", str(tmp_path / "contexts.json"))
    argv = [os.environ["VIPKV_BIN"], "demo", "--standby", "--nodes", "1", "--data", tmp_path, "--json"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as demo:
        yield json.loads(demo.stdout.readline())
        demo.terminate()
        demo.wait()


async def run(line):
    argv = [os.environ["VIPKV_BIN"], *line.split(), "--json", "--timeout", "2m"]
    return json.loads(await asyncio.to_thread(subprocess.check_output, argv))


class Room:
    """A conversation with a watch, a device and a consumer."""

    def __init__(self, db):
        self.db, self.sent, self.watched, self.shown = db, [b"created"], [], []
        self.watch, self.device = asyncio.create_task(self._watch()), asyncio.create_task(self._follow())
        self.consumer = asyncio.create_task(db.consume(vipkv.Target(stream="room"), self._count, cursor="cursor", initial_state=True))

    async def _watch(self):
        async for batch in self.db.watch(vipkv.Target(stream="room"), initial_state=True):
            self.watched += [change.record.body for change in batch.changes if change.record]

    async def _follow(self):
        async for update in self.db.conversations.follow_inbox("ada", vipkv.FollowState()):
            self.shown = ([] if update.reset else self.shown) + [record.body for record in update.records]

    async def _count(self, tx, changes):
        item = await tx.get("count")
        tx.put("count", str((int(item.value) if item else 0) + sum(bool(change.record) for change in changes)))

    async def send(self):
        self.sent.append(b"%d" % len(self.sent))
        await self.db.conversations.send("room", "ada", self.sent[-1])

    async def converge(self, *lists):
        while True:
            item = await self.db.get("count")
            if item and int(item.value) == len(self.sent) and all(got == self.sent for got in (self.shown, *lists)):
                return
            await asyncio.sleep(0.025)


def test_everything_follows_switches_and_a_promotion(sites):
    def connect(endpoints=sites["endpoints"], seconds=PATIENCE):
        return vipkv.aio.connect(endpoints, sites["credential"], timeout=seconds)

    async def main():
        async with asyncio.timeout(2 * PATIENCE), connect() as db, connect() as idle:
            unpaired = db.with_credential((await run("tenant create local --context east"))["credential"])
            await db.conversations.set_members("room", ["ada"], record="created")
            room = Room(db)
            for to in "west", "east":
                switch = asyncio.create_task(run(f"standby switch demo --to {to}"))
                while not switch.done():
                    await asyncio.gather(room.send(), unpaired.put("k", to))
                await switch
                await room.send()
                await room.converge(room.watched)
            async with connect(sites["west"]["endpoints"], 2) as standby:
                with pytest.raises(vipkv.NotPrimaryError):
                    await standby.put("k", "v")

            written = await idle.put("k", "v")
            while (await run("standby status --on west"))["tenants"][0]["position"] < written.version:
                pass
            await run("demo stop 1 --context east")
            await asyncio.gather(run("standby promote demo --on west --accept-loss"), room.send())
            await room.converge()
            with pytest.raises(vipkv.GapError):
                await room.watch
            assert room.device.cancel()
            assert room.consumer.cancel()
            for client in db, idle:
                sent = await db.conversations.send("room", "ada", "new")
                if client is idle:  # it knows only east, until the refusal
                    with pytest.raises(vipkv.VipkvError, match="given the number to another record"):
                        await idle.streams.redact("room", sent.seq)
                await client.streams.redact("room", sent.seq)

            # East returns while west is away, and an operator lets it serve. Only new clients are deceived.
            for line in "demo stop 1 --context west", "demo start 1 --context east", "tenant resume demo --context east":
                await run(line)
            async with connect() as new:
                await new.put("k", "lost")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(db.get("k"), 2)

    asyncio.run(main())
