package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// simClient is one client of a workload: a process of its own with the client library of the product. It carries
// out one operation at a time and records the result.
type simClient struct {
	c      *cluster
	of     workload.Workload
	place  int // index among the clients of the workload; -1 for a script
	node   int // number in the network, from clientBase on
	id     int // its number in the history: new after each operation of unknown outcome
	r      *rand.Rand
	proc   *process
	clock  clock                     // of the client's machine
	clockR *rand.Rand                // draws the clock's errors
	stores map[string]*client.Client // by tenant name
	busy   int                       // operations in progress
}

const (
	opTimeout    = 3 * sec
	finalTimeout = 60 * sec
	// reuseChance is the chance that a client uses the request id of a write for another write, too.
	reuseChance = 0.1
)

func newClient(c *cluster, of workload.Workload, place int) *simClient {
	n := len(c.clients)
	cl := &simClient{c: c, of: of, place: place, node: clientBase + n, r: c.k.rng("client", n)}
	cl.clock, cl.clockR = newClock(c.k), c.k.rng("client's clock", n)
	if c.o.WrongClocks > 0 {
		cl.clock.setWrong(cl.clockR)
	}
	cl.rename()
	cl.proc = newProcess(c.k, cl.r, func(d int64, kind string, run func()) { c.k.after(d, cl.node, kind, run) })
	var endpoints []string
	for _, s := range c.stores {
		endpoints = append(endpoints, address(s.port))
	}
	first, err := client.Open(context.Background(), client.Options{
		Endpoints: endpoints, Credential: credential(simTenant), Timeout: time.Duration(opTimeout),
		AttemptTimeout: time.Duration(c.o.Upper.AttemptNS),
		World: &client.World{
			Connect: func(addr string) (grpc.ClientConnInterface, error) { return c.connect(cl.proc, cl.node, addr) },
			Wait:    cl.proc, Now: func() time.Time { return wallTime(c.k.now) },
			Clock: func() time.Time { return time.Unix(0, cl.clock.wall()) },
			Draw:  func(n int64) int64 { return between(cl.r, 0, n) },
		}})
	if err != nil {
		c.k.fail("client %d: %w", n, err)
		return cl
	}
	cl.stores = map[string]*client.Client{"": first}
	for i, name := range workload.Tenants(of) {
		cl.stores[name] = first.WithCredential(credential(simTenant + 1 + proto.TenantID(i)))
		c.truth.canary(name)
	}
	return cl
}

// rename gives the client an unused number. After an unknown outcome the old number stays with the operation, which
// may still take effect.
func (cl *simClient) rename() { cl.id = cl.c.newClientID() }

func (c *cluster) newClientID() int {
	c.clientIDs++
	return c.clientIDs
}

// work carries out operations until the cluster stops its workloads.
func (cl *simClient) work() {
	for {
		_ = cl.proc.Sleep(context.Background(), time.Duration(between(cl.r, 0, 2*cl.c.o.Think)))
		if cl.c.stopped {
			return
		}
		if chance(cl.clockR, cl.c.o.WrongClocks) {
			cl.clock.setWrong(cl.clockR)
		}
		op := cl.of.Draw(cl.r, cl.place)
		if op.Workload == "register" && op.Kind == history.Write && chance(cl.r, reuseChance) {
			cl.reuse(&op)
		} else {
			cl.carryOut(&op)
		}
	}
}

// reuse carries out a write, and at the same time a write of another value with the same request id, as a client with a
// bug does. At most one of them may take effect.
func (cl *simClient) reuse(op *history.Op) {
	store := cl.stores[op.Tenant]
	id, err := store.NewRequestID(context.Background())
	if err != nil {
		return
	}
	other := *op
	other.Arg += "-other"
	other.Client = cl.c.newClientID()
	cl.proc.Go(func() { cl.send(withID{store, id}, &other) })
	op.Client = cl.id
	cl.send(withID{store, id}, op)
}

// withID is a client that gives all its puts one request id.
type withID struct {
	*client.Client
	id client.RequestID
}

func (s withID) Put(
	ctx context.Context, key, value []byte, o client.PutOptions,
) (client.Written, error) {
	o.RequestID = s.id
	return s.Client.Put(ctx, key, value, o)
}

// carryOut carries out one operation of this client and records it in the history.
func (cl *simClient) carryOut(op *history.Op) {
	op.Client = cl.id
	cl.send(cl.stores[op.Tenant], op)
}

