package policy

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// In one slot of time, each processor does one work for the command at the head of the run queue.
const slot, roundTrip = 0.0002, 0.002

// load is a tenant's commands, and what became of them in the last run.
type load struct {
	Tenant
	command   Command
	leader    int     // the store that gets its commands
	deadline  float64 // of each command; 0: none
	weight    float64
	callers   int     // that wait for their answers
	rate      float64 // of commands that do not wait for each other
	distance  float64 // added to roundTrip
	cold      bool
	extraWork float64 // of each command, which its price does not show
	group     []*load // if set, a caller makes its next call for a random one of these

	due             float64
	done            float64 // work per second
	waited, refused int
	calls, lost     int // those that have ended, and those of them that were refused or late
	took            []float64
}

func (l *load) p99() float64 {
	slices.Sort(l.took)
	return l.took[len(l.took)*99/100]
}

type job struct {
	Pass
	load                 *load // nil for the overhead of a batch
	node                 *node
	arrived, began, left float64
	gated, givesWay      bool
	hold                 uint64
	batch                []*job // the commands that wait for this overhead
}

// node is a store with its gate.
type node struct {
	store   Store
	gate    Gate
	holds   Holds
	verdict Verdict
	signals Signals

	holdEnds float64
	held     []*job
	// Commands that give way have batches of their own. One batch of each kind begins at a time, and the next forms meanwhile.
	forming map[bool][]*job
	begins  map[bool]bool

	unsent    []*job // calls that wait in the client, because its connection is full
	lateUntil float64
}

// machine has three stores in virtual time. Each replicates all commands, so they share one run queue. Most tests use only the first.
type machine struct {
	*node
	nodes     [3]*node
	cpus      int
	batchWork float64 // what each batch costs beyond its commands
	stalled   bool    // its processors do nothing
	off       bool    // the stores do not tick, so their gates stay open
	// connection is the most calls that the client has in progress at one store; 0: any number. It says when further ones are late.
	connection float64
	syncTime   float64 // added to roundTrip
	random     *rand.Rand

	slots     int
	now       float64
	heldShare float64 // of the time of the last run, on the first store
	loads     []*load
	runnable  []*job
	waiting   map[*Pass]*job
	timers    map[int][]func()
}

func newMachine(p Processors, seed uint64) *machine {
	m := &machine{cpus: int(p), random: rand.New(rand.NewPCG(seed, 2)), waiting: map[*Pass]*job{}, timers: map[int][]func(){}}
	for i := range m.nodes {
		m.nodes[i] = &node{store: Store{Processors: p}, gate: Gate{Processors: p}, holds: Holds{Processors: p},
			forming: map[bool][]*job{}, begins: map[bool]bool{}}
	}
	m.node = m.nodes[0]
	return m
}

// onMachines runs a test on 2 and on 32 CPUs, each with a quiet tenant that has been alone for a second.
func onMachines(t *testing.T, test func(t *testing.T, m *machine, quiet *load)) {
	for _, p := range []Processors{2, 32} {
		t.Run(fmt.Sprint(p, " CPUs"), func(t *testing.T) {
			if p > 2 && testing.Short() {
				t.Skip("needs time: simulates 160,000 commands a second")
			}
			m := newMachine(p, 1)
			quiet := m.add(load{rate: 100})
			m.run(1)
			test(t, m, quiet)
		})
	}
}

func (m *machine) capacity() float64 { return float64(m.cpus) / slot }

func (m *machine) add(l load) *load {
	if l.command.Work == 0 {
		l.command = Command{Work: 1, Kind: SmallWrite}
	}
	m.loads = append(m.loads, &l)
	l.Usage.Tenant, l.Usage.Weight, l.due = cmp.Or(l.Usage.Tenant, proto.TenantID(100+len(m.loads))), max(1, l.weight), m.now
	for range l.callers {
		m.call(&l)
	}
	return &l
}

