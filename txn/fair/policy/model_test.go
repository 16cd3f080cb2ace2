package policy_test

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// machine describes the hardware that all stores of a model share. A command waits for a core in order of arrival, uses
// it for its work, and then needs a round of replication.
type machine struct {
	cores       int
	tenantCores int     // the cores that one load can use at a time; 0: all
	capacity    float64 // work per second of all cores
	roundTrip   float64
}

func small() machine { return machine{cores: 2, capacity: 20_000, roundTrip: 0.0009} }
func large() machine { return machine{cores: 16, capacity: 160_000, roundTrip: 0.0009} }

// model runs stores and callers in virtual time.
type model struct {
	machine
	now     float64
	events  events
	random  *rand.Rand
	freeAt  []float64 // by core
	stores  []*store
	weights map[proto.TenantID]float64
	stalled proto.RangeID  // its commands fail after a second
	shed    proto.TenantID // the node sheds its calls
	debt    float64        // hidden work that compactions have still to do
}

type event struct {
	at float64
	do func()
}

type events []event

func (e events) Len() int           { return len(e) }
func (e events) Less(i, j int) bool { return e[i].at < e[j].at }
func (e events) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)        { *e = append(*e, x.(event)) }
func (e *events) Pop() (x any)      { x, *e = (*e)[len(*e)-1], (*e)[:len(*e)-1]; return x }

type store struct {
	policy.Store
	accounts      []*account
	verdict       policy.Verdict
	observing     [policy.Kinds]bool
	runQueueDelay float64
}

type account struct {
	policy.Tenant
	id     proto.TenantID
	wakeAt float64
}

func newModel(hardware machine, stores int) *model {
	m := &model{machine: hardware, now: 1000, random: rand.New(rand.NewPCG(1, 2)), freeAt: make([]float64, hardware.cores),
		weights: map[proto.TenantID]float64{}}
	for range stores {
		m.stores = append(m.stores, &store{})
	}
	m.tick()
	m.compact()
	return m
}

func (m *model) after(d float64, do func()) { heap.Push(&m.events, event{m.now + d, do}) }

func (m *model) run(seconds float64) {
	end := m.now + seconds
	for m.events[0].at <= end {
		e := heap.Pop(&m.events).(event)
		m.now = e.at
		e.do()
	}
	m.now = end
}

func (m *model) tick() {
	m.after(policy.Tick, m.tick)
	for i, s := range m.stores {
		var usages []policy.Usage
		for _, a := range s.accounts {
			u := a.Sample(m.now)
			u.Tenant, u.Weight, u.Shed = a.id, max(1, m.weights[a.id]), a.id == m.shed
			usages = append(usages, u)
		}
		s.verdict = s.Tick(m.now, usages, s.runQueueDelay)
		for j, a := range s.accounts {
			a.SetLimit(s.LimitOf(&usages[j]))
			m.advance(a)
		}
		for _, other := range m.stores {
			if r := s.verdict.Report; r != nil && other != s {
				m.after(0.002, func() { other.Hear(m.now, proto.StoreID(i), *r, 1) })
			}
		}
	}
}

// compact does the hidden work on one core, in steps of 10 ms, once that of a second has gathered.
func (m *model) compact() {
	var step func()
	step = func() {
		if work := m.capacity / float64(m.cores) / 100; m.debt > 0 {
			m.debt -= work
			m.after(m.useCore(work, 0), step)
		} else {
			m.after(0.01, m.compact)
		}
	}
	if m.debt < m.capacity/float64(m.cores) {
		m.after(0.01, m.compact)
	} else {
		step()
	}
}

// useCore gives work to the first of so many cores that becomes free, and returns the time until it is done.
func (m *model) useCore(work float64, cores int) float64 {
	if cores == 0 {
		cores = m.cores
	}
	i := slices.Index(m.freeAt[:cores], slices.Min(m.freeAt[:cores]))
	m.freeAt[i] = max(m.freeAt[i], m.now) + work*float64(m.cores)/m.capacity
	return m.freeAt[i] - m.now
}

func (m *model) advance(a *account) {
	if !a.Waits() {
		return
	}
	decided, next := a.Advance(m.now, nil)
	for _, w := range decided {
		w.Owner.(func())()
	}
	if !math.IsInf(next, 1) && (a.wakeAt <= m.now || next < a.wakeAt) {
		a.wakeAt = next
		m.after(next-m.now+0.0005*m.random.Float64(), func() { m.advance(a) }) // timers are late
	}
}

