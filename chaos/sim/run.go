package sim

import (
	"runtime/debug"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/proto/fault"
)

// Result is the result of a run.
type Result struct {
	Options Options
	Err     error  // nil if all checks passed
	Checker string // the checker that found the failure; see checkers.go
	Trace   uint64 // hash of all events; a replay must give the same hash
	Events  uint64 // number of events executed
	Time    int64  // virtual time at the end of the run, in ns
	History []history.Op
	Plan    []Entry // the faults that were injected
	Counts  Counts
}

// healMax is the longest time that a cluster may take to converge after the last fault.
const healMax = 90 * sec

// joinMax is the time within which all stores of a new cluster must have joined.
const joinMax = 30 * sec

// Run carries out one run. If log is not nil, it receives the events of the run. The options determine the run,
// provided that the caller has seeded crypto/rand, from which raft draws its election timeouts.
func Run(o Options, log func(format string, args ...any)) (res Result) {
	c := newCluster(&o, log)
	fault.Begin(o.Seed, o.Quirks)
	defer func() {
		c.close()
		switch p := recover().(type) {
		case nil:
		case unexpectedError:
			c.k.fail("%w\n%s", p.error, debug.Stack())
		default:
			c.k.failCheck(Panic, "panic: %v\n%s", p, debug.Stack())
		}
		c.counts.addProbesAndQuirks(fault.End())
		res = Result{Options: o, Err: c.k.failure, Checker: c.k.checker, Trace: c.k.trace,
			Events: c.k.executed, Time: c.k.now, History: c.history, Plan: c.nemesis.plan, Counts: c.counts}
	}()
	c.bootstrap()
	c.k.runUntil(joinMax, func() bool { return int(c.lastJoined) == len(c.stores) })
	if c.k.failure == nil && int(c.lastJoined) < len(c.stores) {
		c.k.fail("after %d s only %d stores are in the cluster", joinMax/sec, c.lastJoined)
	}
	c.formed = true
	c.startClients()
	c.startScript()
	c.startFeeds()
	c.upgrade.start()
	if o.Upper.SplitEarly {
		for at := 200 * ms; at < o.Duration; at += min(at, 3*sec) {
			c.k.after(at, 0, "apart", c.operator.splitWorkloadKeys)
		}
	}
	c.nemesis.start()
	c.startMerger()
	c.k.runUntil(c.k.now+o.Duration, nil)
	c.k.logf("heal")
	c.nemesis.stop()
	c.k.runUntil(c.k.now+2*sec, nil)
	c.stopped = true
	c.awaitConvergence()
	c.crowd.finish()
	c.gifts.finish()
	c.runToSuccess("final reads", workload.Workload.Final)
	c.awaitConvergence() // the driver may have moved replicas meanwhile
	if c.k.failure == nil {
		c.replicaChecker.checkFinal()
		c.clusterChecker.checkFinal()
		c.checkLoaded()
		c.judge()
	}
	return res
}

// logReplicas logs the state of all replicas.
func (c *cluster) logReplicas() {
	for _, s := range c.stores {
		for _, id := range s.ranges() {
			c.k.logf("store %d: %+v %v", s.id, *s.status[id], s.coreOf(id).Progress(id))
		}
	}
}

// awaitConvergence is the liveness phase: it fails the run unless the cluster converges within healMax.
func (c *cluster) awaitConvergence() {
	for deadline := c.k.now + healMax; c.k.failure == nil; c.k.runUntil(c.k.now+100*ms, nil) {
		why := c.policies.whyNotMet()
		if why == "" {
			why = c.replicaChecker.whyNotConverged()
		}
		if why == "" {
			why = c.clusterChecker.whyNotConverged()
		}
		if why == "" {
			why = c.zones.whyNotSpread()
		}
		if why == "" {
			why = c.upgrade.whyNotEnded()
		}
		if why == "" {
			why = c.feeds.whyNotComplete()
		}
		if why == "" && c.inFlight > 0 {
			why = "operations of clients have not ended"
		}
		if why == "" {
			return
		}
		if c.k.now >= deadline {
			c.logReplicas()
			c.k.failCheck(Rest, "the cluster has not converged %d s after the last fault: %s",
				healMax/sec, why)
		}
	}
}
