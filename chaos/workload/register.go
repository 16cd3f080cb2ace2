package workload

import (
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// These limits keep the check of a register fast: its search is exponential in the number of concurrent operations.
const (
	registerGroup = 3 // clients that share a register; at most 5
	registerOps   = 300
	// writes of unknown outcome until the key is replaced; those in flight may add more
	registerInfos = 3
)

// register: groups of clients read, write and compare-and-set one key at a time.
type register struct{ groups }

func newRegister(o Options) Workload {
	b := newBase("register", o, 4*registerGroup)
	return &register{newGroups(b, registerGroup, history.Read, registerKey(o))}
}

// registerKey returns the limits of a register's key.
func registerKey(o Options) rotating {
	return rotating{name: "r", opsMax: o.keyOps(registerOps), infosMax: registerInfos}
}

// Draw implements Workload.
func (w *register) Draw(r *rand.Rand, place int) history.Op {
	group := w.of(place)
	kind := []history.Kind{history.Read, history.Read, history.Write, history.CAS}[r.IntN(4)]
	if kind == history.Read || onlyReads(r, place, registerGroup) {
		return w.op(history.Read, group.keyForRead())
	}
	op := w.op(kind, group.keyForWrite())
	op.Arg = w.value(place)
	return op
}
