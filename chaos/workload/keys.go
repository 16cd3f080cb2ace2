package workload

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/chaos/history"
)

// base holds the state and the default methods that every workload embeds.
type base struct {
	name   string
	tenant string // tenant of the operations
	// prefix begins all keys. It is the run's prefix followed by the workload's name.
	prefix  string
	clients int
	values  int // how many unique values were made
}

func newBase(name string, o Options, clients int) base {
	if o.Clients != 0 {
		clients = o.Clients
	}
	return base{name: name, tenant: o.Tenant, prefix: o.Prefix + name + "/", clients: clients}
}

// Name implements Workload.
func (b *base) Name() string { return b.name }

// Clients implements Workload.
func (b *base) Clients() int { return b.clients }

// Setup implements Workload for workloads without preparations.
func (b *base) Setup() []history.Op { return nil }

// Ended implements Workload for workloads that ignore results.
func (b *base) Ended(*history.Op) {}

func (b *base) op(kind history.Kind, key string) history.Op {
	return history.Op{Workload: b.name, Tenant: b.tenant, Kind: kind, Key: key}
}

// readerWrites is how often a reader writes: once in so many operations.
const readerWrites = 16

// onlyReads reports whether the client at place must read this time. In each group of clients that share a key, the
// last one is a reader. A writer soon notices that a leader can no longer commit, and tries another node; a reader
// stays with the old leader as long as it answers, and so detects stale reads.
func onlyReads(r *rand.Rand, place, group int) bool {
	return group > 2 && place%group == group-1 && r.IntN(readerWrites) > 0
}

func (b *base) tenants() []string { return []string{b.tenant} }

// value returns a value that is unique in this run.
func (b *base) value(place int) string {
	b.values++
	return fmt.Sprintf("%s%d.%d", b.prefix, place, b.values)
}

// reads returns one read of each key.
func (b *base) reads(kind history.Kind, keys []string) []history.Op {
	ops := make([]history.Op, len(keys))
	for i, k := range keys {
		ops[i] = b.op(kind, k)
	}
	return ops
}

// rotating is a key that is replaced by a new one after a number of operations. This bounds the work of checkers and
// the size of reads, which grow with the operations on one key.
type rotating struct {
	name     string
	opsMax   int // operations until the key is replaced
	infosMax int // writes of unknown outcome until the key is replaced

	// generation is the number of the current key. ops and infos count the operations and the writes of unknown outcome
	// on that key.
	generation, ops, infos int
}

// keyForWrite counts a write and returns its key. It replaces the key if a limit is reached.
func (r *rotating) keyForWrite() string {
	if r.ops >= r.opsMax || r.infos >= r.infosMax {
		r.generation, r.ops, r.infos = r.generation+1, 0, 0
	}
	r.ops++
	return r.key(r.generation)
}

// keyForRead counts a read and returns the current key. A read never replaces the key: otherwise readers would move on
// while a writer still waits for an old leader, and would miss stale data.
func (r *rotating) keyForRead() string {
	r.ops++
	return r.key(r.generation)
}

func (r *rotating) key(generation int) string { return fmt.Sprintf("%s-%d", r.name, generation) }

// ended counts the writes of unknown outcome.
func (r *rotating) ended(op *history.Op) {
	if op.Type == history.Info && op.Writes() && op.Key == r.key(r.generation) {
		r.infos++
	}
}

// keys returns the current key and all earlier ones.
func (r *rotating) keys() []string {
	keys := make([]string, r.generation+1)
	for i := range keys {
		keys[i] = r.key(i)
	}
	return keys
}

func allKeys(rs []rotating) (keys []string) {
	for i := range rs {
		keys = append(keys, rs[i].keys()...)
	}
	return keys
}

// groups is the base of workloads that divide their clients into small groups, each with one rotating key.
type groups struct {
	base
	size int          // clients of one key
	read history.Kind // the kind of operation that reads a key completely
	keys []rotating
}

// newGroups creates a workload with one copy of key for each group.
func newGroups(b base, size int, read history.Kind, key rotating) groups {
	g := groups{base: b, size: size, read: read}
	for i := range (g.clients + size - 1) / size {
		key := key
		key.name = fmt.Sprintf("%s%s%d", g.prefix, key.name, i)
		g.keys = append(g.keys, key)
	}
	return g
}

// of returns the key of the client at place.
func (g *groups) of(place int) *rotating { return &g.keys[place/g.size] }

// Ended implements Workload.
func (g *groups) Ended(op *history.Op) {
	for i := range g.keys {
		g.keys[i].ended(op)
	}
}

// Final implements Workload.
func (g *groups) Final() []history.Op { return g.reads(g.read, allKeys(g.keys)) }

// Borders returns the keys at which to split a tenant's ranges, so that the transactions of workloads with this
// Options.Prefix involve several ranges.
func Borders(prefix string) [][]byte { return [][]byte{[]byte(prefix + "f"), []byte(prefix + "t")} }

// spread returns key number i of a group. Consecutive keys lie on different sides of Borders.
func spread(prefix, group string, i int) string {
	return fmt.Sprintf("%s%c/%s/%d", prefix, "amz"[i%3], group, i)
}
