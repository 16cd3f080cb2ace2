package fair

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

func TestOnlyAccountsOfIdleTenantsAreDropped(t *testing.T) {
	const idle, inFlight, rare = 1, 2, 3
	now := time.Hour
	s := New(Config{Clock: func() time.Duration { return now }})
	admit := func(tenant proto.TenantID) Ticket {
		ticket, err := s.Admit(t.Context(), tenant, policy.Command{Work: 1})
		if err != nil {
			t.Fatal(err)
		}
		return ticket
	}
	kept := func(ticket Ticket) bool {
		a, _ := s.accounts.Load(ticket.account.tenant)
		return a == ticket.account
	}
	ofIdle, ofInFlight, ofRare := admit(idle), admit(inFlight), admit(rare)
	ofIdle.Done(policy.Outcome{})
	ofRare.Done(policy.Outcome{})
	for passed := time.Second; passed <= 3*accountLife; passed += time.Second {
		now += time.Second
		if s.tickIfDue(now); passed%(accountLife-time.Second) == 0 {
			ticket := admit(rare)
			ticket.Done(policy.Outcome{})
		}
		if !kept(ofInFlight) || !kept(ofRare) || passed <= accountLife && !kept(ofIdle) {
			t.Fatalf("after %v, the accounts are kept: idle %t, in flight %t, rare %t", passed, kept(ofIdle), kept(ofInFlight), kept(ofRare))
		}
	}
	if kept(ofIdle) {
		t.Errorf("an account is kept after %v without a command", 3*accountLife)
	}
}

// A command in a dropped or unlisted account would be invisible to the ticks, and its tenant could never become loud.
func TestCommandsThatRaceWithSweepsAreCounted(t *testing.T) {
	var now atomic.Int64 // each reading is so much later that the next tick sweeps
	s := New(Config{Clock: func() time.Duration { return time.Duration(now.Add(int64(accountLife))) }})
	var callers sync.WaitGroup
	for i := range 8 {
		callers.Go(func() {
			tenant := proto.TenantID(1 + i/2)
			for range 2000 {
				ticket, err := s.Admit(t.Context(), tenant, policy.Command{Work: 1})
				if err != nil {
					t.Error(err)
					return
				}
				s.mu.Lock()
				current, _ := s.accounts.Load(tenant)
				counted := current == ticket.account && slices.Contains(s.mu.listed, ticket.account)
				s.mu.Unlock()
				if ticket.Done(policy.Outcome{}); !counted {
					t.Errorf("no tick sees the command of tenant %d", tenant)
					return
				}
			}
		})
	}
	callers.Wait()
}
