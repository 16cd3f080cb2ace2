//go:build !race

package bubble_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const (
	costsFile   = "testdata/costs.json"
	seeksMetric = "vipkv_store_seeks_total"
	// costsEnv makes TestCosts write costsFile instead of comparing with it.
	costsEnv = "VIPKV_WRITE_COSTS"
	// runs is how often TestCosts runs each operation, one after the other.
	runs = 300
	// The nodes' periodic jobs allocate almost as much as an inbox does in its round trip, and chance decides how many of
	// them fall into a short part. So the inbox runs more often, which makes its parts longer.
	inboxRuns = 5 * runs
	inboxName = "inbox of ten conversations"
	// parts is the number of parts into which the runs are divided to count seeks and allocations.
	parts = 5
	// roomCount is the number of conversations.
	roomCount = 10
	// pageRecords is the length of a conversation at the start. It is at least runs/roomCount.
	pageRecords = 50
	// oneWay is the delay between two nodes. All else takes so little virtual time that it does not count.
	oneWay = 10 * time.Millisecond
)

// cost is what one operation makes three nodes and its client do. It does not depend on the machine.
type cost struct {
	RoundTrips  float64 `json:"round_trips"` // between nodes, one after the other
	Entries     float64 `json:"entries"`     // in the Raft logs of all ranges
	Syncs       float64 `json:"syncs"`       // of files, on all three disks
	Messages    float64 `json:"messages"`    // of Raft
	Rows        float64 `json:"rows"`        // written to the three engines
	Seeks       float64 `json:"seeks"`       // in the three engines
	Allocations float64 `json:"allocations"` // objects on the heap
	Bytes       float64 `json:"bytes"`       // of these objects
}

// odometer reads what a cluster has done since its start.
type odometer struct {
	*bubble.Cluster
	t     *testing.T
	syncs atomic.Int64
}

func (o *odometer) read() (c cost) {
	o.t.Helper()
	ranges, err := o.Ranges(o.t.Context())
	must(o.t, err)
	for _, r := range ranges {
		c.Entries += float64(r.Applied)
	}
	metrics, err := o.Metrics(o.t.Context())
	must(o.t, err)
	for name, figure := range map[string]*float64{"vipkv_raftstore_messages_received_total": &c.Messages,
		"vipkv_store_rows_written_total": &c.Rows} {
		if *figure = metrics[name]; *figure == 0 {
			o.t.Fatalf("the nodes do not count %s", name)
		}
	}
	c.Syncs = float64(o.syncs.Load())
	return c
}

// quietest returns the fewest seeks, allocations and bytes during any of the parts of a period. Background work, such as
// the walks of garbage collection, comes in bursts that would distort a mean.
func (o *odometer) quietest(run func(part int)) (seeks, allocations, bytes float64) {
	o.t.Helper()
	read := func() float64 {
		metrics, err := o.Metrics(o.t.Context())
		must(o.t, err)
		return metrics[seeksMetric]
	}
	seeks, allocations, bytes = math.Inf(1), math.Inf(1), math.Inf(1)
	for part, before := 0, read(); part < parts; part++ {
		var from, to runtime.MemStats
		runtime.ReadMemStats(&from)
		run(part)
		runtime.ReadMemStats(&to)
		allocations, bytes = min(allocations, float64(to.Mallocs-from.Mallocs)), min(bytes, float64(to.TotalAlloc-from.TotalAlloc))
		after := read()
		seeks, before = min(seeks, after-before), after
	}
	return seeks, allocations, bytes
}

// measure returns the cost of one of n runs of do, without what the cluster does anyway in the same time.
func (o *odometer) measure(n int, do func(i int) error) cost {
	o.t.Helper()
	took := make([]time.Duration, n)
	began, before := time.Now(), o.read()
	busySeeks, busyAllocations, busyBytes := o.quietest(func(part int) {
		for i := part * n / parts; i < (part+1)*n/parts; i++ {
			from := time.Now()
			must(o.t, do(i))
			took[i] = time.Since(from)
		}
	})
	time.Sleep(100 * time.Millisecond) // followers and background work finish
	busy := time.Since(began)
	between := o.read()
	idleSeeks, idleAllocations, idleBytes := o.quietest(func(int) { time.Sleep(busy / parts) })
	after := o.read()
	slices.Sort(took)
	each := func(a, b, c float64) float64 { return max(0, math.Round(((b-a)-(c-b))*10/float64(n))/10) }
	return cost{
		RoundTrips:  math.Round(float64(took[n/2]) / float64(2*oneWay)),
		Entries:     each(before.Entries, between.Entries, after.Entries),
		Syncs:       each(before.Syncs, between.Syncs, after.Syncs),
		Messages:    each(before.Messages, between.Messages, after.Messages),
		Rows:        each(before.Rows, between.Rows, after.Rows),
		Seeks:       max(0, math.Round((busySeeks-idleSeeks)*10*parts/float64(n))/10),
		Allocations: math.Round((busyAllocations - idleAllocations) * parts / float64(n)),
		Bytes:       math.Round((busyBytes - idleBytes) * parts / float64(n)),
	}
}

