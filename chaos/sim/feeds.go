package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// feedTenant is the tenant of most workloads, and of the scripts.
const feedTenant = simTenant + 1

// changeID identifies a change. seq is 0 for a plain key and for an event of a stream.
type changeID struct {
	stream  bool
	name    string
	seq, at uint64
}

// feeds is the checker Feeds. It takes the history of commits from the batches that replicas apply, and compares it
// with what watches on all keys and on all streams of the workloads' tenant deliver.
type feeds struct {
	c       *cluster
	r       *rand.Rand
	commits map[changeID]bool
	history []changeID // in the order in which they were first applied
	// A redaction removes the edits of its record, so a watch may miss them. redacted has ids without a timestamp.
	edits, redacted map[changeID]bool
	all             []*feed
}

// feed is one watch, through all its reconnections.
type feed struct {
	*feeds
	name            string
	streams         bool
	token           []byte
	start, resolved uint64
	delivered       map[changeID]bool
	owed            []changeID // a superset of the commits that it has not delivered
	// newest has the last version of each key, and appended that of the appends to each stream, on this connection.
	newest   map[changeID]uint64
	appended map[string]uint64
	server   *front // of a subscription; nil while it has none
}

func (f *front) newHub() *watch.Hub {
	hub := watch.NewHub(watch.Config{Send: f.member.Router().Send, Now: f.member.Commits().Begin, Poll: f.member.Poll,
		Range:          f.member.Router().Range,
		DomainOf:       func(_ context.Context, t proto.TenantID) (uint64, error) { return uint64(t), nil },
		ClusterVersion: f.member.Version, InUseSince: f.member.InUseSince, Wait: f.proc})
	f.member.OnLeader(hub.LeaderChanged)
	return hub
}

// startFeeds starts two watches that read pages through the SDK, four on subscriptions, and a writer of streams.
func (c *cluster) startFeeds() {
	if !c.o.Upper.Feeds {
		return
	}
	fs := &feeds{c: c, r: c.k.rng("feeds", 0), commits: map[changeID]bool{}, edits: map[changeID]bool{}, redacted: map[changeID]bool{}}
	c.feeds = fs
	cl := newClient(c, nil, -1)
	c.clients = append(c.clients, cl)
	for i := range 6 {
		f := &feed{feeds: fs, name: fmt.Sprint("feed ", i), streams: i%2 == 1}
		f.connect()
		if fs.all = append(fs.all, f); i < 2 {
			cl.proc.Go(func() { f.readPages(cl) })
		} else {
			f.keepSubscribed(uint32(i / 4 * 500))
		}
	}
	c.inFlight++
	cl.proc.Go(func() {
		for !c.stopped {
			fs.changeStream(cl.byTenant[""])
			_ = cl.proc.Sleep(context.Background(), time.Duration(between(fs.r, 0, 4*c.o.Think+ms)))
		}
		c.inFlight--
	})
}

// changeStream makes one change of a kind that the workloads lack. Its outcome shows in the history of commits.
func (fs *feeds) changeStream(cl *client.Client) {
	ctx, name := context.Background(), oneOf(fs.r, "a/feed", "z/feed")
	page, _ := cl.Read(ctx, name, client.ReadOptions{Reverse: true, Limit: 1 + fs.r.IntN(20)})
	n := fs.r.IntN(20)
	if len(page.Records) == 0 || n < 12 {
		_, _ = cl.Append(ctx, name, []client.Record{{Body: make([]byte, fs.r.IntN(6<<10))}}, client.AppendOptions{})
		return
	}
	switch r := page.Records[len(page.Records)-1]; {
	case n < 16:
		_, _ = cl.Replace(ctx, name, r)
	case n < 18:
		_, _ = cl.Redact(ctx, name, r.Seq)
	case n < 19:
		_, _ = cl.Truncate(ctx, name, r.Seq)
	default:
		_, _ = cl.DeleteStream(ctx, name, nil)
	}
}

