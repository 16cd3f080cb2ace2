package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	watchWindows  = 3 // for each side of a cell
	watchRate     = 1000
	roomWatchers  = 1000
	idleWatches   = 100_000
	catchUpKeys   = 2_000_000
	catchUpEvery  = 10 // one key in ten changes
	watchValueLen = 32 // of the keys to catch up on
	putCallers    = 64
)

// watchable is a client of VIPKV or etcd that can watch.
type watchable interface {
	database
	// Follow returns once a watch on a prefix of keys has begun. It passes each new value to f, until ctx ends.
	Follow(ctx context.Context, prefix string, f func(value []byte)) error
}

// side is one side of a comparison. It measures one window, and returns one figure for each row.
type side func(ctx context.Context) ([]float64, error)

// row is a figure of a comparison, with the ratio of the first side to the second that it should reach.
type row struct {
	name   string
	target float64
	atMost bool
}

// compareWatches measures the cells of watches. Each lasts a few seconds for each side.
func (b *bench) compareWatches(ctx context.Context) error {
	systems := func(measure func(context.Context, *cluster) ([]float64, error)) [2]side {
		return [2]side{
			func(ctx context.Context) ([]float64, error) { return measure(ctx, b.vipkv) },
			func(ctx context.Context) ([]float64, error) { return measure(ctx, b.baseline) },
		}
	}
	fmt.Printf("\n%-58s %10s %10s %6s %7s\n", "watches", "first", "second", "ratio", "target")
	err := compareSides(ctx, watchWindows, systems(b.deliveryTime),
		row{"write to delivery at 1,000/s, p50 ms: VIPKV, etcd", 1, true}, row{"write to delivery at 1,000/s, p99 ms: VIPKV, etcd", 1, true})
	if err == nil {
		err = compareSides(ctx, watchWindows, systems(b.fanOut), row{"deliveries/s to 1,000 watchers: VIPKV, etcd", 2, false})
	}
	if err == nil {
		err = compareSides(ctx, watchWindows, [2]side{b.putsBeside(1), b.putsBeside(0)}, row{"puts/s: with a watch on all, without", 0.8, false})
	}
	if err == nil {
		err = compareSides(ctx, watchWindows, [2]side{b.putsBeside(idleWatches), b.putsBeside(0)},
			row{"puts/s: with 100,000 idle watches, without", 0.95, false})
	}
	if err == nil {
		err = b.compareCatchUp(ctx)
	}
	return err
}

// compareSides measures two sides in turn, and prints the means.
func compareSides(ctx context.Context, windows int, sides [2]side, rows ...row) error {
	var results [2][][]float64
	for _, i := range measure.Alternate(windows, 0, 1) {
		window, cancel := context.WithTimeout(ctx, time.Minute)
		got, err := sides[i](window)
		if cancel(); err != nil {
			return fmt.Errorf("%s: %w", rows[0].name, err)
		}
		results[i] = append(results[i], got)
	}
	for n, r := range rows {
		figure := func(window []float64) float64 { return window[n] }
		first, second := measure.Mean(results[0], figure), measure.Mean(results[1], figure)
		t := target{figure: rate, ratio: r.target}
		if r.atMost {
			t.figure = p50
		}
		ratio := first / second
		fmt.Printf("%-58s %10.2f %10.2f %6.2f %7.2f %s\n", r.name, first, second, ratio, r.target, t.verdict(ratio))
	}
	return nil
}

func (c *cluster) watchable(i int) watchable { return c.stores[i%len(c.stores)].(watchable) }

// await returns when a counter has reached n.
func await(ctx context.Context, counter *atomic.Int64, n int64) error {
	for counter.Load() < n {
		if (wait.Real{}).Sleep(ctx, time.Millisecond) != nil {
			return fmt.Errorf("only %d of %d changes have arrived", counter.Load(), n)
		}
	}
	return nil
}

// deliveryTime writes at a fixed rate, and returns the median and the 99th percentile of the time until a watch has it.
func (b *bench) deliveryTime(ctx context.Context, c *cluster) ([]float64, error) {
	var deliveries measure.Tally
	began, arrived := time.Now(), new(atomic.Int64)
	err := c.watchable(1).Follow(ctx, keyPrefix+"timed/", func(value []byte) {
		deliveries.Record(time.Since(began)-time.Duration(binary.BigEndian.Uint64(value)), nil)
		arrived.Add(1)
	})
	if err != nil {
		return nil, err
	}
	puts := measure.Load{Rate: watchRate}.Run(ctx, b.window, func(ctx context.Context, call measure.Call) error {
		value := make([]byte, valueBytes)
		binary.BigEndian.PutUint64(value, uint64(time.Since(began)))
		return c.watchable(0).Put(ctx, fmt.Sprint(keyPrefix, "timed/", call.N), value)
	})
	if err := errors.Join(puts.Err, await(ctx, arrived, int64(puts.Served))); err != nil {
		return nil, err
	}
	return []float64{deliveries.Millis(.5), deliveries.Millis(.99)}, nil
}

// putFor makes callers put keys below a prefix for one window, and returns the number of puts.
func (b *bench) putFor(ctx context.Context, c *cluster, prefix string, callers int) (int64, error) {
	values := make([][]byte, callers)
	for i := range values {
		values[i] = c.newCaller().value()
	}
	puts := measure.Load{Callers: callers}.Run(ctx, b.window, func(ctx context.Context, call measure.Call) error {
		return c.watchable(call.Caller).Put(ctx, fmt.Sprintf("%s%08d", prefix, call.N), values[call.Caller])
	})
	return int64(puts.Served), errors.Join(puts.Err, ctx.Err())
}

// fanOut returns the deliveries a second to the watchers of one room, which share the clients. Its messages are keys,
// because etcd has no streams.
func (b *bench) fanOut(ctx context.Context, c *cluster) ([]float64, error) {
	const room, writers = keyPrefix + "room/", 4
	var arrived atomic.Int64
	for i := range roomWatchers {
		if err := c.watchable(i).Follow(ctx, room, func([]byte) { arrived.Add(1) }); err != nil {
			return nil, err
		}
	}
	began := time.Now()
	puts, err := b.putFor(ctx, c, room, writers)
	if err == nil {
		err = await(ctx, &arrived, puts*roomWatchers)
	}
	return []float64{float64(arrived.Load()) / time.Since(began).Seconds()}, err
}

// putsBeside returns the side that measures VIPKV's puts beside a number of watches. A single one is on all keys.
// Others are on keys that lie among the written ones, but are not written.
func (b *bench) putsBeside(watches int) side {
	return func(ctx context.Context) ([]float64, error) {
		const prefix = keyPrefix + "put/"
		_ = wait.Real{}.Sleep(ctx, time.Second) // the previous window's watches end
		var arrived atomic.Int64
		var starters sync.WaitGroup
		errs := make([]error, min(watches, 256))
		for first := range errs {
			starters.Go(func() {
				for i := first; i < watches && errs[first] == nil; i += len(errs) {
					watched := fmt.Sprintf("%s%08d/idle", prefix, i)
					if watches == 1 {
						watched = ""
					}
					errs[first] = b.vipkv.watchable(i).Follow(ctx, watched, func([]byte) { arrived.Add(1) })
				}
			})
		}
		starters.Wait()
		began := time.Now()
		puts, err := b.putFor(ctx, b.vipkv, prefix, putCallers)
		if err = errors.Join(append(errs, err)...); err == nil && watches == 1 {
			err = await(ctx, &arrived, puts)
		}
		return []float64{float64(puts) / time.Since(began).Seconds()}, err
	}
}
