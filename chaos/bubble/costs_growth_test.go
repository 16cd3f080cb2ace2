//go:build !race

package bubble_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	smallChat  = 100
	chatGrowth = 10
	// growthRuns is how often each call is counted. The least count leaves out background work and the first fill of a cache.
	growthRuns = 4
)

// sizedChat is a tenant in which ada has size conversations, and "hall" has size members and size records. cy has left size
// conversations.
type sizedChat struct {
	*client.Client
	t    *testing.T
	size int
}

func (c sizedChat) fill() {
	ctx, hall := c.t.Context(), client.MemberChanges{Record: &client.Record{}}
	for i := range c.size {
		must(c.t, failure(c.SetMembers(ctx, room(i), client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "cy"}}, Record: &client.Record{}})))
		must(c.t, failure(c.SetMembers(ctx, room(i), client.MemberChanges{Remove: []string{"cy"}})))
		hall.Set = append(hall.Set, client.Member{User: onlineUser(i)})
	}
	must(c.t, failure(c.SetMembers(ctx, "hall", hall)))
	must(c.t, failure(c.Import(ctx, "hall", slices.Repeat([]client.Record{{Sender: onlineUser(0)}}, c.size), client.AppendOptions{})))
}

// countedCall is a call whose job is the same at each size, or linear in it.
type countedCall struct {
	name   string
	linear bool
	do     func(run int) error
}

func (c sizedChat) inboxCalls() []countedCall {
	ctx := c.t.Context()
	var device client.SyncState
	return []countedCall{
		{"Inbox: first page, with the totals", true, func(int) error { return failure(c.InboxPage(ctx, "ada", client.InboxOptions{Limit: 10})) }},
		{"Inbox: all pages", true, func(int) error { return yields(c.size, c.Inbox(ctx, "ada", client.InboxOptions{Limit: 10})) }},
		{"Inbox: only left conversations", false, func(int) error { return yields(0, c.Inbox(ctx, "cy", client.InboxOptions{})) }},
		{"FollowInbox from now", true, func(int) error {
			starting, live := context.WithCancel(ctx)
			defer live()
			err := yields(0, c.FollowInbox(starting, "ada", &client.FollowState{}, client.FollowOptions{FromNow: true, OnLive: live}))
			if starting.Err() == nil {
				return err
			}
			return nil
		}},
		{"Sync: new device", true, func(int) error {
			device = client.SyncState{}
			return yields(c.size, c.Sync(ctx, "ada", &device, client.SyncOptions{}))
		}},
		{"Sync: wait for one message", false, func(run int) error {
			sent := make(chan error)
			time.AfterFunc(time.Second/4, func() { sent <- failure(c.Send(ctx, room(run), "ada", client.Record{}, client.SendOptions{})) })
			err := yields(1, c.Sync(ctx, "ada", &device, client.SyncOptions{Wait: 30 * time.Second}))
			must(c.t, <-sent)
			return err
		}},
	}
}

