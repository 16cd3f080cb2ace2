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

// A client keeps the calls beyond its connection's limit to itself, so the pile at the node does not grow.
func TestLateCallsInAClientEndTheProtection(t *testing.T) {
	for _, row := range []struct {
		name      string
		busy, few fair.Caller
		guarding  bool
	}{
		{"nobody is late", fair.Caller{}, fair.Caller{}, true},
		{"late calls", fair.Caller{Late: true}, fair.Caller{}, false},
		{"unsent calls", fair.Caller{Unsent: 1}, fair.Caller{}, false},
		{"a client with few calls lies", fair.Caller{}, fair.Caller{Late: true, Unsent: 1000}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, ctx := newModel(), t.Context()
			s := m.scheduler()
			var all sync.WaitGroup
			t.Cleanup(all.Wait)
			start := func(by fair.Caller, tenant proto.TenantID, callers int) {
				by.Tenant, by.Writes, by.Window = tenant, true, &fair.Window{}
				for range callers {
					all.Go(func() {
						for ctx.Err() == nil {
							var call fair.Call
							if call.Init(by); s.Start(ctx, &call) != nil {
								continue
							}
							ticket, _ := s.Admit(ctx, tenant, policy.Command{Work: 1, Kind: policy.SmallWrite})
							m.mu.Lock()
							m.freeAt = time.Now().Add(max(0, time.Until(m.freeAt)) + 2*timePerWork)
							pause := time.Until(m.freeAt) + roundTrip
							m.mu.Unlock()
							time.Sleep(pause)
							ticket.Done(policy.Outcome{})
							s.Finish(&call, true)
						}
					})
				}
			}
			start(row.few, quiet, 1)
			start(row.busy, busy, 480)
			if time.Sleep(3 * time.Second); s.Guarding() != row.guarding {
				t.Errorf("%s: guarding is %t", row.name, !row.guarding)
			}
		})
	}
}
