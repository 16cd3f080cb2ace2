package recovery

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// mendBatchBytes is the size at which a batch of repairs is written.
const mendBatchBytes = 4 << 20

// mender repairs rows on the stores of their pieces, and updates the pieces' sizes.
type mender struct {
	pieces  []*piece
	tenants tenants
	now     proto.Timestamp // above all stored timestamps
	batches map[*store]*storage.Batch
}

// from returns the piece with an engine key, and all later ones.
func (m *mender) from(engineKey []byte) []*piece {
	return m.pieces[sort.Search(len(m.pieces)-1, func(i int) bool { return keys.Compare(engineKey, keys.Data(m.pieces[i].End)) < 0 }):]
}

// write is mvcc.Mending.Write.
func (m *mender) write(engineKey, value []byte, deltaBytes int64) error {
	p := m.from(engineKey)[0]
	if m.batches[p.store] == nil {
		m.batches[p.store] = &storage.Batch{}
	}
	b := m.batches[p.store]
	if p.Bytes += deltaBytes; value == nil {
		b.Delete(engineKey)
	} else {
		b.Set(engineKey, value)
	}
	if b.SizeBytes() < mendBatchBytes {
		return nil
	}
	return m.flush()
}

func (m *mender) flush() (err error) {
	for st, b := range m.batches {
		err = errors.Join(err, st.e.Commit(b, false))
	}
	clear(m.batches)
	return err
}

// each is mvcc.IndexMending.Each.
func (m *mender) each(ctx context.Context, start, end []byte, visit func(k, v []byte) error) error {
	for _, p := range m.from(keys.Data(start)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if len(p.End) == 0 || bytes.Compare(end, p.End) <= 0 {
			return p.store.each(start, end, visit)
		}
		if err := p.store.each(start, p.End, visit); err != nil {
			return err
		}
		start = p.End
	}
	return nil
}

// mendStreams makes broken streams valid.
func (m *mender) mendStreams(broken []*mvcc.BrokenStream) error {
	for _, b := range broken {
		err := b.Mend(mvcc.Mending{Now: m.now, KeepForever: m.tenants[b.Tenant].KeepMs != 0, Write: m.write,
			Draw: func(b []byte) { _, _ = rand.Read(b) }}) // Read never fails
		if err != nil {
			return err
		}
	}
	return m.flush()
}

// IndexRepairs counts the entries that a recovery has changed in the index of conversations.
type IndexRepairs struct{ Added, Dropped int64 }

// mendIndex makes each tenant's index of conversations agree with its streams (I5), which must be valid.
func (m *mender) mendIndex(ctx context.Context, cfg *Config) (IndexRepairs, error) {
	index := &mvcc.IndexMending{Now: m.now, Write: m.write,
		Each: func(start, end []byte, visit func(k, v []byte) error) error { return m.each(ctx, start, end, visit) }}
	for i, t := range slices.Sorted(maps.Keys(m.tenants)) {
		if t == keys.InternalTenant || !m.tenants.complete(t) {
			continue
		}
		cfg.report("checking inboxes", int64(i), int64(len(m.tenants)))
		for _, pass := range []func(proto.TenantID) error{index.DropStale, index.AddMissing} {
			if err := errors.Join(pass(t), m.flush()); err != nil {
				return IndexRepairs{}, fmt.Errorf("rebuild the inboxes of tenant %s: %w", m.tenants[t].Name, err)
			}
		}
	}
	return IndexRepairs{index.Added, index.Dropped}, nil
}
