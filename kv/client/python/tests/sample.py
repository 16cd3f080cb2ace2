"""Print the states of a device with three conversations, for make sample. Arguments: ENDPOINT CREDENTIAL."""

import sys

import vipkv

sync, follow = vipkv.SyncState(), vipkv.FollowState()
with vipkv.connect([sys.argv[1]], sys.argv[2], timeout=120) as db:
    missing = {update.stream for update in db.conversations.sync("dora", sync)}
    for update in db.conversations.follow_inbox("dora", follow):
        missing.discard(update.stream)
        if not missing:
            break
print(f'{{"sync": {sync.dumps()}, "follow": {follow.dumps()}}}')
