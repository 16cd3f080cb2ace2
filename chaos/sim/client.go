package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// simClient is one client of a workload: a simulated process that uses the production client library. It carries out
// one operation at a time and records the result.
type simClient struct {
	c         *cluster
	workload  workload.Workload
	index     int // index among the clients of the workload; -1 for a script
	node      int // the client's number in the network; at least clientBase
	id        int // client number in the history; a new one follows each unknown outcome
	r         *rand.Rand
	proc      *process
	clock     clock                     // of the client's machine
	clockRand *rand.Rand                // draws the clock's errors
	byTenant  map[string]*client.Client // by the workload's name for the tenant
}

const (
	opTimeout    = 3 * sec  // timeout of a client's call
	finalTimeout = 60 * sec // time limit for the setup of the workloads, and for their final reads
	// reuseChance is the probability that a write of the workload "register" goes through reuseRequestID.
	reuseChance = 0.1
)

func newClient(c *cluster, w workload.Workload, index int) *simClient {
	n := len(c.clients)
	cl := &simClient{c: c, workload: w, index: index, node: clientBase + n, r: c.k.rng("client", n)}
	cl.clock, cl.clockRand = newClock(c.k), c.k.rng("client's clock", n)
	if c.o.WrongClocks > 0 {
		cl.clock.randomize(cl.clockRand)
	}
	cl.id = c.newClientID()
	after := func(d int64, kind string, run func()) { c.k.after(d, cl.node, kind, run) }
	cl.proc = &process{k: c.k, r: cl.r, after: after}
	base := must(client.Open(context.Background(), client.Options{
		Endpoints: c.addresses(), Credential: credential(simTenant), Timeout: time.Duration(opTimeout),
		AttemptTimeout: time.Duration(c.o.Upper.AttemptNS),
		World: &client.World{
			Connect: func(addr string) (grpc.ClientConnInterface, error) { return c.connect(cl.proc, cl.node, addr) },
			Wait:    cl.proc, Now: func() time.Time { return wallTime(c.k.now) },
			Clock: func() time.Time { return time.Unix(0, cl.clock.wall()) },
			Draw:  func(n int64) int64 { return between(cl.r, 0, n) },
		}}))
	cl.byTenant = map[string]*client.Client{"": base}
	for i, name := range workload.Tenants(w) {
		cl.byTenant[name] = base.WithCredential(credential(simTenant + 1 + proto.TenantID(i)))
		c.clusterChecker.addCanary(name)
	}
	return cl
}

func (c *cluster) newClientID() int {
	c.lastClientID++
	return c.lastClientID
}

// work carries out operations until the cluster stops its workloads.
func (cl *simClient) work() {
	for {
		_ = cl.proc.Sleep(context.Background(), time.Duration(between(cl.r, 0, 2*cl.c.o.Think)))
		if cl.c.stopped {
			return
		}
		if chance(cl.clockRand, cl.c.o.WrongClocks) {
			cl.clock.randomize(cl.clockRand)
		}
		op := cl.workload.Draw(cl.r, cl.index)
		if op.Workload == "register" && op.Kind == history.Write && chance(cl.r, reuseChance) {
			cl.reuseRequestID(&op)
		} else {
			cl.send(cl.byTenant[op.Tenant], cl.id, &op)
		}
	}
}

// reuseRequestID imitates a client with a bug: it sends the write op and, at the same time, a write of another value
// with the same request id. At most one of the two writes may take effect.
func (cl *simClient) reuseRequestID(op *history.Op) {
	tenant := cl.byTenant[op.Tenant]
	id, err := tenant.NewRequestID(context.Background())
	if err != nil {
		return
	}
	other, otherClient := *op, cl.c.newClientID()
	other.Arg += "-other"
	cl.proc.Go(func() { cl.send(fixedIDClient{tenant, id}, otherClient, &other) })
	cl.send(fixedIDClient{tenant, id}, cl.id, op)
}

// fixedIDClient is a client that gives all its puts one request id.
type fixedIDClient struct {
	*client.Client
	id client.RequestID
}

func (s fixedIDClient) Put(
	ctx context.Context, key, value []byte, o client.PutOptions,
) (client.Written, error) {
	o.RequestID = s.id
	return s.Client.Put(ctx, key, value, o)
}

// send carries out one operation and records it in the history, with id as its client number.
func (cl *simClient) send(s workload.Store, id int, op *history.Op) {
	cl.c.inFlight++
	op.Client, op.Invoke = id, cl.c.k.now
	workload.Exec(context.Background(), s, op)
	op.Return = cl.c.k.now
	cl.c.inFlight--
	cl.workload.Ended(op)
	cl.c.history = append(cl.c.history, *op)
	cl.c.k.mixString(string(op.Type))
	cl.c.k.mix(op.Version)
	cl.c.counts.add(string(op.Type), op.Workload, 1)
	switch op.Type {
	case history.OK:
		cl.c.count("operations that succeed")
	case history.Info:
		cl.id = cl.c.newClientID()
	}
	cl.c.k.logf("client %d: %s %s %s = %s, %d; %s %s", op.Client, op.Kind, op.Key, op.Arg, op.Result,
		len(op.List), op.Type, op.Err)
}

// runToSuccess makes the first client of each workload w run ops(w), retrying each operation until it succeeds. If that
// takes longer than finalTimeout, it fails the run with a message that begins with phase.
func (c *cluster) runToSuccess(phase string, ops func(workload.Workload) []history.Op) {
	left := len(c.o.Upper.Workloads)
	for _, cl := range c.clients {
		if cl.index != 0 {
			continue
		}
		cl.proc.Go(func() {
			send := func(op *history.Op) { cl.send(cl.byTenant[op.Tenant], cl.id, op) }
			mustSucceed(workload.Complete(context.Background(), cl.proc, ops(cl.workload), send))
			left--
		})
	}
	c.k.runUntil(c.k.now+finalTimeout, func() bool { return left == 0 })
	if left > 0 {
		c.k.failCheck(FinalRead, "%s of %d workloads took over %d s", phase, left, finalTimeout/sec)
	}
}

// startClients creates the clients of all workloads, runs each workload's setup, and then starts the clients.
func (c *cluster) startClients() {
	for _, name := range c.o.Upper.Workloads {
		o := workload.Options{Clients: c.o.Upper.Clients, KeyOps: c.o.Upper.KeyOps}
		w := must(workload.New(name, o))
		for index := range w.Clients() {
			c.clients = append(c.clients, newClient(c, w, index))
		}
	}
	c.runToSuccess("the setup", workload.Workload.Setup)
	for _, cl := range c.clients {
		cl.proc.Go(cl.work)
	}
}

// judge gives the history of each workload to the checkers.
func (c *cluster) judge() {
	names := c.o.Upper.Workloads
	if c.o.Upper.Script == turnsScript {
		names = append(slices.Clip(names), turnsScript)
	}
	for _, name := range names {
		other := func(op history.Op) bool { return op.Workload != name }
		ops := slices.DeleteFunc(slices.Clone(c.history), other)
		for _, v := range judge.All(ops, nil, judge.Options{}) {
			row := string(v.Outcome)
			if v.Outcome != check.Pass {
				row += fmt.Sprintf(": %s by %s", name, v.Checker)
			}
			c.counts.add(verdicts, row, 1)
			if v.Outcome == check.Fail {
				c.k.failCheck(name, "%s: %w", name, v.Err())
			}
		}
	}
}
