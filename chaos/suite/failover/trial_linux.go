package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/machine"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	tenant      = "failover"
	ranges      = 6               // number of ranges under load
	warmUp      = 2 * time.Second // duration of the load before the fault
	holdAtLeast = 6 * time.Second // minimum duration of a fault; writes may resume and stall again
	// Writes count as steady when, during the last steadyFor, no key waited longer than steadyGap for an
	// acknowledgement.
	steadyFor, steadyGap = 3 * time.Second, 500 * time.Millisecond
	coolDown             = 4 * time.Second // duration of the load after the fault
	pollEvery            = 100 * time.Millisecond
)

// Mode is one kind of failure.
type Mode struct {
	Name, Text string // short name, and description for the table
	// Duration is the fixed duration of the fault. A mode with a fixed duration gets only one trial. If Duration is 0,
	// the fault lasts until writes succeed steadily.
	Duration time.Duration
	fault    string // name of the fault in package machine
	aim      aim    // the nodes that the fault hits
	// probe starts the load. If it is nil, the load is that of load.StartProbe.
	probe func(c *client.Client, keys [][]byte) *load.Probe
}

// aim selects the nodes that a fault hits. Here, the leader is the node that leads the most ranges under load. The
// oracle is the node that hands out timestamps, because it leads the system range. If a fault cuts a link in one
// direction, the first node is the sender.
type aim int

const (
	atLeader       aim = iota
	atOracle           // the oracle, which may also lead ranges under load
	leaderToOther      // the leader and any other node
	otherToLeader      // any other node and the leader
	leaderToOracle     // the leader among the nodes other than the oracle, and the oracle
)

// Modes returns all modes.
func Modes() []Mode {
	return []Mode{
		{Name: "kill", Text: "the leader's process is killed", fault: "kill"},
		{Name: "oracle", fault: "kill", aim: atOracle,
			Text: "the process that leads the system range, where timestamps come from, is killed"},
		{Name: "pause", Text: "the leader's process is paused", fault: "pause"},
		{Name: "isolate", Text: "the leader's network is gone", fault: "isolate"},
		{Name: "send-only", fault: "cut-receive",
			Text: "the leader sends to other nodes and hears nothing from them"},
		{Name: "receive-only", fault: "cut-send",
			Text: "the leader hears other nodes, and its messages to them are lost"},
		{Name: "pair", fault: "cut-pair", aim: leaderToOther,
			Text: "the link between the leader and another node is cut"},
		{Name: "pair-send", fault: "cut", aim: leaderToOther,
			Text: "messages from the leader to another node are lost"},
		{Name: "pair-receive", fault: "cut", aim: otherToLeader,
			Text: "messages from another node to the leader are lost"},
		{Name: "no-oracle", fault: "cut-pair", aim: leaderToOracle,
			Text: "the link between the leader and the timestamp oracle is cut"},
		{Name: "no-oracle-long", fault: "cut-pair", aim: leaderToOracle, Duration: 90 * time.Second,
			Text: "the link between the leader and the timestamp oracle is cut for 90 s"},
		{Name: "client-cut", fault: "cut-client",
			Text: "the leader is healthy, but clients cannot reach it"},
		{Name: "disk-stall", Text: "the leader's disk takes no writes", fault: "disk-stall"},
		{Name: "disk-slow", Text: "the leader's disk takes 5 writes a second", fault: "disk-slow"},
		{Name: "stop", Text: "the leader's process is stopped by SIGTERM", fault: "stop"},
		{Name: "txn-kill", Text: "transactions: the leader's process is killed", fault: "kill", probe: load.StartTxnProbe},
		{Name: "txn-oracle", fault: "kill", aim: atOracle, probe: load.StartTxnProbe,
			Text: "transactions: the process that leads the system range is killed"},
		{Name: "txn-isolate", fault: "isolate", probe: load.StartTxnProbe,
			Text: "transactions: the leader's network is gone"},
		{Name: "watch-kill", Text: "watches: the leader's process is killed", fault: "kill", probe: load.StartWatchProbe},
		{Name: "watch-isolate", fault: "isolate", probe: load.StartWatchProbe,
			Text: "watches: the leader's network is gone"},
	}
}

// Bench runs trials on a cluster. It writes to several ranges of one tenant, called the ranges under load.
type Bench struct {
	Cluster *machine.Cluster
	Hold    time.Duration // maximum duration of a fault, unless Mode.Duration is set

	client *client.Client
	keys   [][]byte // the keys that are written to, one per range
	starts [][]byte // start keys of those ranges, with the tenant's prefix
	rand   *rand.Rand
}

