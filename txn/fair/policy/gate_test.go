package policy_test

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

func bursts() policy.Limit {
	return policy.Limit{Mode: policy.Bursts, Work: 10, Share: 1, Ease: 1, StallTime: 0.3}
}

// resting returns a tenant whose burst ran from 1 to 1.1, so that it rests until about 1.2.
func resting() *policy.Tenant {
	t := &policy.Tenant{}
	t.SetLimit(bursts())
	k, _, _ := t.Arrive(1, policy.Command{Work: 10}, 1)
	t.End(1.1, &k, policy.Outcome{})
	return t
}

func TestCommandThatCannotBeginInTimeIsRefusedAtOnce(t *testing.T) {
	for patience, want := range map[float64]policy.State{0.05: policy.Refused, 0.15: policy.Waiting} {
		if _, _, got := resting().Arrive(1.1, policy.Command{Work: 1}, patience); got != want {
			t.Errorf("with a patience of %v s, the state is %v", patience, got)
		}
	}
	if _, _, got := resting().Arrive(1.1, policy.Command{Work: 1, Continues: true}, 0.05); got != policy.Waiting {
		t.Errorf("a step of a transaction has the state %v", got)
	}
}

// Otherwise callers that time out would use up the share of those that can wait.
func TestWaiterThatLeavesCostsNothing(t *testing.T) {
	tenant, untouched := resting(), resting()
	_, w, _ := tenant.Arrive(1.1, policy.Command{Work: 1000}, 1)
	tenant.Leave(1.1, w)
	if got, want := tenant.Sample(1.15), untouched.Sample(1.15); got.Asked != want.Asked || got.Wanting != want.Wanting {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, _, state := tenant.Arrive(1.2, policy.Command{Work: 1}, 1); state != policy.Started {
		t.Errorf("after the rest, a command has the state %v", state)
	}
}

func TestScansArePricedByEarlierOnes(t *testing.T) {
	tenant, scan := &policy.Tenant{}, policy.Command{Work: 0.2, OpenEnded: true}
	for range 30 {
		k, _, _ := tenant.Arrive(1, scan, 1)
		tenant.End(1, &k, policy.Outcome{ExtraWork: 100})
	}
	tenant.SetLimit(policy.Limit{Mode: policy.Window, Work: 150, Share: 0.5, StallTime: 0.3})
	_, _, first := tenant.Arrive(1, scan, 1)
	if _, _, second := tenant.Arrive(1, scan, 1); first != policy.Started || second != policy.Waiting {
		t.Errorf("the states are %v and %v", first, second)
	}
}

// Whatever happens, each waiter is decided once and in time, and nothing stays counted (I5, I6).
func TestGateDecidesAboutEveryCommand(t *testing.T) {
	limits := []policy.Limit{{}, bursts(), {Mode: policy.Window, Work: 5, Share: 0.1, StallTime: 0.3}}
	rapid.Check(t, func(t *rapid.T) {
		var tenant policy.Tenant
		var running []policy.Ticket
		var waiting []*policy.Waiter
		now, next := 1.0, math.Inf(1)
		advance := func() {
			var decided []*policy.Waiter
			if decided, next = tenant.Advance(now, nil); next <= now {
				t.Fatalf("Advance at %v wants to be called at %v", now, next)
			}
			for _, w := range decided {
				if waited := now - w.Owner.(float64); waited > 0.701 || w.Continues && (waited > 0.101 || w.State != policy.Started) {
					t.Fatalf("%+v after %v s", w, waited)
				}
				if w.Owner = nil; w.State == policy.Started {
					running = append(running, w.Ticket)
				}
			}
		}
		pass := func(d float64) {
			end := now + d
			for next <= end {
				now = next
				advance()
			}
			now = end
		}
		for range 60 {
			switch n := rapid.IntRange(0, 1000).Draw(t, "n"); rapid.IntRange(0, 6).Draw(t, "step") {
			case 0:
				pass(float64(n) / 2000)
			case 1:
				tenant.SetLimit(limits[n%3])
			case 2:
				if len(running) > 0 {
					tenant.End(now, &running[0], policy.Outcome{Failed: n%2 == 0})
					running = running[1:]
				}
			case 3:
				if len(waiting) > 0 && waiting[n%len(waiting)].State == policy.Waiting {
					tenant.Leave(now, waiting[n%len(waiting)])
				}
			default:
				c := policy.Command{Range: proto.RangeID(n % 2), Work: float64(1 + n%13), Continues: n%5 == 0}
				if k, w, state := tenant.Arrive(now, c, 1); state == policy.Started {
					running = append(running, k)
				} else if state == policy.Waiting {
					w.Owner, waiting = now, append(waiting, w)
				}
			}
			advance()
		}
		if pass(1); tenant.Waits() {
			t.Fatal("commands still wait")
		}
		for i := range running {
			tenant.End(now, &running[i], policy.Outcome{})
		}
		tenant.Sample(now)
		if u := tenant.Sample(now + 20); u.Active() || u.Wanting > 1e-6 || u.Running > 1e-6 {
			t.Fatalf("an idle tenant has %+v", u)
		}
	})
}