// applied adds the versions that a replica writes to the history. It reads the formats of docs/internals/formats.md.
func (fs *feeds) applied(b *storage.Batch) {
	if fs == nil {
		return
	}
	const tombstone, record, headerBytes, eventDelete, eventCreate = 2, 3, 10, 3, 4
	for op := range b.Ops {
		key, ts, err := keys.ParseData(op.Key)
		if err != nil || op.Kind != storage.OpSet || ts == 0 || ts > keys.NewestVersion || keys.TenantOf(key) != feedTenant {
			continue
		}
		if keys.Space(keys.Routing(key)[0]) == keys.SpaceInternal { // no watch shows the index of conversations
			continue
		}
		name, _ := mvcc.NameAt(keys.Routing(key))
		id := changeID{stream: !isPlainKey(key), name: string(name), at: uint64(ts)}
		if id.stream {
			switch row, v := key[len(keys.StreamPrefix(feedTenant, name)):], op.Value; {
			case row[0] == keys.PartRecords && (v[0] == record || v[0] == tombstone && len(v) == headerBytes):
				id.seq = binary.BigEndian.Uint64(row[1:])
				if state := byte(0); v[0] == record {
					state = v[headerBytes+16*int(v[1]>>1&1)] // after the request id, if there is one
					fs.edits[id] = fs.edits[id] || state == 1
					fs.redacted[changeID{true, id.name, id.seq, 0}] = fs.redacted[changeID{true, id.name, id.seq, 0}] || state == 2
				}
			case string(row) != "ze" || v[len(v)-33] == eventDelete || v[len(v)-33] == eventCreate: // records stand for these
				continue
			}
		}
		if fs.commits[id] {
			continue
		}
		fs.commits[id], fs.history = true, append(fs.history, id)
		for _, f := range fs.all {
			if id.stream == f.streams && f.start != 0 && id.at > f.start {
				f.owed = append(f.owed, id)
			}
		}
	}
}

func (f *feed) connect() { f.newest, f.appended = map[changeID]uint64{}, map[string]uint64{} }

// receive checks one batch of a watch.
func (f *feed) receive(changes []*vipkvpb.Change, token []byte, resolved uint64) {
	if f.start == 0 {
		f.start, f.delivered, f.owed = resolved, map[changeID]bool{}, nil
		for _, id := range f.history {
			if id.stream == f.streams && id.at > f.start {
				f.owed = append(f.owed, id)
			}
		}
	}
	for _, c := range changes {
		id := changeID{f.streams, string(c.Key), c.Record.GetSeq(), c.Version}
		if c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM {
			id.seq = c.FloorSeq
		}
		key, isAppend := changeID{name: id.name, seq: id.seq}, c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_APPEND
		switch {
		case !f.commits[id]:
			f.c.k.failCheck(Feeds, "%s delivers %+v, which was not committed", f.name, id)
		case id.at <= f.resolved:
			f.c.k.failCheck(Feeds, "%s delivers %+v after it has resolved %d", f.name, id, f.resolved)
		case id.at <= f.newest[key] || isAppend && id.at < f.appended[id.name]:
			f.c.k.failCheck(Feeds, "%s delivers %+v twice or out of order", f.name, id)
		}
		if f.delivered[id], f.newest[key] = true, id.at; isAppend {
			f.appended[id.name] = id.at
		}
		f.c.count("changes that watches deliver")
	}
	if resolved < f.resolved {
		f.c.k.failCheck(Feeds, "%s: the resolved timestamp goes back from %d to %d", f.name, f.resolved, resolved)
	}
	f.token, f.resolved = token, resolved
	f.checkOwed()
}

// checkOwed fails the run if a commit at or below the resolved timestamp has not been delivered.
func (f *feed) checkOwed() {
	left := f.owed[:0]
	for _, id := range f.owed {
		if f.delivered[id] || f.edits[id] && f.redacted[changeID{true, id.name, id.seq, 0}] {
			continue
		}
		if left = append(left, id); id.at <= f.resolved {
			f.c.k.failCheck(Feeds, "%s has resolved %d without delivering %+v", f.name, f.resolved, id)
		}
	}
	f.owed = left
}

