package shed

import (
	"container/heap"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// tenant is the state of a tenant that has had calls lately.
type tenant struct {
	id      proto.TenantID
	weight  float64
	running int // places of the calls that count towards the limit
	waiting int

	lanes  map[laneKey]*lane // those with waiting calls
	rota   []*lane           // the same, in the order of their next turns
	tag    float64           // the virtual time of its next turn; see turns.clock
	heapAt int               // its place in turns.tenants while it has waiting calls

	usual [kinds]float64 // moving averages of the times of its served calls
	// greedy is true if it is being shed, and asks for more than an equal share of what the node serves.
	greedy      bool
	loud        bool // see quietCalls
	reservation policy.Reservation
	demand
}

// laneKey names a lane within a tenant.
type laneKey struct {
	user   string
	window *Window
}

func laneOf(c *Call) laneKey {
	if c.User != "" {
		return laneKey{user: c.User}
	}
	return laneKey{window: c.Window}
}

// lane has waiting calls, in order of arrival.
type lane struct {
	key   laneKey
	calls []*Call
}

// turns holds the waiting calls, and knows which is next.
type turns struct {
	tenants tenantHeap // those with waiting calls
	// clock is the tag of the last tenant that had a turn. A turn adds 1/weight to a tenant's tag. Tags decide between
	// tenants that have equally many running calls, as when there are more tenants than the limit.
	clock float64

	running, waiting int // of all tenants
	// The weights of the tenants with running or waiting calls, and of those with waiting ones.
	activeWeight, waitingWeight float64
	starved                     int // tenants with waiting calls and no running one
}

// change adds to a tenant's running and waiting calls.
func (q *turns) change(t *tenant, running, waiting int) {
	queued := t.waiting > 0
	q.count(t, -1)
	t.running, t.waiting = t.running+running, t.waiting+waiting
	q.count(t, 1)
	if q.running, q.waiting = q.running+running, q.waiting+waiting; q.running+q.waiting == 0 {
		q.activeWeight, q.waitingWeight = 0, 0 // rounding errors must not add up
	}
	switch {
	case queued && t.waiting == 0:
		heap.Remove(&q.tenants, t.heapAt)
	case queued:
		heap.Fix(&q.tenants, t.heapAt)
	case t.waiting > 0:
		if t.tag = max(t.tag, q.clock-1); t.greedy { // any other may go before the present round
			t.tag = max(t.tag, q.clock)
		}
		heap.Push(&q.tenants, t)
	}
}

// count adds a tenant to the sums, or takes it out if sign is -1.
func (q *turns) count(t *tenant, sign int) {
	if t.running+t.waiting > 0 {
		q.activeWeight += float64(sign) * t.weight
	}
	if t.waiting > 0 {
		q.waitingWeight += float64(sign) * t.weight
		if t.running == 0 {
			q.starved += sign
		}
	}
}

func (q *turns) setWeight(t *tenant, weight float64) {
	q.count(t, -1)
	t.weight = weight
	q.count(t, 1)
	q.change(t, 0, 0)
}

// share returns the tenant's part of a limit.
func (q *turns) share(t *tenant, limit float64) float64 {
	all := q.activeWeight
	if t.running+t.waiting == 0 {
		all += t.weight
	}
	return limit * t.weight / max(all, t.weight)
}

// ahead estimates how many calls would start before c, if it were queued now.
func (q *turns) ahead(c *Call, limit float64) float64 {
	t := c.tenant
	own, lanes := 0, len(t.rota)+1
	if l := t.lanes[laneOf(c)]; l != nil {
		own, lanes = len(l.calls), lanes-1
	}
	inTenant := float64(min(t.waiting, (own+1)*lanes-1))
	if t.running == 0 && t.waiting == 0 || float64(t.running)+inTenant*float64(c.places()) < q.share(t, limit) {
		return float64(q.starved) + inTenant
	}
	return min(float64(q.waiting), (inTenant+1)*q.waitingWeight/t.weight)
}

func (q *turns) push(c *Call) {
	t, key := c.tenant, laneOf(c)
	l := t.lanes[key]
	if l == nil {
		if l = (&lane{key: key}); t.lanes == nil {
			t.lanes = map[laneKey]*lane{}
		}
		t.lanes[key], t.rota = l, append(t.rota, l)
	}
	l.calls = append(l.calls, c)
	q.change(t, 0, 1)
}

// pop removes the tenant's next call.
func (q *turns) pop(t *tenant) *Call {
	l := t.rota[0]
	c := l.calls[0]
	l.calls[0], l.calls = nil, l.calls[1:]
	if t.rota[0], t.rota = nil, t.rota[1:]; len(l.calls) > 0 {
		t.rota = append(t.rota, l)
	} else {
		delete(t.lanes, l.key)
	}
	q.clock = max(q.clock, t.tag)
	t.tag = q.clock + 1/t.weight
	q.change(t, 0, -1)
	return c
}

// remove removes the tenant's waiting calls for which leaves returns true.
func (q *turns) remove(t *tenant, leaves func(*Call) bool) {
	removed := 0
	t.rota = slices.DeleteFunc(t.rota, func(l *lane) bool {
		before := len(l.calls)
		l.calls = slices.DeleteFunc(l.calls, leaves)
		if removed += before - len(l.calls); len(l.calls) == 0 {
			delete(t.lanes, l.key)
		}
		return len(l.calls) == 0
	})
	q.change(t, 0, -removed)
}

// tenantHeap has the tenant with the fewest running calls for its weight on top. It implements heap.Interface.
type tenantHeap []*tenant

func (h tenantHeap) Len() int { return len(h) }

func (h tenantHeap) Less(i, j int) bool {
	a, b := float64(h[i].running)*h[j].weight, float64(h[j].running)*h[i].weight
	return a < b || a == b && h[i].tag < h[j].tag
}

func (h tenantHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapAt, h[j].heapAt = i, j
}

func (h *tenantHeap) Push(t any) {
	t.(*tenant).heapAt = len(*h)
	*h = append(*h, t.(*tenant))
}

func (h *tenantHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return t
}
