package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

const (
	scanKeys    = 100 // number of keys that the workload "scan" reads at once
	pageRecords = 50  // number of records that the workload "latest" reads at once
	// spread is the name of a workload. It is like "transfer", but VIPKV's accounts are first split into spreadRanges
	// ranges.
	spread       = "spread"
	spreadRanges = 30
)

// caller runs the operations of one goroutine.
type caller struct {
	store
	keys   int // see cluster.keys
	rand   *rand.Rand
	source *rand.ChaCha8 // the source of rand
}

// newCaller returns a caller with a seed that c has not used before, so that a window does not find its keys in caches
// that an earlier window has filled. All clusters use the same sequence of seeds.
func (c *cluster) newCaller() *caller {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(c.nextSeed))
	source := rand.NewChaCha8(seed)
	w := &caller{keys: c.keys, rand: rand.New(source), source: source}
	if len(c.stores) > 0 { // the chat workload has its own clients
		w.store = c.stores[c.nextSeed%len(c.stores)]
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

// operation is the function that a caller repeats.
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

func put(ctx context.Context, c *caller) error {
	return c.Put(ctx, keyName(c.rand.IntN(c.keys)), c.value())
}

func get(ctx context.Context, c *caller) error {
	value, err := c.Get(ctx, keyName(c.rand.IntN(c.keys)))
	return checkLength(err, len(value), valueBytes)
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
	values, err := c.Scan(ctx, keyName(first), keyName(first+scanKeys))
	return checkLength(err, len(values), scanKeys)
}

func transfer(ctx context.Context, c *caller) error {
	from := c.rand.IntN(accounts)
	to := (from + 1 + c.rand.IntN(accounts-1)) % accounts
	return c.Transfer(ctx, accountName(from), accountName(to))
}

// appendOne appends one record. It avoids the streams that the workload "latest" reads.
func appendOne(ctx context.Context, c *caller) error {
	const appendStreams = 100_000
	return c.Append(ctx, streamName(streams+c.rand.IntN(appendStreams)), c.value())
}

func latest(ctx context.Context, c *caller) error {
	records, err := c.Latest(ctx, streamName(c.rand.IntN(streams)), pageRecords)
	return checkLength(err, len(records), pageRecords)
}

// checkLength returns err if it is not nil. Otherwise it fails if the length of an answer, have, differs from want.
func checkLength(err error, have, want int) error {
	if err == nil && have != want {
		err = fmt.Errorf("the answer has length %d, expected %d", have, want)
	}
	return err
}