// send carries out one operation and records it in the history.
func (cl *simClient) send(s workload.Store, op *history.Op) {
	cl.busy++
	op.Invoke = cl.c.k.now
	workload.Exec(context.Background(), s, op)
	op.Return = cl.c.k.now
	cl.busy--
	cl.of.Ended(op)
	cl.c.history = append(cl.c.history, *op)
	cl.c.k.mixString(string(op.Type))
	cl.c.k.mix(op.Version)
	switch op.Type {
	case history.OK:
		cl.c.count.ok++
	case history.Info:
		cl.c.count.unknown++
		cl.rename()
	default:
		cl.c.count.failed++
	}
	cl.c.k.note("client %d: %s %s %s = %s, %d; %s %s", op.Client, op.Kind, op.Key, op.Arg, op.Result,
		len(op.List), op.Type, op.Err)
}

// until carries operations out in order, each until it succeeds.
func (cl *simClient) until(ops []history.Op) {
	for i := range ops {
		for {
			op := ops[i]
			op.Txn = append([]history.Mop(nil), op.Txn...)
			cl.carryOut(&op)
			if op.Type == history.OK {
				break
			}
			_ = cl.proc.Sleep(context.Background(), 100*time.Millisecond)
		}
	}
}

// each runs f for the first client of each workload, and waits until all calls return. It fails the run if that takes
// longer than finalTimeout.
func (c *cluster) each(what string, f func(*simClient)) {
	left := 0
	for _, cl := range c.clients {
		if cl.place == 0 {
			left++
			cl.proc.Go(func() {
				f(cl)
				left--
			})
		}
	}
	c.k.runUntil(c.k.now+finalTimeout, func() bool { return left == 0 })
	if c.k.failure == nil && left > 0 {
		c.k.broken(FinalRead, "%s of %d workloads were not answered in %d s",
			what, left, finalTimeout/sec)
	}
}

// startClients makes the clients of all workloads, lets the workloads prepare, and lets the clients work.
func (c *cluster) startClients() {
	for _, name := range c.o.Upper.Workloads {
		w, err := workload.New(name, workload.Options{Clients: c.o.Upper.Clients, KeyOps: c.o.Upper.KeyOps})
		if err != nil {
			c.k.fail("%w", err)
			return
		}
		c.workloads = append(c.workloads, w)
		for place := range w.Clients() {
			c.clients = append(c.clients, newClient(c, w, place))
		}
	}
	c.each("preparations", func(cl *simClient) { cl.until(cl.of.Setup()) })
	for _, cl := range c.clients {
		cl.proc.Go(cl.work)
	}
}

// finalReads reads all data through clients. The driver may have moved replicas meanwhile, so the cluster must
// converge again.
func (c *cluster) finalReads() {
	c.each("final reads", func(cl *simClient) { cl.until(cl.of.Final()) })
	c.rest()
}

func (c *cluster) idle() bool {
	for _, cl := range c.clients {
		if cl.busy > 0 {
			return false
		}
	}
	return true
}

// judge gives the history of each workload to the checkers.
func (c *cluster) judge() {
	if c.k.failure != nil {
		return // the history is incomplete
	}
	c.verdicts = map[string]int{}
	byWorkload := map[string][]history.Op{}
	for _, op := range c.history {
		byWorkload[op.Workload] = append(byWorkload[op.Workload], op)
	}
	for _, w := range c.workloads {
		for _, v := range judge.All(byWorkload[w.Name()], nil, judge.Options{}) {
			c.verdicts[verdictName(w, &v)]++
			if v.Outcome == check.Fail {
				c.k.broken(w.Name(), "%s: %s: %s", w.Name(), v.Checker, verdictText(&v))
			}
		}
	}
}

// verdictName returns the name under which a verdict is counted. All passes share one name.
func verdictName(w workload.Workload, v *check.Verdict) string {
	if v.Outcome == check.Pass {
		return string(check.Pass)
	}
	return fmt.Sprintf("%s: %s by %s", v.Outcome, w.Name(), v.Checker)
}

func verdictText(v *check.Verdict) string {
	text := v.Reason
	for _, a := range v.Anomalies {
		text += fmt.Sprintf("\n%s: %s", a.Name, a.Text)
	}
	return text
}