// Prepare creates the tenant and its ranges. hold becomes Bench.Hold; seed determines the trials' random choices.
func Prepare(ctx context.Context, c *machine.Cluster, hold time.Duration, seed uint64) (
	*Bench, error) {
	cl, err := c.NewTenantClient(ctx, tenant)
	if err != nil {
		return nil, err
	}
	b := &Bench{Cluster: c, Hold: hold, client: cl, rand: rand.New(rand.NewPCG(seed, 1))}
	for i := range ranges {
		b.keys = append(b.keys, fmt.Appendf(nil, "key-%d", i))
	}
	if b.starts, err = c.SplitAndWait(ctx, tenant, b.keys...); err == nil {
		err = b.settle(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, cl.Close())
	}
	return b, nil
}

// Close closes the client.
func (b *Bench) Close() error { return b.client.Close() }

// Ranges returns the number of ranges under load.
func (b *Bench) Ranges() int { return len(b.keys) }

// settle waits until the cluster is healthy and all replicas have caught up.
func (b *Bench) settle(ctx context.Context) error {
	return errors.Join(b.Cluster.WaitReady(ctx), b.Cluster.WaitCaughtUp(ctx))
}

// victims returns the nodes that a fault of this mode hits.
func (b *Bench) victims(ctx context.Context, m Mode) ([]int, error) {
	all, err := b.Cluster.Ranges(ctx)
	if err != nil {
		return nil, err
	}
	oracle, except := int(all[0].LeaderStore), 0
	if m.aim == leaderToOracle {
		except = oracle
	}
	leader := all.StartingAt(b.starts).TopLeader(except)
	if leader == 0 || oracle == 0 {
		return nil, errors.New("no leader for the ranges under load or for the system range")
	}
	others := b.Cluster.Others(leader)
	other := others[b.rand.IntN(len(others))]
	return map[aim][]int{atLeader: {leader}, atOracle: {oracle}, leaderToOther: {leader, other},
		otherToLeader: {other, leader}, leaderToOracle: {leader, oracle}}[m.aim], nil
}

// Trial measures one fault.
func (b *Bench) Trial(ctx context.Context, m Mode) (t Trial, err error) {
	fault, err := machine.FaultNamed(m.fault)
	if err != nil {
		return t, err
	}
	var probe *load.Probe
	if m.probe != nil {
		probe = m.probe(b.client, b.keys)
	} else {
		probe = load.StartProbe(b.client, b.keys)
	}
	defer probe.Stop()
	time.Sleep(warmUp + time.Duration(b.rand.Int64N(1e9))) // vary the timing relative to heartbeats
	nodes, err := b.victims(ctx, m)
	if err != nil {
		return t, err
	}
	from := probe.Now()
	var end int64
	var lastGap time.Duration // the gap that is in progress when the fault ends
	record, err := b.Cluster.Inject(ctx, fault, nodes, b.rand, func() {
		b.hold(probe, m.Duration)
		end, lastGap = probe.Now(), probe.Silence()
	})
	if err != nil {
		return t, err
	}
	if !record.Effective {
		return t, fmt.Errorf("%s had no visible effect: %s", m.Name, record.Evidence)
	}
	time.Sleep(coolDown)
	stop := probe.Now()
	writes := probe.Stop()
	counts, gaps := history.CountAll(writes), check.Gaps(writes, check.ByKey)
	t.Writes, t.Failed, t.Errors = counts.Writes, counts.Failed+counts.Unknown, map[string]int{}
	for i := range writes {
		if writes[i].Err != "" {
			t.Errors[writes[i].Err]++
		}
	}
	gap := check.LongestGap(gaps, from, end)
	t.Gap, t.Open = gap.Milliseconds(), lastGap > steadyGap && lastGap >= gap-pollEvery
	t.Before = check.LongestGap(gaps, from-int64(warmUp), from).Milliseconds()
	t.After = check.LongestGap(gaps, end, stop).Milliseconds()
	t.Target, t.Evidence = record.Target, record.Evidence
	return t, b.settle(ctx)
}

// hold returns when the fault should end. If fixed is not 0, that is after this time. Otherwise it is when writes
// succeed steadily, but no earlier than holdAtLeast and no later than b.Hold.
func (b *Bench) hold(probe *load.Probe, fixed time.Duration) {
	if fixed > 0 {
		time.Sleep(fixed)
		return
	}
	began := time.Now()
	lastStall := began // last time that a key's gap exceeded steadyGap
	for time.Since(began) < b.Hold {
		time.Sleep(pollEvery)
		if probe.Silence() > steadyGap {
			lastStall = time.Now()
		}
		if time.Since(began) > holdAtLeast && time.Since(lastStall) > steadyFor {
			return
		}
	}
}