// load is the callers of a tenant on one store.
type load struct {
	tenant  proto.TenantID
	store   int
	callers int
	pause   float64        // between two calls of a caller
	rate    float64        // if not 0, calls begin at this rate, however long they take
	command policy.Command // default: a small put
	steps   int            // commands that continue each call

	account *account
	stopped bool
	result
}

// result is what a load has achieved since since.
type result struct {
	since, work     float64
	took            []float64
	waited, refused int
	longestWait     float64
}

func (l *load) perSecond(m *model) float64 { return l.work / (m.now - l.since) }

func (l *load) p99() float64 {
	slices.Sort(l.took)
	return l.took[len(l.took)*99/100]
}

// measure runs the model, and leaves in each load what it has achieved meanwhile.
func (m *model) measure(seconds float64, loads ...*load) {
	for _, l := range loads {
		l.result = result{since: m.now}
	}
	m.run(seconds)
}

func (m *model) start(l load) *load {
	s := m.stores[l.store]
	at := slices.IndexFunc(s.accounts, func(a *account) bool { return a.id == l.tenant })
	if at < 0 {
		at, s.accounts = len(s.accounts), append(s.accounts, &account{id: l.tenant})
	}
	if l.account, l.since = s.accounts[at], m.now; l.command.Work == 0 {
		l.command.Work, l.command.Kind = 1, policy.SmallWrite
	}
	var repeat func()
	repeat = func() {
		switch {
		case l.stopped:
		case l.rate > 0:
			m.call(&l, m.now, 0, func() {})
			m.after(m.random.ExpFloat64()/l.rate, repeat)
		default:
			m.call(&l, m.now, 0, func() { m.after(l.pause+0.0001, repeat) })
		}
	}
	for range max(1, l.callers) {
		m.after(0.01*m.random.Float64(), repeat)
	}
	return &l
}

// call makes a step of a call that began at the given time, and then the remaining ones.
func (m *model) call(l *load, began float64, step int, then func()) {
	s, a, c, arrived := m.stores[l.store], l.account, l.command, m.now
	c.Continues = step > 0
	refused := func() {
		l.refused++
		m.after(0.1, then)
	}
	execute := func(k policy.Ticket) {
		l.longestWait = max(l.longestWait, m.now-arrived)
		observed := c.Kind != policy.Other && a.Light(m.now) && !s.observing[c.Kind]
		s.observing[c.Kind] = s.observing[c.Kind] || observed
		fails := m.stalled != 0 && c.Range == m.stalled
		m.after(m.duration(l, fails), func() {
			if observed {
				if s.observing[c.Kind] = false; !fails && a.Light(m.now) {
					s.Observe(m.now, &a.Tenant, &k)
				}
			}
			a.End(m.now, &k, policy.Outcome{Failed: fails})
			m.advance(a)
			switch {
			case fails:
				then()
			case step < l.steps:
				m.after(0.0001, func() { m.call(l, began, step+1, then) })
			default:
				l.work, l.took = l.work+c.Work*float64(1+l.steps), append(l.took, m.now-began)
				then()
			}
		})
	}
	switch k, w, state := a.Arrive(m.now, c, math.Inf(1)); state {
	case policy.Started:
		execute(k)
	case policy.Refused:
		refused()
	default:
		l.waited++
		w.Owner = func() {
			if w.State == policy.Started {
				execute(w.Ticket)
			} else {
				refused()
			}
		}
		m.advance(a)
	}
}

// duration returns how long a command takes that begins now.
func (m *model) duration(l *load, fails bool) float64 {
	c, cores := l.command, 0
	switch {
	case fails:
		return 1
	case c.Kind == policy.SmallRead:
		return 0.00001 // it waits for a core before and after it is timed
	case l.callers > 8:
		cores = m.tenantCores
	}
	m.debt += c.Hidden
	took := m.useCore(c.Work-c.Hidden, cores) + m.roundTrip*(0.7+0.3*m.random.ExpFloat64())
	if m.random.IntN(70) == 0 {
		took += 0.004 * m.random.ExpFloat64() // a slow sync
	}
	return took
}
