import json
import tarfile

from cluster import CHECKOUT

import vipkv


def keeps(got, stored):
    return all(keeps(got[name], stored[name]) for name in stored) if isinstance(stored, dict) else got == stored


def test_states_that_released_sdks_have_stored_load_whole():
    devices = []
    for sample in (CHECKOUT / "chaos/suite/compat/testdata").glob("files-*.tar.gz"):
        with tarfile.open(sample) as files:
            devices += json.load(files.extractfile("contents.json"))["Files"].get("Devices", {}).values()
    assert len(devices) >= 3
    for device in devices:
        for kind, stored in (vipkv.SyncState, device["sync"]), (vipkv.FollowState, device["follow"]):
            loaded = json.loads(kind.loads(json.dumps(stored)).dumps())
            stored.pop("delivered", None)  # only the Go SDK reads it
            assert keeps(loaded, stored)
