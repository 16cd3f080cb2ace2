package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
)

const (
	scanKeys    = 100
	pageRecords = 50
	// spread is the workload "transfer" after the accounts of VIPKV were split into spreadRanges ranges.
	spread       = "spread"
	spreadRanges = 30
)

// caller runs the operations of one goroutine.
type caller struct {
	store
	keys   int // see cluster.keys
	rand   *rand.Rand
	source *rand.ChaCha8 // the source of rand

	latencies []float64 // milliseconds
	completed int       // operations that succeeded before the window ended
	failed    int
	lastErr   error // the error of the most recent failed operation
}

// newCaller returns a caller with a seed that c has not used before, so that a window does not find its keys in caches
// that an earlier window has filled. All clusters use the same sequence of seeds.
func (c *cluster) newCaller() *caller {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(c.nextSeed))
	source := rand.NewChaCha8(seed)
	w := &caller{
		store: c.stores[c.nextSeed%len(c.stores)], keys: c.keys,
		rand: rand.New(source), source: source,
	}
	c.nextSeed++
	return w
}

// value returns new random bytes, so that not even a batch of values compresses.
func (c *caller) value() []byte {
	value := make([]byte, valueBytes)
	_, _ = c.source.Read(value) // never fails
	return value
}

// operation is what a caller repeats.
type operation func(context.Context, *caller) error

// workload is an operation with a name.
type workload struct {
	name string
	do   operation
}

func workloads() []workload {
	return []workload{
		{"put", put}, {"get", get}, {"50/50", mix(50)}, {"95/5", mix(95)}, {"scan", scan},
		{"transfer", transfer}, {"append", appendOne}, {"latest", latest},
		{spread, transfer}, // must run last: its splits would affect the other workloads
	}
}

// needsDatabase reports whether w calls more than Put and Get.
func (w workload) needsDatabase() bool {
	return !slices.Contains([]string{"put", "get", "50/50", "95/5"}, w.name)
}

func put(ctx context.Context, c *caller) error {
	return c.Put(ctx, keyName(c.rand.IntN(c.keys)), c.value())
}

func get(ctx context.Context, c *caller) error {
	value, err := c.Get(ctx, keyName(c.rand.IntN(c.keys)))
	return expect(err, len(value), valueBytes)
}

// mix returns an operation that randomly does a get or a put. gets is the percentage of gets.
func mix(gets int) operation {
	return func(ctx context.Context, c *caller) error {
		if c.rand.IntN(100) < gets {
			return get(ctx, c)
		}
		return put(ctx, c)
	}
}

func scan(ctx context.Context, c *caller) error {
	first := c.rand.IntN(c.keys - scanKeys)
	values, err := c.store.(database).Scan(ctx, keyName(first), keyName(first+scanKeys))
	return expect(err, len(values), scanKeys)
}

func transfer(ctx context.Context, c *caller) error {
	from := c.rand.IntN(accounts)
	to := (from + 1 + c.rand.IntN(accounts-1)) % accounts
	return c.store.(database).Transfer(ctx, accountName(from), accountName(to))
}

// appendOne appends one record. It avoids the streams that the workload "latest" reads.
func appendOne(ctx context.Context, c *caller) error {
	return c.store.(database).Append(ctx, streamName(streams+c.rand.IntN(keys)), c.value())
}

func latest(ctx context.Context, c *caller) error {
	records, err := c.store.(database).Latest(ctx, streamName(c.rand.IntN(streams)), pageRecords)
	return expect(err, len(records), pageRecords)
}

// expect returns err, or an error if an answer is incomplete.
func expect(err error, have, want int) error {
	if err == nil && have != want {
		err = fmt.Errorf("incomplete answer: %d, expected %d", have, want)
	}
	return err
}
