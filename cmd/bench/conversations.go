package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/wait"
)

// The sizes of -single conversations.
const (
	conversationsWindow = 2 * time.Second // the default of -window
	roomCallers         = 64
	fewMembers          = 4
	manyMembers         = 100_000
	membersPerCall      = 1000
	smallInbox          = 100
	largeInbox          = 1000
	inboxRanges         = 12
	messageBytes        = 130

	forwardedMetric = "vipkv_gateway_forwarded_calls_total"
)

// The cells of -single conversations.
const (
	plainAppend = "append"
	smallSend   = "send to 4 members"
	largeSend   = "send to 100,000 members"
	splitSend   = "send in a split tenant"
	smallList   = "inbox of 100"
	largeList   = "inbox of 1,000"

	smallAnnotate = "annotate a message"
	plainPage     = "page of 50"
	annotatedPage = "page with 30 reactions"

	wholeGift    = "send and put"
	splitGift    = "send and put, 2 ranges"
	checkedGift  = "checked send, 2 ranges"
	expiringSend = "send, read and redact"
)

// conversationTarget compares two cells.
type conversationTarget struct {
	cell, baseline string
	target
}

func conversationTargets() []conversationTarget {
	return []conversationTarget{
		{smallSend, plainAppend, target{figure: rate, ratio: 0.8}},
		{largeSend, plainAppend, target{figure: rate, ratio: 0.8}},
		{splitSend, smallSend, target{figure: rate, ratio: 0.9}},
		{largeList, smallList, target{figure: p50, ratio: 10}},
		{smallAnnotate, smallSend, target{figure: rate, ratio: 0.8}},
		{annotatedPage, plainPage, target{figure: serverCPU, ratio: 1.5}},
		{annotatedPage, plainPage, target{figure: p50, ratio: 1.5}},
		{wholeGift, smallSend, target{figure: rate, ratio: 0.6}},
		{splitGift, splitSend, target{figure: rate, ratio: 0.25}},   // four log entries in place of one
		{checkedGift, splitSend, target{figure: rate, ratio: 0.05}}, // one caller at a time
		{expiringSend, smallSend, target{figure: rate, ratio: 0.25}},
	}
}

// measureConversations measures the cells of conversationTargets by turns, on one cluster.
func (b *bench) measureConversations(ctx context.Context, dir string, r *report) (err error) {
	if b.vipkv, b.nodes, err = b.startWithTenant(ctx, dir, 3); err != nil {
		return err
	}
	fmt.Printf("Adding %d members to one conversation, and one user to %d.\n", manyMembers, largeInbox)
	rooms, err := b.fillRooms(ctx)
	if err != nil {
		return err
	}
	annotations, err := b.fillAnnotations(ctx)
	if err != nil {
		return err
	}
	transactions, err := b.fillTransactions(ctx)
	if err != nil {
		return err
	}
	rooms = slices.Concat(rooms, annotations, transactions)
	inboxes, err := b.fillInboxes(ctx)
	if err != nil {
		return err
	}
	m := meter{servers: b.vipkv.pids, all: b.vipkv.pids}
	if err := errors.Join(b.nodes.WaitHealthy(ctx, b.nodes.Len()), settle(ctx, m, 5*b.window)); err != nil {
		return err
	}
	calls, err := b.countCalls(ctx, inboxes[0].do)
	if err != nil {
		return err
	}
	windows := map[string][]figures{}
	for _, cells := range [][]cell{inboxes, rooms} {
		fmt.Printf("%d rounds of %v\n", b.windows, cells)
		for _, c := range measure.Alternate(b.windows, cells...) {
			f, err := c.measure(ctx, b.vipkv, m, b.window)
			if err != nil {
				return err
			}
			windows[c.name] = append(windows[c.name], f)
		}
	}
	fmt.Printf("\n| %-23s | callers | %s | %s | %s | %s | %s |\n|---|---|---|---|---|---|---|\n", "cell", rate, p50, p99, serverCPU, otherCores)
	for _, c := range slices.Concat(rooms, inboxes) {
		fmt.Printf("| %-23s | %7d |", c.name, c.callers)
		for _, name := range []string{rate, p50, p99, serverCPU, otherCores} {
			fmt.Printf(" %*s |", len(name), threeDigits(overall(windows[c.name], name)))
		}
		fmt.Println()
	}
	return b.reportConversations(ctx, r, windows, calls)
}

// countCalls returns how many calls between nodes an operation takes, without those that idle nodes make in the same time.
func (b *bench) countCalls(ctx context.Context, do operation) (float64, error) {
	const runs = 200
	before, beforeErr := b.vipkv.sumMetric(ctx, forwardedMetric)
	began, w := time.Now(), b.vipkv.newCaller()
	for range runs {
		if err := do(ctx, w); err != nil {
			return 0, err
		}
	}
	between, betweenErr := b.vipkv.sumMetric(ctx, forwardedMetric)
	sleepErr := wait.Real{}.Sleep(ctx, time.Since(began))
	after, err := b.vipkv.sumMetric(ctx, forwardedMetric)
	return float64((between-before)-(after-between)) / runs, errors.Join(beforeErr, betweenErr, sleepErr, err)
}