// spread gives each of the three nodes one range to lead. The placement driver has no reason to change that.
func (o *odometer) spread() {
	o.t.Helper()
	admin, err := o.Admin(o.t.Context())
	must(o.t, err)
	for range 600 {
		ranges, err := o.Ranges(o.t.Context())
		must(o.t, err)
		moved := false
		for i, r := range ranges {
			if store := uint64(i + 1); r.LeaderStore != store {
				moved = true
				_ = admin.TransferLeader(o.t.Context(), r.Id, store) // the next round sees whether it worked
			}
		}
		if !moved {
			return
		}
		time.Sleep(time.Second)
	}
	o.t.Fatal("the leaders cannot be spread")
}

func room(i int) string { return fmt.Sprint("room/", i) }

// addRooms makes conversations of two members, with a record for each run of an operation.
func addRooms(t *testing.T, cl *client.Client) {
	t.Helper()
	for i := range roomCount {
		_, err := cl.Append(t.Context(), room(i), make([]client.Record, pageRecords), client.AppendOptions{})
		must(t, err)
		_, err = cl.SetMembers(t.Context(), room(i), client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob", FirstSeq: 1}}})
		must(t, err)
	}
}

// operations returns what TestCosts measures. Keys from "m" on and the streams are in a second range.
func operations(t *testing.T, cl *client.Client) map[string]func(i int) error {
	key := func(prefix string, i int) []byte { return fmt.Appendf(nil, "%s/%04d", prefix, i) }
	put := func(k []byte) client.Mutation { return client.Mutation{Key: k, Value: make([]byte, 256)} }
	commit := func(txn client.Transaction) error {
		_, err := cl.Commit(t.Context(), txn)
		return err
	}
	return map[string]func(i int) error{
		"put": func(i int) error {
			_, err := cl.Put(t.Context(), key("a", i), make([]byte, 256), client.PutOptions{})
			return err
		},
		"get": func(i int) error {
			_, err := cl.Get(t.Context(), key("read", i))
			return err
		},
		"append": func(i int) error {
			body := []client.Record{{Body: make([]byte, 256)}}
			_, err := cl.Append(t.Context(), string(key("s", i%10)), body, client.AppendOptions{})
			return err
		},
		"send": func(i int) error {
			_, err := cl.Send(t.Context(), room(i%roomCount), "ada", client.Record{Body: make([]byte, 256)}, client.SendOptions{})
			return err
		},
		"mark as read": func(i int) error { // each call raises the cursor
			_, err := cl.MarkRead(t.Context(), room(i%roomCount), "bob", uint64(1+i/roomCount), client.MarkReadOptions{})
			return err
		},
		"latest 50": func(i int) error {
			records, err := cl.Latest(t.Context(), room(i%roomCount), pageRecords)
			if err == nil && len(records) != pageRecords {
				err = fmt.Errorf("the page has %d records", len(records))
			}
			return err
		},
		"react": func(i int) error { // each call is the first reaction to its record
			return failure(cl.Annotate(t.Context(), room(i%roomCount), "bob", uint64(1+i/roomCount), []byte("👍"), client.AnnotateOptions{}))
		},
		"reactions with the latest 50": func(i int) error {
			o := client.HistoryOptions{Reverse: true, Limit: pageRecords, Annotations: true}
			return failure(cl.HistoryPage(t.Context(), room(i%roomCount), "bob", o))
		},
		inboxName: func(int) error {
			_, err := cl.InboxPage(t.Context(), "bob", client.InboxOptions{})
			return err
		},
		"commit of an append, cursor in another range": func(i int) error {
			return commit(client.Transaction{
				Numbers: []client.NumberChange{{Key: key("f", i), N: 1, SetMax: true}},
				Appends: []client.Append{{Stream: string(key("t", i)), Records: []client.Record{{}}}},
			})
		},
		"commit of an append, condition in another range": func(i int) error {
			return commit(client.Transaction{
				Conditions: []client.Condition{{Key: key("g", i)}},
				Appends:    []client.Append{{Stream: string(key("u", i)), Records: []client.Record{{}}}},
			})
		},
		"commit in one range": func(i int) error {
			return commit(client.Transaction{Mutations: []client.Mutation{put(key("b", i)), put(key("c", i))}})
		},
		"commit in two ranges": func(i int) error {
			return commit(client.Transaction{Mutations: []client.Mutation{put(key("d", i)), put(key("x", i))}})
		},
		"commit in one range, condition in another": func(i int) error {
			return commit(client.Transaction{
				Conditions: []client.Condition{{Key: key("z", i)}},
				Mutations:  []client.Mutation{put(key("e", i))},
			})
		},
	}
}

// measureDelivery measures a send together with its arrival at a watch.
func (o *odometer) measureDelivery(cl *client.Client) cost {
	ctx, cancel := context.WithCancel(o.t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	arrived := make(chan error, runs+2)
	watcher.Go(func() {
		begun := false
		for batch, err := range cl.Watch(ctx, client.StreamPrefix("room/"), client.WatchOptions{}) {
			if err != nil || !begun || len(batch.Changes) > 0 {
				begun = true
				arrived <- err
			}
		}
	})
	must(o.t, <-arrived)
	send := operations(o.t, cl)["send"]
	return o.measure(runs, func(i int) error {
		if err := send(i); err != nil {
			return err
		}
		return <-arrived
	})
}

// An operation must not cost more than testdata/costs.json says. make costs WRITE=1 writes that file.
func TestCosts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := &odometer{t: t}
		opts := options(t)
		opts.Workers = 1
		opts.WrapFS = func(_ int, fs engine.FS) engine.FS {
			return faultfs.InjectFS(fs, faultfs.FaultRule{Ops: faultfs.FaultSync, Active: func() bool {
				o.syncs.Add(1)
				return false
			}})
		}
		var err error
		o.Cluster, err = bubble.New(t.Context(), 3, opts)
		must(t, err)
		cl, err := o.Tenant(t.Context(), "acme")
		must(t, err)
		_, err = o.Split(t.Context(), "acme", []byte("m"))
		must(t, err)
		for i := range runs {
			_, err := cl.Put(t.Context(), fmt.Appendf(nil, "read/%04d", i), make([]byte, 256), client.PutOptions{})
			must(t, err)
		}
		addRooms(t, cl)
		for a := 1; a <= 3; a++ {
			for b := 1; b <= 3; b++ {
				o.Net.Delay(o.Addr(a), o.Addr(b), oneWay)
			}
		}
		o.spread()
		time.Sleep(15 * time.Second) // the client learns the new leaders
		got := map[string]cost{}
		all := operations(t, cl)
		for _, name := range slices.Sorted(maps.Keys(all)) { // an operation may warm a cache for the next
			n := runs
			if name == inboxName {
				n = inboxRuns
			}
			got[name] = o.measure(n, all[name])
		}
		got["send with delivery"] = o.measureDelivery(cl)
		for _, name := range slices.Sorted(maps.Keys(got)) {
			t.Logf("%s: %+v", name, got[name])
		}
		must(t, o.Close())
		compare(t, got)
	})
}

