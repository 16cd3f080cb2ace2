package shed

import (
	"container/heap"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// machine describes a node. Its calls pass one resource in order of arrival, and then wait for a time that needs none.
type machine struct {
	capacity float64 // calls per second
	isCPU    bool    // the resource is the CPU, whose queue the node can see; otherwise it is a disk
	distance float64 // the time of the network
	sync     float64 // if not 0, calls end together at multiples of this time
}

var (
	smallMachine = machine{capacity: 2400, isCPU: true, distance: 0.002}
	largeMachine = machine{capacity: 16_000, isCPU: true, distance: 0.001}
	slowDisk     = machine{capacity: 1000, distance: 0.002, sync: 0.05}
	farApart     = machine{capacity: 4000, isCPU: true, distance: 0.16}
	heavyCalls   = machine{capacity: 100, isCPU: true, distance: 0.002}
)

// refusalCost is the part of a call's CPU that its refusal takes.
const refusalCost = 0.05

// source is a load of one tenant, and what became of it since the last reset.
type source struct {
	tenant   proto.TenantID
	user     string
	rate     float64 // of calls that do not wait for each other
	callers  int     // that wait for their answers
	deadline float64
	bytes    int
	stalled  bool      // its calls never end
	clients  []*client // none: its calls come without a window

	served, shed, late int
	took               []float64
}

func (s *source) p99() float64 {
	slices.Sort(s.took)
	return s.took[len(s.took)*99/100]
}

// client has a window, and a stack of calls that wait for it.
type client struct {
	window   Window
	inFlight int
	waiting  []*request
}

type request struct {
	Call
	source    *source
	client    *client
	due       float64
	isWaiting bool // its caller makes the next call when it ends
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
func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// model is a Node on a machine, in virtual time.
type model struct {
	machine
	node     *Node
	weights  map[proto.TenantID]float64
	reserved map[proto.TenantID]float64
	random   *rand.Rand
	now      float64
	freeAt   float64 // when the resource has done what it was given
	events   events
	sources  []*source
	requests map[*Call]*request // those that wait at the node
	most     int                // calls at the node at one time
}

func newModel(m machine) *model {
	w := &model{machine: m, weights: map[proto.TenantID]float64{}, random: rand.New(rand.NewPCG(1, 2)), now: 100,
		requests: map[*Call]*request{}}
	w.node = NewNode(func(t proto.TenantID) float64 { return max(w.weights[t], 1) }, func(t proto.TenantID) float64 { return w.reserved[t] })
	var tick func()
	tick = func() {
		var runQueueDelay float64
		if w.isCPU {
			runQueueDelay = max(0, w.freeAt-w.now) / 10
		}
		w.node.Tick(w.now, runQueueDelay)
		w.advance()
		w.after(Tick, tick)
	}
	tick()
	return w
}

func (w *model) after(d float64, do func()) { heap.Push(&w.events, event{w.now + d, do}) }

// run resets the sources' counts, and lets time pass.
func (w *model) run(seconds float64) {
	for _, s := range w.sources {
		s.served, s.shed, s.late, s.took = 0, 0, 0, nil
	}
	end := w.now + seconds
	for w.events[0].at < end {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	w.now = end
}

func newClients(n int) (clients []*client) {
	for range n {
		clients = append(clients, &client{})
	}
	return clients
}

// add starts a load. Its rate may be changed later.
func (w *model) add(s source) *source {
	w.sources = append(w.sources, &s)
	for range s.callers {
		w.call(&s, true)
	}
	var next func()
	next = func() {
		if s.rate > 0 {
			w.call(&s, false)
		}
		w.after(w.random.ExpFloat64()/max(s.rate, 1), next)
	}
	w.after(0, next)
	return &s
}

func (w *model) call(s *source, isWaiting bool) {
	r := &request{Call: Call{Tenant: s.tenant, User: s.user, Writes: true, Bytes: s.bytes}, source: s, due: w.now, isWaiting: isWaiting}
	if len(s.clients) == 0 {
		w.arrive(r)
		return
	}
	r.client = s.clients[w.random.IntN(len(s.clients))]
	r.Window, r.client.waiting = &r.client.window, append(r.client.waiting, r)
	w.send(r.client)
}

// send sheds a client's oldest calls, and sends its newest.
func (w *model) send(c *client) {
	for len(c.waiting) > 0 && c.waiting[0].due+c.waiting[0].source.deadline-w.now < 0.5 {
		c.waiting[0].source.shed++
		c.waiting = c.waiting[1:]
	}
	for len(c.waiting) > 0 && (c.window.Size() == 0 || c.inFlight < c.window.Size()) && c.inFlight < windowMax {
		r := c.waiting[len(c.waiting)-1]
		c.waiting, c.inFlight = c.waiting[:len(c.waiting)-1], c.inFlight+1
		w.after(0.0005, func() { w.arrive(r) })
	}
}

func (w *model) arrive(r *request) {
	r.Left = r.due + r.source.deadline - w.now
	if w.node.For(&r.Call).Arrive(w.now, &r.Call); r.State == policy.Waiting {
		w.requests[&r.Call] = r
		w.advance()
	} else {
		w.decided(r)
	}
	w.most = max(w.most, w.node.turns.running+w.node.turns.waiting)
}

func (w *model) advance() {
	var decided []*Call
	w.node.Advance(w.now, func(c *Call) { decided = append(decided, c) })
	for _, c := range decided {
		r := w.requests[c]
		delete(w.requests, c)
		w.decided(r)
	}
}

func (w *model) decided(r *request) {
	left := r.due + r.source.deadline - w.now
	switch {
	case r.State == policy.Refused:
		if r.source.shed++; w.isCPU {
			w.freeAt = max(w.freeAt, w.now) + refusalCost/w.capacity
		}
		w.after(0.1, func() { w.leave(r) })
	case r.source.stalled:
		w.after(left, func() { w.end(r, false) })
	default:
		w.freeAt = max(w.freeAt, w.now) + 1/w.capacity
		endAt := w.freeAt + w.distance
		if w.sync > 0 {
			endAt = math.Ceil(endAt/w.sync+1) * w.sync
		}
		inTime := endAt-w.now <= left
		w.after(min(endAt-w.now, left), func() { w.end(r, inTime) })
	}
}

func (w *model) end(r *request, served bool) {
	if w.node.For(&r.Call).End(w.now, &r.Call, served); served {
		r.source.served, r.source.took = r.source.served+1, append(r.source.took, w.now-r.due)
	} else {
		r.source.late++
	}
	w.advance()
	w.leave(r)
}

func (w *model) leave(r *request) {
	if r.client != nil {
		r.client.inFlight--
		w.send(r.client)
	}
	if r.isWaiting {
		w.call(r.source, true)
	}
}

// addTenants starts equal loads of n tenants, from the tenant 100 on. The rate and the callers are those of all together.
func (w *model) addTenants(n int, s source) (all []*source) {
	s.rate, s.callers = s.rate/float64(n), s.callers/n
	for i := range n {
		s.tenant = proto.TenantID(100 + i)
		all = append(all, w.add(s))
	}
	return all
}

func total(sources []*source) (sum source) {
	for _, s := range sources {
		sum.served, sum.shed, sum.late = sum.served+s.served, sum.shed+s.shed, sum.late+s.late
	}
	return sum
}
