package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// ordered describes changes by version. A watch promises no order across keys, streams, members and cursors.
func ordered(changes []client.Change) string {
	slices.SortStableFunc(changes, func(a, b client.Change) int {
		return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Member.User, b.Member.User))
	})
	return describeAll(changes)
}

// drain returns all changes from o on, in small pages, and moves o behind them.
func (t tenant) drain(target client.Target, o *client.WatchOptions) string {
	var changes []client.Change
	for more := true; more; {
		b, err := t.c.Changes(t.Context(), target, client.ChangesOptions{WatchOptions: *o, Limit: 2})
		if err != nil {
			return outcome(0, err)
		}
		changes, o.Token, more = append(changes, b.Changes...), b.Token, b.More
	}
	return ordered(changes)
}

func (t tenant) put(key, value string) {
	t.Helper()
	_, err := t.c.Put(t.Context(), []byte(key), []byte(value), client.PutOptions{})
	must(t, err)
}

func changes(t tenant) {
	ctx, keys, rooms := t.Context(), client.KeyPrefix([]byte("k/")), client.StreamPrefix("room/")
	var ofKeys, ofRooms, ofMembers client.WatchOptions
	t.expect(t.drain(keys, &ofKeys)+t.drain(rooms, &ofRooms)+t.drain(rooms, &ofMembers), "[][][]")
	t.put("k/a", "1")
	t.put("other", "1")
	t.put("k/b", "2")
	t.put("k/a", "3")
	t.expect(outcome(t.c.Delete(ctx, []byte("k/b"), client.DeleteOptions{})), "ok")
	t.expect(t.drain(keys, &ofKeys), "[put k/a 1; put k/b 2; put k/a 3; delete k/b]")
	t.expect(t.drain(keys, &ofKeys), "[]")
	t.expect(t.drain(keys, &client.WatchOptions{InitialState: true, KeysOnly: true}), "[put k/a]")
	t.expect(t.drain(rooms, &ofKeys), "InvalidArgument")
	t.expect(t.drain(keys, &client.WatchOptions{Token: []byte("damaged")}), "InvalidArgument")

	t.create("room/1", "ada", "bob")
	t.expect(t.send("room/1", "ada", "", "secret"), "seq=2")
	t.expect(outcome(t.c.Recall(ctx, "room/1", "ada", 2)), "ok")
	t.expect(t.markRead("room/1", "bob", 1), "read=1 unread=1")
	t.expect(t.drain(rooms, &ofRooms), "[append room/1 1 created; append room/1 2 ada: (redacted); redact room/1 2 ada: (redacted)]")
	withAll := rooms.WithMembers().WithCursors()
	t.expect(t.drain(withAll, &ofMembers), "[append room/1 1 created; member room/1 ada first=1; member room/1 bob first=1; "+
		"append room/1 2 ada: (redacted); cursor room/1 ada read=2; redact room/1 2 ada: (redacted); cursor room/1 bob read=1]")
	t.expect(t.remove("room/1", "ada"), "changed")
	t.expect(t.drain(withAll, &ofMembers), "[member room/1 ada removed]")
	t.expect(t.drain(withAll, &client.WatchOptions{InitialState: true}),
		"[append room/1 1 created; member room/1 bob first=1; append room/1 2 ada: (redacted); cursor room/1 bob read=1]")

	t.expect(t.send("room/1", "bob", "", "old"), "seq=3")
	t.expect(outcome(t.c.Truncate(ctx, "room/1", 4)), "ok")
	must(t, t.c.Retain(ctx, "room/1", time.Hour))
	t.expect(t.drain(rooms, &ofRooms), "[append room/1 3 bob: truncated; truncate room/1 floor=4; retain room/1 1h0m0s]")
	t.expect(t.remove("room/1", "bob"), "changed")
	t.expect(outcome(t.c.DeleteStream(ctx, "room/1", nil)), "ok")
	t.expect(t.drain(rooms, &ofRooms), "[delete_stream room/1 floor=4]")
}

// watches writes more than fits into a watch's window, and resumes from a token.
func watches(t tenant) {
	const puts = 40
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	t.put("k", "initial")
	o, seen := client.WatchOptions{InitialState: true}, 0
	for _, until := range []int{puts / 2, puts} {
		for b, err := range t.c.Watch(ctx, client.KeyPrefix(nil), o) {
			must(t, err)
			for _, c := range b.Changes {
				if seen == 0 {
					t.expect(describe(c), "put k initial")
					for i := range puts {
						t.put("k", fmt.Sprintf("%-100000d", i+1))
					}
				} else {
					t.expect(describe(c), fmt.Sprint("put k ", seen))
				}
				seen++
			}
			if o.Token = b.Token; seen > until {
				break
			}
		}
		if seen > puts {
			break
		}
	}
}

// consumers stops each consumer in the middle, and starts it again. Each change must have one effect.
func consumers(t tenant) {
	ctx, stop := t.Context(), errors.New("stop")
	t.create("room", "ada")
	for range 5 {
		t.send("room", "ada", "", "hi")
	}
	count := func(name string, stopAt uint64) func(tx *client.Tx, records []client.Record) error {
		return func(tx *client.Tx, records []client.Record) error {
			if records[0].Seq >= stopAt {
				return stop
			}
			tx.Append("copy/"+name, records...)
			return nil
		}
	}
	for _, stopAt := range []uint64{3, 6} {
		o := client.ConsumeOptions{Cursor: []byte("changes"), InitialState: true, Limit: 1}
		err := t.c.Consume(ctx, client.Stream("room"), o, func(tx *client.Tx, changes []client.Change) error {
			return count("changes", stopAt)(tx, []client.Record{changes[0].Record})
		})
		o.Cursor = []byte("records")
		if other := t.c.ConsumeRecords(ctx, "room", o, count("records", stopAt)); !errors.Is(err, stop) || !errors.Is(other, stop) {
			t.Fatal(err, other)
		}
	}
	for _, name := range []string{"copy/changes", "copy/records"} {
		t.expect(all(t.c.Records(ctx, name, client.ReadOptions{})), "[1 created; 2 hi; 3 hi; 4 hi; 5 hi]")
	}
	list, err := t.c.Consumers(ctx)
	must(t, err)
	var got []string
	for _, c := range list {
		got = append(got, fmt.Sprintf("%s %v hold=%d pending=%d loading=%t", c.Cursor, c.State, c.HoldMs, c.PendingRecords, c.Loading))
	}
	t.expect(fmt.Sprint(got), "[changes CONSUMER_STATE_ACTIVE hold=86400000 pending=0 loading=true "+
		"records CONSUMER_STATE_ACTIVE hold=0 pending=1 loading=false]")
}
