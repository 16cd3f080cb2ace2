package fair_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/txn/fair/policy"
)

func TestLoudWorkStopsUntilTheQuietCommandEndsOrTheHoldExpires(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{3 * time.Millisecond: 3 * time.Millisecond, time.Second: 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p, began := resting(t), time.Now()
			ticket, err := p.Admit(t.Context(), quiet, policy.Command{Work: 1})
			if p.Step(t.Context(), quiet); err != nil || !ticket.Urgent || time.Since(began) > 0 {
				t.Fatalf("the quiet command: %v after %v", err, time.Since(began))
			}
			time.AfterFunc(took, func() { ticket.Done(policy.Outcome{}) })
			if p.Step(t.Context(), busy); time.Since(began) != want {
				t.Errorf("beside a command of %v, a step takes %v", took, time.Since(began))
			}
			time.Sleep(took)
		})
	}
}

func TestHoldDoesNotWaitForItsOwnTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := resting(t)
		small, _ := p.Admit(t.Context(), quiet, policy.Command{Work: 1})
		defer small.Done(policy.Outcome{})
		large, err := p.Admit(t.Context(), quiet, policy.Command{Work: 40})
		defer large.Done(policy.Outcome{})
		if err != nil || large.GivesWay {
			t.Errorf("%v, or the large command gives way to the small one", err)
		}
	})
}

func TestBackgroundWorkPausesButClosesNoGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := newModel().scheduler(), time.Now()
		for range 1000 {
			p.Hear(2, harmed())
			if err := p.Yield(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(began); p.Guarding() || took < 3*time.Second || took > 10*time.Second {
			t.Errorf("a second of work takes %v", took)
		}
	})
}
