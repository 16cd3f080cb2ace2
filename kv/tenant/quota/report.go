package quota

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// roundInterval is the time between two reports to the Driver. A node with nothing to report calls once in
	// silentRoundsMax rounds, to learn of a new Driver and of full tenants.
	roundInterval   = 500 * time.Millisecond
	silentRoundsMax = 3
	reportTimeout   = 2 * time.Second
	// idleRoundsMax is the number of rounds without a call after which an account is dropped.
	idleRoundsMax = 240
	// TopMax is the number of its busiest tenants that a node reports, whether or not they have a quota.
	TopMax = 100
)

// report exchanges demands for shares, round after round, until ctx ends.
func (l *Limiter) report(ctx context.Context) {
	var term, fullRevision uint64
	var missed time.Duration
	silentRounds, began := silentRoundsMax, time.Now()
	for (wait.Real{}).Sleep(ctx, roundInterval) == nil {
		now := time.Now()
		req := &internalpb.UseReport{NodeId: uint64(l.cfg.Node), Term: term, FullRevision: fullRevision,
			Demands: l.endRound(now, now.Sub(began).Seconds())}
		began = now
		if !l.cfg.ClusterVersion.Open(version.Quotas) {
			continue
		}
		req.Ranges = l.cfg.Census.Changes()
		if silentRounds++; len(req.Demands)+len(req.Ranges) == 0 && silentRounds < silentRoundsMax {
			continue
		}
		silentRounds = 0
		limited, cancel := context.WithTimeout(ctx, reportTimeout)
		answer, err := l.cfg.Report(limited, req)
		cancel()
		missed = missedAfter(missed, roundInterval+time.Since(now), err == nil)
		l.unheard.Store(missed == missedMax)
		if err != nil { // the accounts keep their shares (I1)
			for _, r := range req.Ranges {
				l.cfg.Census.Resend(r.RangeId)
			}
			continue
		}
		if answer.Term != term {
			term = answer.Term
			l.cfg.Census.ResendAll()
		}
		l.cfg.Census.Resend(answer.UnknownRanges...)
		l.adopt(req, answer)
		if answer.Full != nil {
			fullRevision = answer.Full.Revision
		}
	}
}

// endRound ends a round in all accounts, drops the idle ones, and returns the demands for the report.
func (l *Limiter) endRound(now time.Time, seconds float64) (demands []*internalpb.Demand) {
	type ranked struct {
		*account
		load float64
	}
	var busiest []ranked // of the accounts that need no share
	var floor float64    // a load at or below it is not among the busiest
	keepBusiest := func() {
		if len(busiest) > TopMax {
			slices.SortFunc(busiest, func(a, b ranked) int { return cmp.Compare(b.load, a.load) })
			busiest, floor = busiest[:TopMax], busiest[TopMax-1].load
		}
	}
	var units uint64
	nodes, watched := l.cfg.Nodes(), l.watched()
	for a := range l.each {
		a.mu.Lock()
		units += a.round.Units
		reserves := a.reservation.endRound(float64(a.round.Units)*l.cfg.Demand(a.tenant), seconds, a.reserved())
		report := a.endRoundLocked(now, seconds, nodes, watched) || reserves
		load := a.units + a.refusals
		if a.idleRounds > idleRoundsMax && a.unbilled == (Counts{}) && !report { // a debt is reported (I3)
			a.dropped = true
			l.accounts.Delete(a.tenant)
		}
		a.mu.Unlock()
		if report {
			demands = append(demands, l.demandOf(a))
		} else if load > floor {
			if busiest = append(busiest, ranked{a, load}); len(busiest) == 4*TopMax {
				keepBusiest()
			}
		}
	}
	l.metrics.units.Add(float64(units))
	keepBusiest()
	for _, r := range busiest {
		demands = append(demands, l.demandOf(r.account))
	}
	return demands
}

// adopt takes over the shares and the full tenants of an answer.
func (l *Limiter) adopt(req *internalpb.UseReport, answer *internalpb.UseAnswer) {
	slices.Sort(answer.Exceeding)
	for _, d := range req.Demands {
		if a, ok := l.accounts.Load(tenantOf(d)); ok {
			_, exceeds := slices.BinarySearch(answer.Exceeding, d.Tenant)
			a.(*account).adopt(d, answer, exceeds, l.watched())
		}
	}
	if answer.Full == nil {
		return
	}
	full := map[uint32]uint64{}
	if answer.Full.Revision == 0 {
		maps.Copy(full, *l.full.Load())
	}
	maps.Copy(full, answer.Full.Stored)
	l.full.Store(&full)
	l.allowances.keepOnly(full)
}
