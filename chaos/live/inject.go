package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
)

// activeFault is a fault on one node or range, from its injection to its undo.
type activeFault struct {
	Injection
	id        int    // number in the journal
	effective bool   // true if the fault had a visible effect
	evidence  string // the observation that shows the effect, or its absence
}

// inject injects one fault, waits for its hold time, and undoes it. If ctx ends, inject undoes the fault early.
func (r *run) inject(ctx context.Context, s *planned) {
	rnd := s.rand()
	v, nodes, reason := r.reserve(ctx, s, rnd)
	if reason != "" {
		r.skip(s, reason)
		return
	}
	defer r.recoveries.Go(func() { r.awaitRecovery(ctx, s, nodes) })
	f := history.Fault{Name: s.fault.Name, Start: r.work.Now(), Effective: true}
	for _, n := range nodes {
		f.Nodes = append(f.Nodes, n.ID)
	}
	var active []*activeFault
	var targetNames, evidence []string
	hold := time.Duration(0) // stays 0 if every injection fails, so that the undo follows at once
	targets := nodes
	if len(nodes) == 0 { // a fault of a range or of the clients
		targets = []Node{{}} // inject it once, without a node
	}
	for _, n := range targets {
		a, err := r.begin(ctx, s, v.request(s, n, rnd))
		if err == nil {
			hold = s.Hold
		} else {
			f.Effective = false
			evidence = append(evidence, err.Error())
			r.logf("%s on %v FAILED: %v", s.fault.Name, n, err)
		}
		if a != nil {
			active = append(active, a)
			targetNames = append(targetNames, a.Target)
		}
	}
	if len(active) == 0 {
		r.skip(s, strings.Join(evidence, ", "))
		return
	}
	f.Target = strings.Join(targetNames, ", ")
	r.logf("%s on %s for %v", s.fault.Name, f.Target, hold.Round(100*time.Millisecond))
	until := time.Now().Add(hold)
	for _, a := range active {
		observe.Poll(ctx, min(effectTimeout, hold), func() bool {
			a.effective, a.evidence = a.Effective(ctx)
			return a.effective
		})
	}
	_ = observe.Sleep(ctx, time.Until(until)) // if ctx ends, undo early
	for _, a := range active {
		// Check again. An effect seen at either check counts.
		if effective, why := a.Effective(context.WithoutCancel(ctx)); effective || !a.effective {
			a.effective, a.evidence = effective, why
		}
		f.Effective = f.Effective && a.effective
		evidence = append(evidence, a.evidence)
		r.end(ctx, s, a)
	}
	f.End, f.Evidence = r.work.Now(), strings.Join(evidence, ", ")
	r.logf("%s on %s is over: %s", s.fault.Name, f.Target, f.Evidence)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.work.Report.Faults = append(r.work.Report.Faults, f)
}

// request returns the FaultRequest for injecting fault s into node n.
func (v *view) request(s *planned, n Node, r *rand.Rand) FaultRequest {
	peers := v.find(func(o Node) bool { return o.ID != n.ID })
	return FaultRequest{Fault: s.fault.Name, Node: n, Peers: peers, Hold: s.Hold, view: v, rand: r}
}

// reserve chooses the nodes for a fault and marks them as busy. It retries for up to reserveTimeout, for example while
// the fault would cost a range its quorum. If reserve gives up, it returns the reason.
func (r *run) reserve(ctx context.Context, s *planned, rnd *rand.Rand) (
	v *view, nodes []Node, reason string,
) {
	until := time.Now().Add(reserveTimeout)
	for {
		var err error
		if v, err = readView(ctx, r.admin, r.p.Nodes); err != nil {
			reason = err.Error()
		} else if nodes, reason = r.tryReserve(v, s, rnd); reason == "" {
			return v, nodes, ""
		}
		// Waiting cannot help if the fault takes all nodes out of service.
		neverSafe := s.target.Kind == nemesis.All && s.fault.RisksQuorum && !r.p.AllowQuorumLoss
		if neverSafe || time.Now().After(until) || observe.Sleep(ctx, pollInterval) != nil {
			return nil, nil, reason
		}
	}
}

