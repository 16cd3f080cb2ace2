package workload

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// base implements Workload for operations on rotating keys. Workloads with more state embed it.
type base struct {
	Options // with the number of clients and the tenants filled in
	name    string
	// prefix begins all keys. It is the run's prefix followed by the workload's name.
	prefix     string
	valueCount int // how many unique values were made
	keys       []*rotating
	draw       func(r *rand.Rand, slot int) history.Op
}

// newBase returns a workload with the given number of clients for each tenant. Without tenants it uses o.Tenant.
func newBase(name string, o Options, clients int, tenants ...string) *base {
	if o.Tenants = tenants; len(tenants) == 0 {
		o.Tenants = []string{o.Tenant}
	}
	o.Clients = cmp.Or(o.Clients, clients*len(o.Tenants))
	return &base{Options: o, name: name, prefix: o.Prefix + name + "/"}
}

// Name implements Workload.
func (b *base) Name() string { return b.name }

// Clients implements Workload.
func (b *base) Clients() int { return b.Options.Clients }

// Draw implements Workload. Clients are assigned to the tenants round robin.
func (b *base) Draw(r *rand.Rand, slot int) history.Op {
	op := b.draw(r, slot)
	op.Tenant = b.Tenants[slot%len(b.Tenants)]
	return op
}

// Setup implements Workload for workloads without preparations.
func (b *base) Setup() []history.Op { return nil }

// Ended implements Workload. It counts the writes of unknown outcome.
func (b *base) Ended(op *history.Op) {
	for _, k := range b.keys {
		if op.Type == history.Info && op.Writes() && op.Tenant == k.tenant && op.Key == k.current() {
			k.unknowns++
		}
	}
}

// Final implements Workload. It reads all generations of the rotating keys.
func (b *base) Final() []history.Op { return b.readAll(b.keys) }

func (b *base) readAll(keys []*rotating) (ops []history.Op) {
	for _, k := range keys {
		for _, key := range k.keys() {
			ops = append(ops, history.Op{Workload: b.name, Tenant: k.tenant, Kind: k.readKind, Key: key})
		}
	}
	return ops
}

func (b *base) tenants() []string { return b.Tenants }

func (b *base) op(kind history.Kind, key string) history.Op {
	return history.Op{Workload: b.name, Tenant: b.Tenant, Kind: kind, Key: key}
}

// write returns an operation that writes a value that is unique in this run.
func (b *base) write(kind history.Kind, key string, slot int) history.Op {
	op := b.op(kind, key)
	b.valueCount++
	op.Arg = fmt.Sprintf("%s%d.%d", b.prefix, slot, b.valueCount)
	return op
}

// readerWriteOneIn is how often a reader writes: once in so many operations.
const readerWriteOneIn = 16

// mustRead reports whether the client with index slot must read this time. In each group of clients that share a key,
// the last one is a reader. A writer soon notices that a leader can no longer commit, and tries another node; a reader
// stays with the old leader as long as it answers, and so detects stale reads.
func mustRead(r *rand.Rand, slot, group int) bool {
	return group > 2 && slot%group == group-1 && r.IntN(readerWriteOneIn) > 0
}

// rotating is a key that is replaced by a new one after a number of operations. This bounds the work of checkers and
// the size of reads, which grow with the operations on one key.
type rotating struct {
	tenant, name string
	readKind     history.Kind
	opsMax       int // operations until the key is replaced
	unknownsMax  int // writes of unknown outcome until the key is replaced

	// generation is the number of the current key. ops and unknowns count the operations and the writes of unknown
	// outcome on that key.
	generation, ops, unknowns int
}

// newKey adds a rotating key. The kind of operation that reads the whole key determines when the key is replaced.
func (b *base) newKey(tenant, name string, read history.Kind) *rotating {
	k := &rotating{tenant: tenant, name: name, readKind: read, unknownsMax: math.MaxInt}
	switch read {
	case history.Read: // the check of a register is exponential in the number of unknown outcomes
		k.opsMax, k.unknownsMax = 300, 3
	case history.Count: // each unknown outcome widens the range of valid sums
		k.opsMax, k.unknownsMax = 1000, 8
	case history.Set:
		k.opsMax = 500
	case history.Stream:
		k.opsMax = 1000
	case history.Txn: // an append rewrites its whole list
		k.opsMax = 120
	}
	k.opsMax = cmp.Or(b.KeyOps, k.opsMax)
	b.keys = append(b.keys, k)
	return k
}

// keyForWrite counts a write and returns its key. It replaces the key if a limit is reached.
func (r *rotating) keyForWrite() string {
	if r.ops >= r.opsMax || r.unknowns >= r.unknownsMax {
		r.generation, r.ops, r.unknowns = r.generation+1, 0, 0
	}
	r.ops++
	return r.current()
}

// keyForRead counts a read and returns the current key. A read never replaces the key: otherwise readers would move on
// while a writer still waits for an old leader, and would miss stale data.
func (r *rotating) keyForRead() string {
	r.ops++
	return r.current()
}

// oldReadOneIn is how rarely pick draws among all generations: once in so many calls.
const oldReadOneIn = 5

// pick returns the current key, or sometimes an earlier one.
func (r *rotating) pick(random *rand.Rand) string {
	if random.IntN(oldReadOneIn) == 0 {
		return r.key(random.IntN(r.generation + 1))
	}
	return r.current()
}

func (r *rotating) current() string { return r.key(r.generation) }

func (r *rotating) key(generation int) string { return fmt.Sprintf("%s-%d", r.name, generation) }

// keys returns the current key and all earlier ones.
func (r *rotating) keys() []string {
	keys := make([]string, r.generation+1)
	for i := range keys {
		keys[i] = r.key(i)
	}
	return keys
}

// SplitKeys returns the keys at which to split a tenant's ranges, so that the transactions of workloads whose
// Options.Prefix is p involve several ranges.
func SplitKeys(p string) [][]byte { return [][]byte{[]byte(p + "f"), []byte(p + "t")} }

// spread returns key number i of a group. Consecutive keys lie on different sides of SplitKeys.
func spread(prefix, group string, i int) string {
	return fmt.Sprintf("%s%c/%s/%d", prefix, "amz"[i%3], group, i)
}