// reportConversations compares the results with their targets. calls is the result of countCalls for the large inbox.
func (b *bench) reportConversations(ctx context.Context, r *report, windows map[string][]figures, calls float64) error {
	fmt.Println()
	for _, t := range conversationTargets() {
		pair := result{Cell: t.cell + " against " + t.baseline, VIPKV: windows[t.cell], Peer: windows[t.baseline]}
		if !slices.ContainsFunc(r.Cells, func(c result) bool { return c.Cell == pair.Cell }) { // a pair may have several targets
			r.Cells = append(r.Cells, pair)
		}
		ratio := pair.ratio(t.figure)
		fmt.Printf("%s: %.2f times the %s; target %g: %s\n", pair.Cell, ratio, t.figure, t.ratio, t.verdict(ratio))
	}
	ranges, err := b.nodes.Ranges(ctx)
	if err != nil {
		return err
	}
	// The node that serves an inbox reads the index, which another node may lead, and then asks each of the other nodes.
	most, verdict := float64(b.nodes.Len()), "met"
	if calls > most+noise {
		verdict = "missed"
	}
	fmt.Printf("%s in %d ranges: %.2f calls between nodes; target %g, one for each other node and one for the index: %s\n",
		largeList, inboxRanges, calls, most, verdict)
	fmt.Printf("Leaders by node at the end: %v. If %q is above 0.2, other work has disturbed the windows.\n", ranges.Leaders(), otherCores)
	if b.json != "" {
		err = writeJSON(b.json, r)
	}
	if r.failed() > 0 {
		err = errors.Join(err, errors.New("operations have failed"))
	}
	return err
}

// openTenant creates a tenant that begins a range. It also splits the tenant before each of the given streams.
func (b *bench) openTenant(ctx context.Context, name string, splitBefore ...string) (*client.Client, error) {
	cl, err := b.nodes.Tenant(ctx, name)
	if err != nil {
		return nil, err
	}
	admin, err := b.nodes.Admin(ctx)
	if err != nil {
		return nil, err
	}
	t, err := admin.GetTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	_, err = admin.SplitRange(ctx, keys.TenantPrefix(proto.TenantID(t.Id)))
	for i := 0; err == nil && i < len(splitBefore); i++ {
		_, err = admin.SplitRange(ctx, keys.StreamPrefix(proto.TenantID(t.Id), []byte(splitBefore[i])))
	}
	return cl, err
}

func userName(i int) string { return fmt.Sprintf("user%06d", i) }

func newMessage(w *caller) client.Record {
	return client.Record{ClientID: fmt.Sprintf("%016x", w.rand.Uint64()), Body: w.value()[:messageBytes]}
}

// addMembers makes a conversation of the first n users.
func addMembers(ctx context.Context, cl *client.Client, room string, n int) error {
	for from := 0; from < n; from += membersPerCall {
		changes := client.MemberChanges{Record: &client.Record{Body: []byte("welcome")}}
		for i := from; i < min(n, from+membersPerCall); i++ {
			changes.Set = append(changes.Set, client.Member{User: userName(i)})
		}
		if _, err := cl.SetMembers(ctx, room, changes); err != nil {
			return fmt.Errorf("add members to %s: %w", room, err)
		}
	}
	return nil
}

// fillRooms returns the cells in which all callers write to one stream. The second tenant is split between its index and
// its conversation.
func (b *bench) fillRooms(ctx context.Context) ([]cell, error) {
	whole, err := b.openTenant(ctx, "whole")
	if err != nil {
		return nil, err
	}
	split, err := b.openTenant(ctx, "split", "small")
	if err != nil {
		return nil, err
	}
	cells := []cell{{workload{plainAppend, func(ctx context.Context, w *caller) error {
		_, err := whole.Append(ctx, "plain", []client.Record{newMessage(w)}, client.AppendOptions{})
		return err
	}}, roomCallers}}
	for _, c := range []struct {
		name, room string
		cl         *client.Client
		members    int
	}{{largeSend, "large", whole, manyMembers}, {smallSend, "small", whole, fewMembers}, {splitSend, "small", split, fewMembers}} {
		if err := addMembers(ctx, c.cl, c.room, c.members); err != nil {
			return nil, err
		}
		cells = append(cells, cell{workload{c.name, func(ctx context.Context, w *caller) error {
			_, err := c.cl.Send(ctx, c.room, userName(w.rand.IntN(c.members)), newMessage(w), client.SendOptions{})
			return err
		}}, roomCallers})
	}
	return cells, nil
}

// fillInboxes returns the cells in which one caller lists a whole inbox, the large one first. Both inboxes are spread
// over the same ranges.
func (b *bench) fillInboxes(ctx context.Context) (cells []cell, _ error) {
	room := func(i int) string { return fmt.Sprintf("room%04d", i) }
	var borders []string
	for i := range inboxRanges {
		borders = append(borders, room(i*largeInbox/inboxRanges))
	}
	cl, err := b.openTenant(ctx, "inboxes", borders...)
	if err != nil {
		return nil, err
	}
	g, filling := errgroup.WithContext(ctx)
	g.SetLimit(inboxRanges)
	for i := range largeInbox {
		members := 1
		if i%(largeInbox/smallInbox) == 0 {
			members = 2
		}
		g.Go(func() error { return addMembers(filling, cl, room(i), members) })
	}
	for user, c := range []struct {
		name string
		size int
	}{{largeList, largeInbox}, {smallList, smallInbox}} {
		cells = append(cells, cell{workload{c.name, func(ctx context.Context, _ *caller) error {
			page, err := cl.InboxPage(ctx, userName(user), client.InboxOptions{Limit: largeInbox})
			if err == nil && (len(page.Conversations) != c.size || page.TotalUnread != uint64(c.size)) {
				err = fmt.Errorf("got %d conversations with %d unread messages, want %d", len(page.Conversations), page.TotalUnread, c.size)
			}
			return err
		}}, 1})
	}
	return cells, g.Wait()
}
