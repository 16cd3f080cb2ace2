package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/vipkv/vipkv/chaos/measure"
)

// compare measures a cell on both systems, in alternating windows.
func (b *bench) compare(ctx context.Context, c cell) (result, error) {
	r := result{Cell: c.String(), cell: c}
	if c.name == spread && !b.isSpread {
		// split passes positions from 0 to defaultKeys. Scale them to account numbers.
		account := func(i int) string { return accountName(i * accounts / defaultKeys) }
		if err := b.split(ctx, spreadRanges, account); err != nil {
			return r, err
		}
		b.isSpread = true
	}
	if err := b.warmCaches(ctx, c); err != nil {
		return r, err
	}
	// Give both systems the same random seeds. Each caller consumes a seed, and filling the two systems may have taken
	// different numbers of callers.
	b.baseline.nextSeed = b.vipkv.nextSeed
	for _, s := range measure.Alternate(b.windows, b.vipkv, b.baseline) {
		m := meter{servers: s.pids, all: slices.Concat(b.vipkv.pids, b.baseline.pids), dir: filepath.Dir(s.data[0])}
		f, err := c.measure(ctx, s, m, b.window)
		if err != nil {
			return r, err
		}
		if s == b.vipkv {
			r.VIPKV = append(r.VIPKV, f)
		} else {
			r.Peer = append(r.Peer, f)
		}
	}
	return r, nil
}

// warmCaches reads each key once from both systems before a workload that consists mostly of gets. The windows are too
// short to warm the caches by themselves. warmCaches does nothing if the previous cell has left the caches warm. It
// also does nothing if -keys is above its default, because the keys may then not fit into memory.
func (b *bench) warmCaches(ctx context.Context, c cell) error {
	wasWarm := b.isWarm
	b.isWarm = c.name == "get" || c.name == "95/5"
	if wasWarm || !b.isWarm || b.vipkv.keys > defaultKeys {
		return nil
	}
	read := func(w *caller, i int) error {
		_, err := w.Get(ctx, keyName(i))
		return err
	}
	return errors.Join(b.vipkv.forEach(ctx, b.vipkv.keys, fillers, read),
		b.baseline.forEach(ctx, b.baseline.keys, fillers, read))
}

// checkBalances fails if transfers have changed the sum of all accounts.
func (b *bench) checkBalances(ctx context.Context) error {
	const page = 1000
	for _, s := range []*cluster{b.vipkv, b.baseline} {
		sum := 0
		for at := 0; at < accounts; at += page {
			values, err := s.stores[0].Scan(ctx, accountName(at), accountName(at+page))
			if err != nil {
				return err
			}
			for _, v := range values {
				n, err := strconv.Atoi(string(v))
				if err != nil {
					return fmt.Errorf("parse a balance in %s: %w", s.name, err)
				}
				sum += n
			}
		}
		if sum != accounts*initialBalance {
			return fmt.Errorf("%s: balances add up to %d, not %d", s.name, sum, accounts*initialBalance)
		}
	}
	return nil
}

// close closes the clients and kills the nodes.
func (b *bench) close() (err error) {
	for _, s := range []*cluster{b.vipkv, b.baseline} {
		if s == nil {
			continue
		}
		for _, client := range s.stores {
			err = errors.Join(err, client.Close())
		}
		err = errors.Join(err, s.close())
	}
	return err
}
