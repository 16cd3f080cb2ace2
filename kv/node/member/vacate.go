package member

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// vacancies remembers for which tenants that have left this store its tables were compacted. A compaction may take
// longer than a call, so runVacancies does them.
type vacancies struct {
	wake chan struct{} // capacity 1: a compaction may be due

	mu    sync.Mutex
	asked map[proto.TenantID]uint64 // the compactions that are due, with VacateRequest.Changes
	done  map[proto.TenantID]uint64
}

func newVacancies() *vacancies {
	return &vacancies{wake: make(chan struct{}, 1), asked: map[proto.TenantID]uint64{}, done: map[proto.TenantID]uint64{}}
}

// Vacate implements internalpb.RangesServer. It deletes nothing: replicas do that when they learn of their removal.
func (s *rangesServer) Vacate(_ context.Context, req *internalpb.VacateRequest) (*internalpb.VacateResponse, error) {
	t, v := proto.TenantID(req.Tenant), s.vacancies
	holds, err := s.holds(t)
	if err != nil {
		return nil, rpcerr.Encode(fmt.Errorf("look for rows of tenant %d: %w", t, err))
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if holds {
		delete(v.asked, t)
		delete(v.done, t)
		return &internalpb.VacateResponse{}, nil
	}
	if changes, ok := v.done[t]; ok && changes == req.Changes {
		return &internalpb.VacateResponse{Done: true}, nil
	}
	v.asked[t] = req.Changes
	wait.Signal(v.wake)
	return &internalpb.VacateResponse{}, nil
}

// holds reports whether the store has a row of a tenant, or a replica that could get one.
func (s *rangesServer) holds(t proto.TenantID) (holds bool, err error) {
	s.store.Statuses(func(st *replica.Status) bool {
		if st.Descriptor != nil {
			_, _, holds = keys.Clip(t, st.Descriptor.Start, st.Descriptor.End)
		}
		return !holds
	})
	if holds {
		return true, nil
	}
	view := s.store.NewView()
	defer func() { err = errors.Join(err, view.Close()) }()
	for lower, upper := range keys.EngineSpans(keys.TenantSpan(t)) {
		it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		if err != nil {
			return false, err
		}
		holds = it.SeekGE(lower)
		if err := it.Close(); holds || err != nil {
			return holds, err
		}
	}
	return false, nil
}

// runVacancies purges the keys of the tenants that Vacate was asked about, until ctx ends. It also purges the Raft
// logs, which include those of the removed replicas.
func (m *Member) runVacancies(ctx context.Context) error {
	v := m.ranges.vacancies
	for m.cfg.Wait.Await(ctx, v.wake) == nil {
		v.mu.Lock()
		asked := maps.Clone(v.asked)
		v.mu.Unlock()
		for _, t := range slices.Sorted(maps.Keys(asked)) {
			var data, journal, logs engine.Span
			journal.Start, journal.End = keys.JournalSpan(keys.TenantSpan(t))
			data.Start, data.End = keys.DataSpan(keys.TenantSpan(t))
			logs.Start, logs.End = keys.AllLocal()
			err := m.cfg.Engine.Purge(ctx, data, journal, logs)
			if err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn("the tables of a tenant that has left were not compacted", "tenant", uint32(t), "error", err)
			}
			v.mu.Lock()
			if changes, ok := v.asked[t]; ok && changes == asked[t] && err == nil {
				delete(v.asked, t)
				v.done[t] = changes
			}
			v.mu.Unlock()
		}
	}
	return nil
}