// above reports whether a figure exceeds its limit by more than the usual difference between two runs.
func above(figure, allowed float64) bool { return figure > allowed*1.1+0.2 }

// allowedCosts returns the figures in a file. With costsEnv, it first writes got to the file.
func allowedCosts[T any](t *testing.T, file string, got map[string]T) (allowed map[string]T) {
	t.Helper()
	if os.Getenv(costsEnv) != "" {
		text, err := json.MarshalIndent(got, "", "  ")
		must(t, err)
		must(t, os.WriteFile(file, append(text, '\n'), 0o600))
	}
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, json.Unmarshal(text, &allowed))
	return allowed
}

// The bytes that a write allocates differ by up to this factor between runs of one build.
const bytesSpread = 1.3

func compare(t *testing.T, got map[string]cost) {
	t.Helper()
	allowed := allowedCosts(t, costsFile, got)
	for name, c := range got {
		a, ok := allowed[name]
		if !ok || c.RoundTrips > a.RoundTrips || above(c.Entries, a.Entries) || above(c.Syncs, a.Syncs) ||
			above(c.Messages, a.Messages) || above(c.Rows, a.Rows) || above(c.Seeks, a.Seeks) ||
			above(c.Allocations, a.Allocations) || c.Bytes > bytesSpread*a.Bytes {
			t.Errorf("%s costs %+v, but %s allows %+v", name, c, costsFile, a)
		}
	}
}
