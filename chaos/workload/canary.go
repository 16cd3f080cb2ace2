package workload

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// canaryScanLimit is the number of keys that a scan of the "canary" workload asks for.
const canaryScanLimit = 20

// newCanary makes a workload in which several tenants use the same keys and stream names, and must never see each
// other's data. Each tenant's operations are also checked as in the workloads "register", "set" and "streams".
func newCanary(o Options) Workload {
	if len(o.Tenants) == 0 {
		o.Tenants = []string{"a", "b"}
	}
	w, tenants := newBase("canary", o, groupSize, o.Tenants...), len(o.Tenants)
	registers := make([][]*rotating, tenants)
	var sets, streams []*rotating
	for t, name := range o.Tenants {
		for i := range w.Clients()/(tenants*groupSize) + 1 {
			registers[t] = append(registers[t], w.newKey(name, fmt.Sprint(w.prefix, "r", i), history.Read))
		}
		sets = append(sets, w.newKey(name, w.prefix+"s", history.Set))
		streams = append(streams, w.newKey(name, w.prefix+"t", history.Stream))
	}
	w.draw = func(r *rand.Rand, slot int) history.Op {
		t := slot % tenants
		switch register := registers[t][slot/(tenants*groupSize)]; r.IntN(12) {
		case 0, 1:
			return w.op(history.Read, register.keyForRead())
		case 2:
			return w.write(history.CAS, register.keyForWrite(), slot)
		case 3:
			return w.write(history.Write, register.keyForWrite(), slot)
		case 4, 5, 6:
			return w.write(history.Add, sets[t].keyForWrite(), slot)
		case 7:
			return w.op(history.Set, sets[t].pick(r))
		case 8, 9:
			return w.write(history.Append, streams[t].keyForWrite(), slot)
		case 10:
			return w.op(history.Stream, streams[t].pick(r))
		}
		// Scan the tenant's first or last keys, which are stored next to another tenant's keys.
		op := w.op(history.Scan, "")
		op.Limit, op.Backward = canaryScanLimit, r.IntN(2) == 0
		return op
	}
	return w
}