// flood adds equal tenants, whose commands would queue for 77 ms.
func (m *machine) flood(tenants int) (all []*load) {
	for range tenants {
		all = append(all, m.add(load{callers: 384 * m.cpus / tenants}))
	}
	return all
}

// share returns the part of the capacity that the loads have used.
func (m *machine) share(loads ...*load) (share float64) {
	for _, l := range loads {
		share += l.done / m.capacity()
	}
	return share
}

func (m *machine) after(d float64, f func()) {
	at := m.slots + int(d/slot)
	m.timers[at] = append(m.timers[at], f)
}

func (m *machine) call(l *load) {
	n := m.nodes[l.leader]
	n.unsent = append(n.unsent, &job{load: l, arrived: m.now})
	m.sendUnsent(n)
}

// sendUnsent fills a connection, as an SDK does. A call can wait there for half of its time.
func (m *machine) sendUnsent(n *node) {
	for len(n.unsent) > 0 {
		j := n.unsent[0]
		waited := (m.now - j.arrived) / cmp.Or(j.load.deadline/2, math.Inf(1))
		if waited > 1.0/8 {
			n.lateUntil = m.now + 1.5
		}
		switch {
		case waited > 1:
			j.load.calls, j.load.lost, n.unsent = j.load.calls+1, j.load.lost+1, n.unsent[1:]
		case m.connection > 0 && n.signals.Calls >= m.connection:
			return
		default:
			n.unsent = n.unsent[1:]
			m.send(j.load, j.arrived)
		}
	}
}

// send makes an attempt at a call that has arrived at the given time.
func (m *machine) send(l *load, arrived float64) {
	n := m.nodes[l.leader]
	j := &job{Pass: Pass{Command: l.command, Tenant: l.Usage.Tenant, Weight: l.Usage.Weight}, load: l, node: n, arrived: arrived, left: l.command.Work + l.extraWork}
	class, guarded := l.Arrive(m.now, &j.Command), n.verdict.Mode == Guarded
	j.gated, j.givesWay = class == Loud && n.verdict.Mode != Open, class == Loud && guarded
	n.signals.Calls++
	if class == Quiet && guarded {
		hold, begins := n.holds.Join(m.now)
		j.hold = hold
		if begins {
			n.holdEnds = m.now + n.holds.Limit()
		}
	}
	if j.gated {
		n.gate.Arrive(m.now, &j.Pass, arrived+cmp.Or(l.deadline, math.Inf(1))-m.now)
	}
	m.follow(j)
}

func (m *machine) follow(j *job) {
	switch l, n := j.load, j.node; j.State {
	case Idle, Running: // a command that bypasses the gate stays Idle
		if j.began = m.now; m.batchWork == 0 {
			m.runnable = append(m.runnable, j)
		} else {
			n.forming[j.givesWay] = append(n.forming[j.givesWay], j)
		}
	case Waiting:
		m.waiting[&j.Pass], l.waited = j, l.waited+1
	case Refused:
		l.refused++
		if l.Leave(m.now, &j.Command); j.mayRetry && l.deadline > 0 { // the router tries again
			m.after(0.1, func() {
				n.signals.Calls--
				m.send(l, j.arrived)
			})
			return
		}
		if l.calls, l.lost, n.signals.Calls = l.calls+1, l.lost+1, n.signals.Calls-1; l.callers > 0 {
			m.after(0.1, func() { m.call(l) })
		}
	}
}

func (m *machine) end(j *job) {
	l, n, o := j.load, j.node, Outcome{Cold: j.load.cold}
	if j.hold != 0 && n.holds.Leave(j.hold) {
		n.holdEnds = m.now
	}
	if j.gated {
		n.gate.End(m.now, &j.Pass, o)
	}
	l.End(m.now, m.now-j.began, &j.Command, o)
	l.done, l.took, l.calls, n.signals.Calls = l.done+j.Work, append(l.took, m.now-j.arrived), l.calls+1, n.signals.Calls-1
	if l.deadline > 0 && m.now-j.arrived > l.deadline {
		l.lost++
	}
	if l.group != nil {
		m.call(l.group[m.random.IntN(len(l.group))])
	} else if l.callers > 0 {
		m.call(l)
	}
}

