// Package age encrypts a stopped cluster's data again, as if it had been written over a year.
//
// A reader has to derive the subkey of each value, or find it in a cache. Data that a benchmark has just loaded has hardly any
// subkeys, so it is cheaper to read than a real history. Rewrite runs the steps of a key rotation on the stores' files, and gives
// each value the subkey of its time. Keys, timestamps and sizes stay the same, so an unchanged binary serves the result.
package age

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Year is the time over which the values are spread.
const Year = 365 * 24 * time.Hour

// Config says what to rewrite.
type Config struct {
	Keyfile string
	Stores  []string // the data directories, each of which has all ranges
	Tenants []proto.TenantID
	// Length returns the number of a stream's records. They are spread evenly over the year, and other values at random.
	Length func(stream string) (uint64, error)
	// SubkeyAge is how long a node seals with one subkey. With Year, the data has as few subkeys as new data.
	SubkeyAge time.Duration
}

// Result counts what Rewrite has encrypted.
type Result struct{ Records, Subkeys uint64 }

// Rewrite writes the same new envelopes to all stores, and compacts the old ones away. After an error, the stores are unusable.
func Rewrite(ctx context.Context, c Config) (r Result, err error) {
	keyfile, err := encryption.LoadKeyfile(c.Keyfile)
	if err != nil {
		return r, err
	}
	codec, err := encryption.NewCodec()
	if err != nil {
		return r, err
	}
	var stores []engine.Engine
	for _, dir := range c.Stores {
		e, openErr := engine.OpenPebble(dir, engine.Options{ScrubDelay: Year})
		if openErr != nil {
			return r, openErr
		}
		defer func() { err = errors.Join(err, e.Close()) }()
		stores = append(stores, e)
	}
	records, err := readTenants(ctx, stores[0], keyfile)
	if err != nil {
		return r, fmt.Errorf("read the tenants' keys: %w", err)
	}
	for _, id := range c.Tenants {
		s := newSealer(c, func() (*encryption.Domain, error) {
			return encryption.Unlock(ctx, keyfile, records[id].GetKeys(), encryption.Options{Codec: codec})
		})
		if err := rewriteTenant(ctx, stores, id, s); err != nil {
			return r, fmt.Errorf("tenant %d: %w", id, err)
		}
		r.Records, r.Subkeys = r.Records+s.records, r.Subkeys+uint64(len(s.domains))
	}
	var all engine.Span
	all.Start, all.End = keys.DataSpan(keys.TenantPrefix(proto.SystemTenant), nil)
	var compactions errgroup.Group
	for _, e := range stores {
		compactions.Go(func() error {
			_, err := e.Compact(ctx, all, false)
			return err
		})
	}
	return r, errors.Join(compactions.Wait(), ctx.Err())
}

// rewriteTenant alternates between the two steps of a rotation: one finds the next values, and one reseals them.
func rewriteTenant(ctx context.Context, stores []engine.Engine, id proto.TenantID, s *sealer) error {
	for req := (&internalpb.ResealRequest{From: keys.Data(keys.TenantPrefix(id)), Dek: s.ActiveDEK()}); len(req.From) > 0; {
		res, err := evaluate(stores[0], id, s, req)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if len(req.Last) > 0 {
			if err := replace(stores, res.Batch); err != nil {
				return err
			}
		}
		resp := mvcc.AnswerOf[*internalpb.ResealResponse](res.Response)
		req.From, req.Last = resp.Next, resp.Last
	}
	return nil
}

// replace commits a batch to all stores. A replica that lags would later overwrite it from its log, so each must have the rows.
func replace(stores []engine.Engine, b *storage.Batch) error {
	for i, e := range stores {
		it, err := e.NewIter(storage.IterOptions{})
		if err != nil {
			return err
		}
		for op := range b.Ops {
			var found []byte
			if it.SeekGE(op.Key) {
				found, _ = it.Item()
			}
			if !bytes.Equal(found, op.Key) {
				return errors.Join(fmt.Errorf("store %d lacks the row %q: load the data again", i+1, op.Key), it.Close())
			}
		}
		if err := errors.Join(it.Close(), e.Commit(b, false)); err != nil {
			return err
		}
	}
	return nil
}
