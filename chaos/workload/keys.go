package workload

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// base implements Workload for operations on keys that are replaced from time to time (see rotating). Workloads with
// more state embed it.
type base struct {
	Options // newBase fills in Clients and Tenants
	name    string
	// prefix is the prefix of the workload's values and of most of its keys: Options.Prefix followed by the workload's
	// name.
	prefix     string
	valueCount int // number of unique values generated so far
	keys       []*rotating
	draw       func(r *rand.Rand, slot int) history.Op // generates the operations for Draw
}

// newBase returns a workload with the given number of clients for each tenant. o.Clients, if set, overrides the total
// number of clients. If no tenants are given, the workload uses o.Tenant.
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

// Setup implements Workload for workloads that need no setup.
func (b *base) Setup() []history.Op { return nil }

// Ended implements Workload. It counts the writes of unknown outcome on each current key.
func (b *base) Ended(op *history.Op) {
	for _, k := range b.keys {
		if op.Type == history.Info && op.Writes() && op.Tenant == k.tenant && op.Key == k.current() {
			k.unknowns++
		}
	}
}

// Final implements Workload. It reads the current and all earlier keys of each rotating key.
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

// Once in readerWriteOneIn operations, a reader (see mustRead) acts like the other clients and may write.
const readerWriteOneIn = 16

// mustRead reports whether the client with index slot must read this time. size is the number of clients that share a
// key. In a group of three or more, the last client is a reader: it almost always reads. Readers are needed to detect
// stale reads. A writing client quickly notices that a deposed leader cannot commit, and moves to another node. A
// reader stays with the deposed leader for as long as that leader answers.
func mustRead(r *rand.Rand, slot, size int) bool {
	return size > 2 && slot%size == size-1 && r.IntN(readerWriteOneIn) > 0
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

// newKey adds a rotating key. read is the kind of operation that reads the whole key, such as history.Set for a set.
// This kind also determines after how many operations the key is replaced.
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

// keyForRead counts a read and returns the current key. A read never replaces the key. Otherwise readers would move on
// to an empty key while the writers are still blocked at a deposed leader, and a stale read of the old key would go
// undetected.
func (r *rotating) keyForRead() string {
	r.ops++
	return r.current()
}

// Once in oldReadOneIn calls, pick chooses among all generations instead of returning the current key.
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
func (r *rotating) keys() (keys []string) {
	for generation := range r.generation + 1 {
		keys = append(keys, r.key(generation))
	}
	return keys
}

// SplitKeys returns the keys at which to split a tenant's ranges, so that transactions involve several ranges. prefix
// is the Options.Prefix of the workloads.
func SplitKeys(prefix string) [][]byte {
	return [][]byte{[]byte(prefix + "f"), []byte(prefix + "t")}
}

// spread returns key number i of a group of keys. After the prefix, the keys start with a, m and z in turn. Once the
// ranges are split at SplitKeys, consecutive keys are therefore in different ranges.
func spread(prefix, group string, i int) string {
	return fmt.Sprintf("%s%c/%s/%d", prefix, "amz"[i%3], group, i)
}