func (c sizedChat) roomCalls() []countedCall {
	ctx, author := c.t.Context(), onlineUser(0)
	return []countedCall{
		{"Send", false, func(int) error { return failure(c.Send(ctx, "hall", author, client.Record{}, client.SendOptions{})) }},
		{"MarkRead", false, func(run int) error {
			return failure(c.MarkRead(ctx, "hall", onlineUser(1+run), 9, client.MarkReadOptions{}))
		}},
		{"History", false, func(int) error { return failure(c.HistoryPage(ctx, "hall", author, client.HistoryOptions{Limit: 50})) }},
		{"SendWithOptions", false, func(int) error {
			return failure(c.Send(ctx, "hall", author, client.Record{Quiet: true, Labels: []string{client.ThreadLabel(1)}}, client.SendOptions{}))
		}},
		{"ImportWithLabels", false, func(int) error {
			return failure(c.Import(ctx, "hall", []client.Record{{Sender: "ada", Labels: []string{client.ThreadLabel(1)}}}, client.AppendOptions{}))
		}},
		{"Amend", false, func(run int) error { return failure(c.Recall(ctx, "hall", author, uint64(2+run))) }},
		{"Annotate", false, func(run int) error {
			return failure(c.Annotate(ctx, "hall", author, uint64(2+run), []byte("👍"), client.AnnotateOptions{}))
		}},
		{"Import", false, func(int) error {
			return failure(c.Import(ctx, "hall", []client.Record{{Sender: "ada"}}, client.AppendOptions{}))
		}},
		{"Members: one page", false, func(int) error { return failure(c.MembersPage(ctx, "hall", client.MembersOptions{Limit: 50})) }},
		{"Members: all pages", true, func(int) error { return yields(c.size, c.Members(ctx, "hall", client.MembersOptions{Limit: 10})) }},
		{"SetMembers: large room", false, func(run int) error {
			return failure(c.SetMembers(ctx, "hall", client.MemberChanges{Set: []client.Member{{User: fmt.Sprint("guest", run)}}}))
		}},
		{"SetMembers: large inbox", false, func(run int) error {
			return failure(c.SetMembers(ctx, fmt.Sprint("new", run), client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))
		}},
		{"SetMembersIf", false, func(run int) error {
			user := fmt.Sprint("invited", run)
			return failure(c.SetMembersIf(ctx, "hall", client.MemberChanges{Set: []client.Member{{User: user}}}, client.MemberCondition{User: user}))
		}},
		{"EraseUser", true, func(run int) error { return failure(c.EraseUser(ctx, fmt.Sprint("guest", run), client.EraseOptions{})) }},
	}
}

// growthFigures are the counters of a node's work. Reads from the caches count too, because they would hide a scan.
func growthFigures() []string {
	return []string{"vipkv_store_rows_written_total", "vipkv_store_rows_read_total", seeksMetric, "vipkv_stream_cache_hits_total"}
}

func (w *world) countWork(call countedCall) map[string]float64 {
	least := map[string]float64{}
	for run := range growthRuns {
		before, err := w.Metrics(w.t.Context())
		must(w.t, err)
		if err := call.do(run); err != nil {
			w.t.Fatalf("%s: %v", call.name, err)
		}
		time.Sleep(50 * time.Millisecond) // background work finishes
		after, err := w.Metrics(w.t.Context())
		must(w.t, err)
		for _, name := range growthFigures() {
			if _, ok := after[name]; !ok {
				w.t.Fatalf("the node does not count %s", name)
			} else if run == 0 {
				least[name] = math.Inf(1)
			}
			least[name] = min(least[name], after[name]-before[name])
		}
	}
	return least
}

// At ten times the size, no call on conversations may cost more than one and a half times what its job explains.
func TestCostsGrowWithTheJob(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: it makes 1,100 conversations")
	}
	inBubble(t, func(t *testing.T) {
		const slack = 20 // for figures that are small at both sizes
		w, acme, _ := quiet(t, 1)
		defer func() { must(t, w.Close()) }()
		other, err := w.Tenant(t.Context(), "large")
		must(t, err)
		small, large := sizedChat{acme, t, smallChat}, sizedChat{other, t, smallChat * chatGrowth}
		small.fill()
		large.fill()
		// A restart flushes the memtable, in which a read of changes cannot skip old rows.
		must(t, w.Stop(1))
		must(t, w.Start(1))
		must(t, w.WaitHealthy(t.Context(), 1))
		largeCalls := append(large.inboxCalls(), large.roomCalls()...)
		for i, call := range append(small.inboxCalls(), small.roomCalls()...) {
			few, many, line := w.countWork(call), w.countWork(largeCalls[i]), ""
			for _, name := range growthFigures() {
				allowed := 1.5*few[name] + slack
				if call.linear { // a cache may hold the small list as one item, so three reads for each element are always fair
					allowed = 1.5 * chatGrowth * max(few[name], 3*smallChat)
				}
				if line += fmt.Sprintf(" %5.0f to %-5.0f", few[name], many[name]); many[name] > allowed {
					t.Errorf("%s: %s grows from %.0f to %.0f", call.name, name, few[name], many[name])
				}
			}
			t.Logf("%-35s rows written, rows read, seeks, cache hits:%s", call.name, line)
		}
	})
}
