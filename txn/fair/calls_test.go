package fair_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

// The crowd's calls come to one node, and those of the quiet tenant to another, which passes them on.
func TestCrowdYieldsToAQuietTenantOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newModel(), t.Context()
		calm, crowded := m.scheduler(), m.scheduler()
		var all sync.WaitGroup
		t.Cleanup(all.Wait)
		var last time.Duration // of the quiet tenant's calls
		start := func(s *fair.Scheduler, tenant proto.TenantID) {
			all.Go(func() {
				for ctx.Err() == nil {
					var call fair.Call
					call.Init(fair.Caller{Tenant: tenant, Writes: true})
					began := time.Now()
					if s.Start(ctx, &call) != nil {
						continue
					}
					ticket, _ := crowded.Admit(ctx, tenant, policy.Command{Work: 1, Kind: policy.SmallWrite})
					m.mu.Lock()
					m.freeAt = time.Now().Add(max(0, time.Until(m.freeAt)) + 2*timePerWork)
					pause := time.Until(m.freeAt) + roundTrip
					m.mu.Unlock()
					time.Sleep(pause)
					ticket.Done(policy.Outcome{})
					if s.Finish(&call, true); tenant == quiet {
						m.mu.Lock()
						last = time.Since(began)
						m.mu.Unlock()
					}
				}
			})
		}
		for i := range 12 {
			m.weight[proto.TenantID(10+i)] = 1
		}
		start(calm, quiet)
		for i := range 480 {
			start(crowded, proto.TenantID(10+i%12))
		}
		repeat(t, 50*time.Millisecond, 50*time.Millisecond, func() { exchange(calm, crowded) })
		time.Sleep(5 * time.Second)
		m.mu.Lock()
		defer m.mu.Unlock()
		if last > 20*time.Millisecond {
			t.Errorf("a call of the quiet tenant takes %v", last)
		}
	})
}
