package policy

import (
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
	took            []float64
}

func (l *load) p99() float64 {
	slices.Sort(l.took)
	return l.took[len(l.took)*99/100]
}

type job struct {
	Pass
	load                 *load
	arrived, began, left float64
	gated, givesWay      bool
	hold                 uint64
}

// machine is a store with its gate, in virtual time.
type machine struct {
	cpus    int
	stalled bool // its processors do nothing
	store   Store
	gate    Gate
	holds   Holds
	verdict Verdict
	signals Signals
	random  *rand.Rand

	slots          int
	now, holdEnds  float64
	heldShare      float64 // of the time of the last run
	loads          []*load
	runnable, held []*job
	waiting        map[*Pass]*job
	timers         map[int][]func()
}

// onMachines runs a test on 2 and on 32 CPUs, each with a quiet tenant that has been alone for a second.
func onMachines(t *testing.T, test func(t *testing.T, m *machine, quiet *load)) {
	for _, p := range []Processors{2, 32} {
		t.Run(fmt.Sprint(p, " CPUs"), func(t *testing.T) {
			if p > 2 && testing.Short() {
				t.Skip("needs time: simulates 160,000 commands a second")
			}
			m := &machine{cpus: int(p), store: Store{Processors: p}, gate: Gate{Processors: p}, holds: Holds{Processors: p},
				random: rand.New(rand.NewPCG(1, 2)), waiting: map[*Pass]*job{}, timers: map[int][]func(){}}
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
	l.Usage.Tenant, l.Usage.Weight, l.due = proto.TenantID(100+len(m.loads)), max(1, l.weight), m.now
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
	j := &job{Pass: Pass{Command: l.command, Tenant: l.Usage.Tenant, Weight: l.Usage.Weight}, load: l, arrived: m.now, left: l.command.Work + l.extraWork}
	class, guarded := l.Arrive(m.now, &j.Command), m.verdict.Mode == Guarded
	j.gated, j.givesWay = class == Loud && m.verdict.Mode != Open, class == Loud && guarded
	if class == Quiet && m.verdict.Holds {
		hold, begins := m.holds.Join(m.now)
		j.hold = hold
		if begins {
			m.holdEnds = m.now + m.holds.Limit()
		}
	}
	if j.gated {
		m.gate.Arrive(m.now, &j.Pass, math.Inf(1))
	}
	m.follow(j)
}

func (m *machine) follow(j *job) {
	switch l := j.load; j.State {
	case Started:
		j.began, m.runnable = m.now, append(m.runnable, j)
	case Waiting:
		m.waiting[&j.Pass], l.waited = j, l.waited+1
	case Refused:
		l.refused++
		if l.Leave(m.now, &j.Command); l.callers > 0 {
			m.after(0.1, func() { m.call(l) })
		}
	}
}

func (m *machine) end(j *job) {
	l, o := j.load, Outcome{Cold: j.load.cold}
	if j.hold != 0 && m.holds.Leave(j.hold) {
		m.holdEnds = m.now
	}
	if j.gated {
		m.gate.End(m.now, &j.Pass, o)
	}
	l.End(m.now, m.now-j.began, &j.Command, o)
	l.done, l.took = l.done+j.Work, append(l.took, m.now-j.arrived)
	if l.group != nil {
		m.call(l.group[m.random.IntN(len(l.group))])
	} else if l.callers > 0 {
		m.call(l)
	}
}

func (m *machine) tick() {
	var usages []*Usage
	for _, l := range m.loads {
		l.Sample(m.now)
		usages = append(usages, &l.Usage)
	}
	m.signals.Drained = m.gate.Drained()
	m.verdict = m.store.Tick(m.now, usages, m.signals)
	m.signals.RunQueueDelay = 0
	for _, l := range m.loads {
		l.Apply(&m.verdict)
	}
	m.gate.Apply(m.now, &m.verdict)
}

// compute lets the processors work for one slot.
func (m *machine) compute() {
	if m.holdEnds > 0 && m.now >= m.holdEnds {
		m.holds.End(m.now)
		m.holdEnds, m.runnable, m.held = 0, append(m.runnable, m.held...), nil
	}
	m.signals.RunQueueDelay += float64(max(0, len(m.runnable)-m.cpus)) / m.capacity() * slot / Tick
	for n, free := len(m.runnable), m.cpus; n > 0 && free > 0 && !m.stalled; n-- {
		j := m.runnable[0]
		m.runnable = m.runnable[1:]
		if j.givesWay && m.holdEnds > 0 {
			m.held = append(m.held, j)
			continue
		}
		free, j.left = free-1, j.left-1
		if j.left > 0 {
			m.runnable = append(m.runnable, j)
		} else {
			m.after(roundTrip+j.load.distance, func() { m.end(j) })
		}
	}
}

// run lets spans of time pass, and keeps the results of the last.
func (m *machine) run(spans ...float64) {
	for _, span := range spans {
		for _, l := range m.loads {
			l.done, l.waited, l.refused, l.took = 0, 0, 0, l.took[:0]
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
	if m.slots%int(Tick/slot) == 0 {
		m.tick()
	}
	decided, _ := m.gate.Advance(m.now, nil)
	for _, p := range decided {
		m.follow(m.waiting[p])
		delete(m.waiting, p)
	}
	m.compute()
}
