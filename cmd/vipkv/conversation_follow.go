package main

import (
	"context"
	"sync"

	"github.com/vipkv/vipkv/kv/client"
)

// followInbox prints a user's conversations, or what has changed after the token since, and then their changes, until ctx
// ends.
func (a *app) followInbox(ctx context.Context, cl *client.Client, user string, since []byte) error {
	o := client.FollowOptions{FromNow: len(since) == 0, Since: since, OnLive: sync.OnceFunc(func() {
		if !a.json {
			a.note("following the inbox; Ctrl-C ends it")
		}
	})}
	for u, err := range cl.FollowInbox(ctx, user, &client.FollowState{}, o) {
		if err == nil {
			err = a.printUpdate(u)
		}
		if err != nil {
			return unlessInterrupted(ctx, err)
		}
	}
	return nil
}

// printUpdate prints each record of an update as vipkv watch does, and one line for anything else.
func (a *app) printUpdate(u client.Update) error {
	line, name := object{}.bytes("stream", []byte(u.Stream)), quote([]byte(u.Stream))
	if u.Left {
		line["kind"] = "left"
		return a.result(line, "left %s\n", name)
	}
	if u.Reset || len(u.Records) == 0 {
		if line["kind"] = "update"; u.Reset {
			line["kind"] = "conversation"
		}
		line["unread"], line["head"], line["member"] = u.Unread, headJSON(u.Head), memberJSON(u.Member)
		if err := a.result(line, "%s %s %d unread\n", line["kind"], name, u.Unread); err != nil {
			return err
		}
	}
	kinds := map[client.RecordState]client.ChangeKind{client.RecordAppended: client.ChangeAppend,
		client.RecordReplaced: client.ChangeReplace, client.RecordRedacted: client.ChangeRedact}
	changes := make([]client.Change, len(u.Records))
	for i, r := range u.Records {
		changes[i] = client.Change{Kind: kinds[r.State], Version: r.Version, Stream: u.Stream, Record: r}
	}
	return a.printChanges(changes)
}