// tick lets each store judge its tenants. A store that leads any then sends the others its report.
func (m *machine) tick() {
	for i, n := range m.nodes {
		var usages []*Usage
		for _, l := range m.loads {
			if l.leader == i {
				l.Sample(m.now)
				usages = append(usages, &l.Usage)
			}
		}
		n.signals.Drained = n.gate.Drained()
		in := n.signals
		in.Late = in.Late || m.now < n.lateUntil
		n.verdict = n.store.Tick(m.now, usages, in)
		n.signals.RunQueueDelay = 0
		for _, l := range m.loads {
			if l.leader == i {
				l.Apply(&n.verdict)
			}
		}
		n.gate.Apply(m.now, &n.verdict)
		for _, other := range m.nodes {
			if other != n && len(usages) > 0 {
				other.store.Hear(m.now, proto.StoreID(1001+i), n.verdict.Report)
			}
		}
	}
}

// resume ends a store's hold if it is over, and begins its next batches.
func (m *machine) resume(n *node) {
	if n.holdEnds > 0 && m.now >= n.holdEnds {
		n.holds.End(m.now)
		n.holdEnds, m.runnable, n.held = 0, append(m.runnable, n.held...), nil
	}
	for _, givesWay := range []bool{false, true} {
		if m.batchWork > 0 && !n.begins[givesWay] && len(n.forming[givesWay]) > 0 {
			m.runnable = append(m.runnable, &job{node: n, left: m.batchWork, givesWay: givesWay, batch: n.forming[givesWay]})
			n.begins[givesWay], n.forming[givesWay] = true, nil
		}
	}
}

// compute lets the processors work for one slot.
func (m *machine) compute() {
	for _, n := range m.nodes {
		m.resume(n)
	}
	for _, n := range m.nodes {
		n.signals.RunQueueDelay += float64(max(0, len(m.runnable)-m.cpus)) / m.capacity() * slot / Tick
	}
	for n, free := len(m.runnable), m.cpus; n > 0 && free > 0 && !m.stalled; n-- {
		j := m.runnable[0]
		m.runnable = m.runnable[1:]
		if j.givesWay && j.node.holdEnds > 0 {
			j.node.held = append(j.node.held, j)
			continue
		}
		switch free, j.left = free-1, j.left-1; {
		case j.left > 0:
			m.runnable = append(m.runnable, j)
		case j.load == nil:
			m.runnable, j.node.begins[j.givesWay] = append(m.runnable, j.batch...), false
		default:
			m.after(roundTrip+m.syncTime+j.load.distance, func() { m.end(j) })
		}
	}
}

// run lets spans of time pass, and keeps the results of the last.
func (m *machine) run(spans ...float64) {
	for _, span := range spans {
		for _, l := range m.loads {
			l.done, l.waited, l.refused, l.calls, l.lost, l.took = 0, 0, 0, 0, 0, l.took[:0]
		}
		m.heldShare = 0
		for range int(span / slot) {
			if m.step(); m.holdEnds > 0 {
				m.heldShare += slot / span
			}
		}
		for _, l := range m.loads {
			l.done /= span
		}
	}
}

func (m *machine) step() {
	m.slots, m.now = m.slots+1, m.now+slot
	for _, f := range m.timers[m.slots] {
		f()
	}
	delete(m.timers, m.slots)
	for _, l := range m.loads {
		for ; l.rate > 0 && l.due <= m.now; l.due += m.random.ExpFloat64() / l.rate {
			m.call(l)
		}
	}
	if m.slots%int(Tick/slot) == 0 && !m.off {
		m.tick()
	}
	for _, n := range m.nodes {
		m.sendUnsent(n)
		decided, _ := advanceGate(&n.gate, m.now)
		for _, p := range decided {
			m.follow(m.waiting[p])
			delete(m.waiting, p)
		}
	}
	m.compute()
}
