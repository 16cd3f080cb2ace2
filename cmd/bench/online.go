package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/kv/client"
)

// The sizes of -single online. Users come in blocks. A block has as many conversations as users, and each of these has
// roomSize users of the block as members. So each user is in roomSize conversations.
const (
	onlineUsers   = 50_000 // the default of -users
	fewOnline     = 500
	offlineUsers  = 500 // their conversations get the sends that nobody follows
	usersPerBlock = 100
	roomSize      = 10
	sendRate      = 500 // a second
	onlineWindow  = 5 * time.Second
	onlineRanges  = 12

	liveHeapMetric = "vipkv_heap_live_bytes"
	onlineMetric   = "vipkv_online_users"
	userBytes      = "bytes/user"
	liveSeconds    = "s until live"
)

func roomName(i int) string { return fmt.Sprintf("room%06d", i) }

// roomMember returns the nth member of a conversation.
func roomMember(room, n int) string {
	return userName(room - room%usersPerBlock + (room+n)%usersPerBlock)
}

// onlineRun holds the state of -single online.
type onlineRun struct {
	*bench
	client *client.Client
	meter  meter
	others cell // sends to the conversations of the offline users
	// firstStart is how long all users took to be live for the first time.
	firstStart time.Duration
}

// measureOnline measures one tenant and one client with nobody, with a few and with all users online.
func (b *bench) measureOnline(ctx context.Context, dir string, r *report) (err error) {
	if b.vipkv, b.nodes, err = b.startWithTenant(ctx, dir, 3); err != nil {
		return err
	}
	o := &onlineRun{bench: b, meter: meter{servers: b.vipkv.pids, all: b.vipkv.pids}}
	if err := o.fill(ctx); err != nil {
		return err
	}
	few, many := min(fewOnline, b.users), fmt.Sprint(b.users, " users online")
	delivery := result{Cell: fmt.Sprintf("send to delivery at %d a second, %s against %d", sendRate, many, few)}
	sends := result{Cell: "sends to other conversations, " + many + " against nobody"}
	var withUsers, without int // bytes of the nodes' heaps
	steps := []func() error{
		func() (err error) { sends.Peer, err = o.measureOthers(ctx); return err },
		func() error {
			return o.whileOnline(ctx, few, func(g *gateway) (err error) {
				delivery.Peer, err = g.measureDelivery(ctx, b.windows, b.window)
				return err
			})
		},
		func() error {
			return o.whileOnline(ctx, b.users, func(g *gateway) (err error) {
				profiled := o.profile(ctx, "delivery", 0)
				delivery.VIPKV, err = g.measureDelivery(ctx, b.windows, b.window)
				if err = errors.Join(err, profiled()); err == nil {
					profiled = o.profile(ctx, "sends", 0)
					sends.VIPKV, err = o.measureOthers(ctx)
					err = errors.Join(err, profiled())
				}
				if err == nil {
					withUsers, err = o.liveHeap(ctx, "heap-online")
				}
				return err
			})
		},
		func() (err error) { // the leaders' caches are still as full as they were with the users
			without, err = o.liveHeap(ctx, "heap-offline")
			return err
		},
		func() error {
			again, err := o.measureOthers(ctx)
			sends.Peer = append(sends.Peer, again...)
			return err
		},
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	var kill result
	if err := o.whileOnline(ctx, b.users, func(g *gateway) (err error) { kill, err = o.measureKill(ctx, g); return err }); err != nil {
		return err
	}
	heap := result{Cell: "memory of the nodes for each user", VIPKV: []figures{{userBytes: float64(withUsers-without) / float64(b.users)}},
		Peer: []figures{{userBytes: 4 << 10}}}
	r.Cells = []result{delivery, sends, heap, kill}
	return b.reportOnline(r)
}

// reportOnline compares the four cells of measureOnline with their targets.
func (b *bench) reportOnline(r *report) (err error) {
	fmt.Printf("\n| cell | figure | measured | baseline | ratio | target | verdict |\n|---|---|---|---|---|---|---|\n")
	for i, t := range []target{{figure: p99, ratio: 2}, {figure: rate, ratio: 0.8}, {figure: userBytes, ratio: 1}, {figure: liveSeconds, ratio: 1}} {
		c := r.Cells[i]
		ours, baseline := overall(c.VIPKV, t.figure), overall(c.Peer, t.figure)
		verdict := t.verdict(ours / baseline)
		if ours <= 0 {
			verdict = "lost in the noise"
		}
		fmt.Printf("| %s | %s | %s | %s | %.2f | %g | %s |\n", c.Cell, t.figure, threeDigits(ours), threeDigits(baseline), ours/baseline, t.ratio, verdict)
	}
	fmt.Printf("\nOther work took %.2f cores; above 0.2, it has disturbed the windows. Failed calls and missing deliveries: %d.\n",
		overall(slices.Concat(r.Cells[1].VIPKV, r.Cells[1].Peer), otherCores), r.failed())
	if b.json != "" {
		err = writeJSON(b.json, r)
	}
	if r.failed() > 0 {
		err = errors.Join(err, errors.New("operations have failed"))
	}
	return err
}

// fill makes the conversations of all users, spread over onlineRanges ranges.
func (o *onlineRun) fill(ctx context.Context) (err error) {
	offline := min(offlineUsers, o.users)
	rooms := o.users + offline
	fmt.Printf("Making %d conversations of %d members.\n", rooms, roomSize)
	var borders []string
	for i := range onlineRanges {
		borders = append(borders, roomName(i*rooms/onlineRanges))
	}
	if o.client, err = o.openTenant(ctx, "online", borders...); err != nil {
		return err
	}
	began := time.Now()
	g, filling := errgroup.WithContext(ctx)
	g.SetLimit(roomCallers)
	for block := 0; block < rooms; block += usersPerBlock {
		g.Go(func() (err error) { // the conversations of one block would wait for each other
			for room := block; err == nil && room < block+usersPerBlock; room++ {
				changes := client.MemberChanges{Record: &client.Record{Body: []byte("welcome")}}
				for n := range roomSize {
					changes.Set = append(changes.Set, client.Member{User: roomMember(room, n)})
				}
				_, err = o.client.SetMembers(filling, roomName(room), changes)
			}
			return err
		})
	}
	o.others = cell{workload{"send", func(ctx context.Context, w *caller) error {
		room := o.users + w.rand.IntN(offline)
		_, err := o.client.Send(ctx, roomName(room), roomMember(room, 0), client.Record{Body: w.value()[:messageBytes]}, client.SendOptions{})
		return err
	}}, roomCallers}
	if err := g.Wait(); err != nil {
		return err
	}
	fmt.Printf("That took %.0f s.\n", time.Since(began).Seconds())
	return errors.Join(o.nodes.WaitHealthy(ctx, o.nodes.Len()), settle(ctx, o.meter, 3*o.window))
}

func (o *onlineRun) measureOthers(ctx context.Context) (windows []figures, _ error) {
	for range o.windows {
		f, err := o.others.measure(ctx, o.vipkv, o.meter, o.window)
		if err != nil {
			return nil, err
		}
		windows = append(windows, f)
	}
	return windows, nil
}

// ofEachNode returns the values of a metric.
func (o *onlineRun) ofEachNode(ctx context.Context, metric string) (values []int, _ error) {
	for _, addr := range o.vipkv.metrics {
		n, err := measure.Metric(ctx, metric, addr)
		if err != nil {
			return nil, err
		}
		values = append(values, int(n))
	}
	return values, nil
}

// liveHeap returns the bytes that the nodes' heaps have in use. A profile of the heap makes a node collect its garbage, and
// the second one empties its pools.
func (o *onlineRun) liveHeap(ctx context.Context, name string) (int, error) {
	for range 2 {
		if err := profileNodes(ctx, o.nodes, "heap", o.profilePrefix(name), 0, 0); err != nil {
			return 0, err
		}
	}
	return o.vipkv.sumMetric(ctx, liveHeapMetric)
}

// profilePrefix returns "" without -profile.
func (o *onlineRun) profilePrefix(name string) string {
	if o.chat.profileDir == "" {
		return ""
	}
	return filepath.Join(o.chat.profileDir, name)
}

// profile starts processor profiles of the client and of the nodes but one, if -profile is given. They cover two windows.
func (o *onlineRun) profile(ctx context.Context, name string, except int) (await func() error) {
	var g errgroup.Group
	if prefix := o.profilePrefix(name); prefix != "" {
		g.Go(func() error { return profileNodes(ctx, o.nodes, "cpu", prefix, 2*o.window, except) })
		g.Go(func() error { return profileClient(ctx, prefix, 2*o.window) })
	}
	return g.Wait
}

// measureKill kills the node with the most users, and measures the time until these are live again. Its baseline is their
// share of the first start. Meanwhile the same client sends messages, none of which may fail or be lost.
func (o *onlineRun) measureKill(ctx context.Context, g *gateway) (result, error) {
	users, err := o.ofEachNode(ctx, onlineMetric)
	if err != nil {
		return result{}, err
	}
	lost := slices.Max(users)
	fmt.Printf("Killing a node with %d users.\n", lost)
	victim, before := 1+slices.Index(users, lost), g.catchUps.Load()
	profiled := o.profile(ctx, "kill", victim)
	sends := measure.Load{Rate: sendRate / 10}.During(ctx, g.send, func() {
		if err = o.nodes.Kill(victim); err == nil {
			err = g.awaitCatchUps(ctx, before+int64(lost))
		}
	})
	_, wrong, undelivered := g.takeDeliveries(ctx, sends)
	return result{Cell: fmt.Sprint("after a kill, until ", lost, " users are live again, against their first start"),
		VIPKV: []figures{{liveSeconds: sends.Elapsed.Seconds(), failures: float64(wrong)}},
		Peer:  []figures{{liveSeconds: o.firstStart.Seconds() * float64(lost) / float64(g.users)}}}, errors.Join(err, undelivered, profiled())
}
