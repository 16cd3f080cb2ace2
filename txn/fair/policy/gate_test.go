package policy

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
)

func verdictOf(mode Mode, care float64) *Verdict {
	return &Verdict{Mode: mode, Care: care, base: 0.001, target: 0.01, floor: 16, smallest: 16, portion: 1}
}

// advanceGate returns the commands that Gate.Advance starts or refuses.
func advanceGate(g *Gate, now float64) (decided []*Pass, next float64) {
	next = g.Advance(now, func(p *Pass) { decided = append(decided, p) })
	return decided, next
}

// I4 and I5, for any order of arrivals, ends, cancellations and verdicts.
func TestGateDecidesAboutEveryCommand(t *testing.T) {
	verdicts := []*Verdict{verdictOf(Open, 0), verdictOf(Shared, 0), verdictOf(Guarded, 1), verdictOf(Guarded, 0.2)}
	rapid.Check(t, func(t *rapid.T) {
		g, now, next := Gate{Processors: 2}, 1.0, math.Inf(1)
		var live []*Pass
		waitingSince := map[*Pass]float64{}
		advance := func() {
			var decided []*Pass
			if decided, next = advanceGate(&g, now); next <= now {
				t.Fatalf("Advance at %v wants to be called at %v", now, next)
			}
			for _, p := range decided {
				since, waits := waitingSince[p]
				limit := waitMax
				if p.Continues {
					limit = stepWaitMax
				} else if p.Kind == BackgroundStep {
					limit = BackgroundWaitMax
				}
				if !waits || now-since > limit+1e-9 || p.State == Waiting || p.State == Refused && (p.Continues || p.Kind == BackgroundStep) {
					t.Fatalf("%+v after %v s; it was waiting: %t", p, now-since, waits)
				}
				delete(waitingSince, p)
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
		g.Apply(now, verdicts[2])
		for range 80 {
			switch n := rapid.IntRange(0, 1000).Draw(t, "n"); rapid.IntRange(0, 7).Draw(t, "step") {
			case 0:
				pass(float64(n) / 4000)
			case 1:
				g.Apply(now, verdicts[n%len(verdicts)])
			case 2, 3:
				if len(live) > 0 {
					i := n % len(live)
					g.End(now, live[i], Outcome{Failed: n%7 == 0, Cold: n%11 == 0})
					delete(waitingSince, live[i])
					live = slices.Delete(live, i, i+1)
				}
			default:
				p := &Pass{Tenant: proto.TenantID(n % 3), Weight: float64(1 + n%3),
					Command: Command{Range: proto.RangeID(n % 2), Work: float64(1 + n%13), Kind: Kind(n / 7 % 4), Continues: n%5 == 0}}
				if g.Arrive(now, p, 2); p.State == Waiting {
					waitingSince[p] = now
				} else if p.State == Refused && (p.Continues || p.Kind == BackgroundStep) {
					t.Fatalf("%+v was refused", p)
				}
				live = append(live, p)
			}
			advance()
		}
		if pass(waitMax + jitter); g.Waits() || len(waitingSince) > 0 {
			t.Fatal("commands still wait")
		}
		for _, p := range live {
			g.End(now, p, Outcome{})
		}
		for _, w := range g.windows {
			if w.commands != 0 || w.running != 0 {
				t.Fatalf("an idle window has %+v", w)
			}
		}
	})
}

func TestCommandThatLeavesTheQueueCostsItsTenantNoTurn(t *testing.T) {
	g := Gate{Processors: 2}
	g.Apply(1, verdictOf(Guarded, 1))
	arrive := func(tenant proto.TenantID, work float64) *Pass {
		p := &Pass{Tenant: tenant, Weight: 1, Command: Command{Work: work}}
		g.Arrive(1, p, math.Inf(1))
		return p
	}
	running, large := arrive(1, 16), arrive(2, 1000)
	if g.End(1, large, Outcome{}); large.State != Waiting || g.Waits() {
		t.Fatalf("the command has the state %d, and commands wait: %t", large.State, g.Waits())
	}
	_, small := arrive(1, 16), arrive(2, 1)
	g.End(1, running, Outcome{})
	if decided, _ := advanceGate(&g, 1); !slices.Equal(decided, []*Pass{small}) || small.State != Running {
		t.Errorf("the next turn went to %+v", decided)
	}
}