// tryReserve chooses the nodes for a fault and marks them as busy, or returns the reason why it cannot do so now.
func (r *run) tryReserve(v *view, s *planned, rnd *rand.Rand) ([]Node, string) {
	nodes, err := v.choose(s.target, r.tenant, rnd)
	if err != nil {
		return nil, err.Error()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := maps.Clone(r.mu.busy)
	for _, n := range nodes {
		busy[n.ID] = true
	}
	keepQuorum := len(nodes) > 0 && s.fault.RisksQuorum && !r.p.AllowQuorumLoss
	if lost := v.quorumLoss(busy); keepQuorum && lost != "" {
		return nil, "a range would lose its quorum: " + lost
	}
	if i := slices.IndexFunc(nodes, func(n Node) bool { return r.mu.busy[n.ID] }); i >= 0 {
		return nil, fmt.Sprintf("%v has another fault", nodes[i])
	}
	r.mu.busy = busy
	return nodes, ""
}

// free marks nodes as no longer busy.
func (r *run) free(nodes []Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range nodes {
		delete(r.mu.busy, n.ID)
	}
}

// awaitRecovery waits until the cluster is healthy or ctx ends, records how long that took, and frees the nodes. It
// does not wait if the fault left the nodes in service. If the recovery takes longer than recoveryTimeout, the nodes
// are freed before it ends. This is safe, because reserve checks the quorums before each fault.
func (r *run) awaitRecovery(ctx context.Context, s *planned, nodes []Node) {
	free := sync.OnceFunc(func() { r.free(nodes) })
	defer free()
	if len(nodes) == 0 || !s.fault.RisksQuorum {
		return
	}
	defer time.AfterFunc(recoveryTimeout, free).Stop()
	began := time.Now()
	took, recovered := measureRecovery(ctx, r.admin)
	if recovered {
		r.addEvent("healthy again after %s", s.fault.Name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.recovery = max(r.mu.recovery, took)
	if !recovered { // ctx ended first; finishRecovery measures the rest
		r.mu.recovering = append(r.mu.recovering, began)
	}
}

// measureRecovery polls until the cluster is healthy. It ignores healthy reports during the first settleTime, because
// they may be outdated. took is the time from the call until the last poll that found a problem. ok is false if ctx
// ended first.
func measureRecovery(ctx context.Context, a admin) (took time.Duration, ok bool) {
	begin := time.Now()
	for {
		if healthProblem(ctx, a) != "" {
			took = time.Since(begin)
		} else if time.Since(begin) >= settleTime {
			return took, true
		}
		if observe.Sleep(ctx, pollInterval) != nil {
			return took, false
		}
	}
}

// begin prepares an injection, journals its undo, and injects the fault. If the injection fails after the journal
// entry, begin returns the fault together with the error, because a part of it may have taken effect.
func (r *run) begin(ctx context.Context, s *planned, req FaultRequest) (*activeFault, error) {
	injection, err := s.driver.Prepare(ctx, req)
	if err != nil {
		return nil, err
	}
	if injection.Target == "" {
		injection.Target = req.Node.String()
	}
	if injection.Effective == nil {
		injection.Effective = r.checkSilent(req.Node, s.target.Kind == nemesis.All)
	}
	active := &activeFault{Injection: injection}
	entry := PendingFault{Fault: s.fault.Name, Target: injection.Target,
		Until: time.Now().Add(s.Hold), Undo: injection.Undo}
	if active.id, err = r.journal.Begin(entry); err != nil {
		return nil, err // not journaled, so not injected
	}
	if err := injection.Inject(ctx); err != nil {
		return active, fmt.Errorf("inject: %w", err)
	}
	return active, nil
}

// checkSilent returns the default for Injection.Effective: a check that node n does not answer although other nodes do.
// If hitsAll is true, the fault hits all nodes, so the other nodes need not answer.
func (r *run) checkSilent(n Node, hitsAll bool) func(context.Context) (bool, string) {
	return func(ctx context.Context) (bool, string) {
		if r.c.answers(ctx, n) {
			return false, fmt.Sprintf("%v still answers (add a check command if that is expected)", n)
		}
		if hitsAll {
			return true, fmt.Sprintf("%v does not answer", n)
		}
		ctx, cancel := context.WithTimeout(ctx, 2*answerTimeout)
		defer cancel()
		if _, err := r.admin.Status(ctx); err != nil {
			return false, fmt.Sprintf("no node answers, so the effect on %v cannot be confirmed", n)
		}
		return true, fmt.Sprintf("%v does not answer, others do", n)
	}
}

// end undoes a fault and closes it in the journal. If all attempts fail, the fault stays pending in the journal, and
// the report lists it as a problem.
func (r *run) end(ctx context.Context, s *planned, a *activeFault) {
	ctx = context.WithoutCancel(ctx)
	var errs []error
	for range undoAttempts {
		err := a.Undo.Do(ctx)
		if err == nil {
			err = r.journal.End(a.id, "the run undid it")
		}
		if err == nil {
			return
		}
		errs = append(errs, err)
		_ = observe.Sleep(ctx, time.Second) // cannot fail, because ctx cannot be cancelled
	}
	r.logf("%s on %s is NOT undone: %v", s.fault.Name, a.Target, errors.Join(errs...))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.work.Report.AddProblem(fmt.Errorf("undo %s on %s: %w", s.fault.Name, a.Target, errs[0]))
}

// skip records that a planned fault was not injected.
func (r *run) skip(s *planned, reason string) {
	r.logf("%s at %s is skipped: %s", s.fault.Name, s.Target, reason)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.work.Report.Skipped = append(r.work.Report.Skipped,
		report.Skipped{Fault: s.fault.Name, Target: s.Target, Reason: reason})
}

// watchStopIf ends the run when too many of the probes' writes are not acknowledged.
func (r *run) watchStopIf(ctx context.Context, stop context.CancelCauseFunc) {
	threshold, err := r.p.stopThreshold()
	if err != nil || threshold == 0 {
		return
	}
	began := time.Now()
	for observe.Sleep(ctx, stopIfInterval) == nil {
		if time.Since(began) < r.p.StopIf.For {
			continue
		}
		written := r.probes.Since(r.probes.Now() - int64(r.p.StopIf.For)).OK
		expected := r.p.StopIf.For.Seconds() * probeRate * float64(r.probeKeys())
		if failed := 1 - float64(written)/expected; failed >= threshold {
			stop(fmt.Errorf("stop-if: %.0f%% of the probes' writes were not acknowledged in the last %v",
				100*failed, r.p.StopIf.For))
			return
		}
	}
}
