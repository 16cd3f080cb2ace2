package policy

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// runWork is how much of a tenant's work leaves the queue in a row, so that it shares a log entry and a message to the client.
const runWork = 16

// flow has the waiting commands of one tenant in one window.
type flow struct {
	steps, fresh []*Pass // those that continue transactions, and the others, in order of arrival
	work         float64 // of both
	tag          float64 // the virtual time of its next turn
}

func (f *flow) waits() bool { return len(f.steps)+len(f.fresh) > 0 }

// next returns the queue whose first command goes next.
func (f *flow) next() *[]*Pass {
	if len(f.steps) > 0 {
		return &f.steps
	}
	return &f.fresh
}

// window limits the work in flight, and orders the waiting commands by start-time fair queueing.
type window struct {
	size       float64
	running    float64 // the work that counts
	commands   int     // that count
	done, rate float64 // the work since the last tick, and its moving average per second

	flows   map[proto.TenantID]*flow
	backlog []*flow // those that wait
	clock   float64 // the tag of the last turn
}

func (w *window) flow(t proto.TenantID) *flow {
	f := w.flows[t]
	if f == nil {
		if w.flows == nil {
			w.flows = map[proto.TenantID]*flow{}
		}
		f = &flow{}
		w.flows[t] = f
	}
	if !f.waits() { // an idle tenant saves one run, so it goes before those that always wait
		f.tag, f.work = max(f.tag, w.clock-runWork), 0
	}
	return f
}

func (w *window) push(p *Pass) {
	f := w.flow(p.Tenant)
	if !f.waits() {
		w.backlog = append(w.backlog, f)
	}
	f.work += p.Work
	if p.Continues {
		f.steps = append(f.steps, p)
	} else {
		f.fresh = append(f.fresh, p)
	}
	p.window = w
}

// first returns the flow whose turn it is.
func (w *window) first() *flow {
	return slices.MinFunc(w.backlog, func(a, b *flow) int { return cmp.Compare(a.tag, b.tag) })
}

// pop removes the next command of a flow.
func (w *window) pop(f *flow) {
	q := f.next()
	f.work -= (*q)[0].Work
	(*q)[0], *q = nil, (*q)[1:]
	w.unlistIfEmpty(f)
}

// remove removes the commands of a flow for which leaves returns true.
func (w *window) remove(f *flow, leaves func(*Pass) bool) {
	counted := func(p *Pass) bool {
		left := leaves(p)
		if left {
			f.work -= p.Work
		}
		return left
	}
	f.steps, f.fresh = slices.DeleteFunc(f.steps, counted), slices.DeleteFunc(f.fresh, counted)
	w.unlistIfEmpty(f)
}

func (w *window) unlistIfEmpty(f *flow) {
	if !f.waits() {
		w.backlog = slices.DeleteFunc(w.backlog, func(other *flow) bool { return other == f })
	}
}
