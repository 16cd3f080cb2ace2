package fair

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/txn/fair/policy"
)

const (
	// A step of background work counts as stepWork. With all of policy.Verdict.BackgroundCare, it also pauses for stepPause.
	stepWork, stepPause = 32, 8 * time.Millisecond
	// With all of policy.Verdict.Care, flushes and compactions pause for tablePause after each tableRun.
	tableRun, tablePause = 250 * time.Microsecond, time.Millisecond
	// debtLife is how long a call of ReportDebt counts.
	debtLife = time.Second
)

// Yield waits until one step of background work may begin. All such work is one loud tenant. A step waits for about 0.1 s at
// most, so each job goes on under any load. Yield fails only with the context's error.
func (s *Scheduler) Yield(ctx context.Context) error {
	if s.Shedding() {
		return s.cfg.Wait.Sleep(ctx, duration(policy.BackgroundWaitMax))
	}
	if care := s.current().BackgroundCare; care > 0 {
		if err := s.cfg.Wait.Sleep(ctx, time.Duration(care*float64(stepPause))); err != nil {
			return err
		}
	}
	ticket, err := s.Admit(ctx, policy.Background, policy.Command{Work: stepWork, Kind: policy.BackgroundStep})
	ticket.Done(policy.Outcome{})
	return err
}

// PaceTable is a step of a flush or a compaction. These also pause, so that they do not come in bursts.
func (s *Scheduler) PaceTable() {
	care, ctx := s.verdict.Load().Care, context.Background()
	if care == 0 {
		return
	}
	if s.GiveWay(ctx); int64(s.cfg.Clock()) > s.nextTablePause.Load() {
		_ = s.cfg.Wait.Sleep(ctx, tablePause) // this context never ends
		s.nextTablePause.Store(int64(s.cfg.Clock()) + int64(float64(tableRun)/care))
	}
}

// Busy reports whether calls need the CPU time that a burst of compactions would take, here or on a store that shares ranges.
func (s *Scheduler) Busy() bool { return s.verdict.Load().Busy && s.current().Busy }

// ReportDebt says that compactions have fallen behind, and no longer call PaceTable. Loud tenants are then slowed instead.
func (s *Scheduler) ReportDebt() { s.indebtedUntil.Store(int64(s.cfg.Clock() + debtLife)) }
