package conformance

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// device is a copy of one user's conversations that only Sync feeds.
type device struct {
	state   []byte // as JSON, as a device would store it
	records map[string]map[uint64]client.Record
	unread  map[string]uint64
}

// sync applies updates, and stops after the given number of them. With a negative number, it applies all.
func (d *device) sync(t tenant, user string, updates int) {
	var state client.SyncState
	must(t, json.Unmarshal(d.state, &state))
	for u, err := range t.c.Sync(t.Context(), user, &state, client.SyncOptions{}) {
		must(t, err)
		d.apply(u)
		if updates--; updates == 0 {
			break
		}
	}
	var err error
	d.state, err = json.Marshal(state)
	must(t, err)
}

func (d *device) apply(u client.Update) {
	if u.Left {
		delete(d.records, u.Stream)
		delete(d.unread, u.Stream)
		return
	}
	if u.Reset {
		d.records[u.Stream] = map[uint64]client.Record{}
	}
	maps.DeleteFunc(d.records[u.Stream], func(seq uint64, _ client.Record) bool { return seq < u.Head.FloorSeq })
	for _, r := range u.Records {
		d.records[u.Stream][r.Seq] = r
	}
	d.unread[u.Stream] = u.Unread
}

// check compares the copy with what the cluster has.
func (d *device) check(t tenant, user string) {
	t.Helper()
	got, want := map[string]string{}, map[string]string{}
	for stream, records := range d.records {
		sorted := slices.SortedFunc(maps.Values(records), func(a, b client.Record) int { return int(a.Seq) - int(b.Seq) })
		got[stream] = fmt.Sprint(d.unread[stream], describeAll(sorted))
	}
	for c, err := range t.c.Inbox(t.Context(), user, client.InboxOptions{}) {
		must(t, err)
		want[c.Stream] = fmt.Sprint(c.Unread, t.history(c.Stream, user, client.HistoryOptions{}))
	}
	t.expect(fmt.Sprint(got), fmt.Sprint(want))
}

// devices makes random calls, many of which are refused. A device that is often interrupted must converge.
func devices(t tenant) {
	ctx, random := t.Context(), rand.New(rand.NewPCG(1, 2))
	streams, users := []string{"a", "b", "c"}, []string{"ada", "bob"}
	for _, stream := range streams {
		t.create(stream, users...)
	}
	d := &device{state: []byte("{}"), records: map[string]map[uint64]client.Record{}, unread: map[string]uint64{}}
	for step := 0; step < 400 && !t.Failed(); step++ {
		stream, user := streams[random.IntN(len(streams))], users[random.IntN(len(users))]
		head, err := t.c.Head(ctx, stream)
		must(t, err)
		seq := head.LastSeq - random.Uint64N(min(head.LastSeq, 4))
		switch n := random.IntN(40); {
		case n < 12:
			t.send(stream, user, "", fmt.Sprint("step ", step))
		case n < 16:
			if page, _ := t.c.Read(ctx, stream, client.ReadOptions{After: seq - 1, Limit: 1}); len(page.Records) > 0 {
				_, _ = t.c.Edit(ctx, stream, user, client.Record{Seq: seq, Version: page.Records[0].Version, Body: []byte("edited")})
			}
		case n < 19:
			_, _ = t.c.Recall(ctx, stream, user, seq)
		case n < 22:
			t.markRead(stream, user, seq)
		case n < 27:
			t.set(stream, client.Member{User: user, FirstSeq: random.Uint64N(2)})
		case n < 29:
			t.remove(stream, user)
		case n < 30:
			_, _ = t.c.Truncate(ctx, stream, seq)
		case n < 31:
			_, err := t.c.EraseUser(ctx, user, client.EraseOptions{})
			must(t, err)
		case n < 32:
			t.remove(stream, users...)
			t.expect(outcome(t.c.DeleteStream(ctx, stream, nil)), "ok")
			t.create(stream, users...)
		case n < 36:
			d.sync(t, "ada", 1+random.IntN(2))
		default:
			d.sync(t, "ada", -1)
			d.check(t, "ada")
		}
	}
}