// failed handles the error of a watch. After a gap the feed begins anew. A jump of the clocks can cause one at any time.
func (f *feed) failed(err error) {
	if _, gap := errors.AsType[*rpcerr.GapError](err); !gap {
		return
	}
	f.c.count("gaps of watches")
	f.token, f.start, f.resolved = nil, 0, 0
	f.connect()
}

// readPages follows the feed with Client.Changes, which never repeats a change.
func (f *feed) readPages(cl *simClient) {
	ctx, target := context.Background(), client.KeyPrefix(nil)
	if f.streams {
		target = client.StreamPrefix("")
	}
	for {
		b, err := cl.byTenant[""].Changes(ctx, target, client.ChangesOptions{Limit: oneOf(f.r, 3, 1000, 1000),
			WatchOptions: client.WatchOptions{Token: f.token}, Wait: oneOf(f.r, 0, time.Second) * time.Duration(min(len(f.token), 1))})
		if f.failed(err); err == nil {
			var changes []*vipkvpb.Change
			for _, c := range b.Changes {
				changes = append(changes, &vipkvpb.Change{Kind: vipkvpb.ChangeKind(c.Kind), Key: append([]byte(c.Stream), c.Key...),
					Version: c.Version, FloorSeq: c.FloorSeq, Record: &vipkvpb.Record{Seq: c.Record.Seq}})
			}
			f.receive(changes, b.Token, b.Resolved)
		}
		if !b.More {
			_ = cl.proc.Sleep(ctx, time.Duration(between(f.r, ms, 400*ms)))
		}
	}
}

// keepSubscribed starts the feed on a random store whenever it has none. The simulated network has no streams, so the
// reader runs in the store's process, and dies with it.
func (f *feed) keepSubscribed(window uint32) {
	if s := oneOf(f.r, f.c.stores...); (f.server == nil || f.server.proc.dead) && s.up && s.front.joined {
		server := s.front
		f.server = server
		f.connect()
		server.proc.Go(func() {
			f.failed(f.subscribe(server, window))
			f.server = nil
		})
	}
	f.c.k.after(300*ms, 0, "subscribe", func() { f.keepSubscribed(window) })
}

// randomBudget refuses a few charges.
type randomBudget struct{ r *rand.Rand }

func (b randomBudget) Take(int) error {
	if chance(b.r, 0.02) {
		return rpcerr.Throttled("the budget is used up", 0)
	}
	return nil
}

func (b randomBudget) AddWatch(n int) error { return b.Take(n) }
func (randomBudget) RemoveWatch(int)        {}
func (randomBudget) Release(int)            {}

func (f *feed) subscribe(server *front, window uint32) (failure error) {
	sub := server.hub.Subscribe(feedTenant, randomBudget{f.r}, func(err error) *vipkvpb.WatchError {
		failure = err
		return &vipkvpb.WatchError{}
	})
	defer sub.Close()
	ctx, start := context.Background(), &vipkvpb.WatchStart{Token: f.token, WindowBytes: window,
		Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{}}}
	if f.streams {
		start.Target.Kind = &vipkvpb.WatchTarget_StreamPrefix{}
	}
	err := sub.Start(ctx, []*vipkvpb.WatchStart{start}, func(*vipkvpb.WatchStart) error { return nil })
	for err == nil {
		var events []*vipkvpb.WatchEvent
		events, err = sub.Next(ctx, 200*time.Millisecond)
		for _, e := range events {
			if e.Error != nil {
				return failure
			}
			f.receive(e.Changes, e.Token, e.Resolved)
			sub.Credit(0, int(e.Bytes))
		}
		sub.Progress()
		if window > 0 {
			_ = server.proc.Sleep(ctx, time.Duration(between(f.r, 0, 200*ms)))
		}
	}
	return err
}

// whyNotComplete returns "" if every feed has delivered all commits.
func (fs *feeds) whyNotComplete() string {
	if fs == nil {
		return ""
	}
	for _, f := range fs.all {
		// A lost store can hold up the upgrade for ever, and watches need its gate.
		if f.checkOwed(); f.start == 0 && fs.c.o.Upper.FinishAfterNS == 0 || len(f.owed) > 0 {
			return fmt.Sprintf("%s has not begun, or lacks %d changes", f.name, len(f.owed))
		}
	}
	return ""
}
