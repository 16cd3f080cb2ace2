package pair

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file lets erasures reach the idle copies: those that neither serve nor follow, but can still be promoted or cloned.

// lastErasuresTime bounds how long a promotion waits for the erasures of a primary that answers.
const lastErasuresTime = 10 * time.Second

func isIdle(p *record) bool {
	return isNamed(p) && (p.Role == superseded && !p.Unswept || p.Role == standby && (p.Step == stale || p.Step == unusable))
}

// idleBranch returns the branch of an idle copy. ok is false if the copy is incomplete, so that nobody can read it.
func idleBranch(p *record, position follow.Status) (b branch, ok bool) {
	b = branch{tenant: p.Tenant, name: p.Name, domain: p.Domain, from: uint64(position.Received), idle: true}
	if p.Role == superseded {
		b.from, b.shared, b.lostUntil = p.At, p.At, p.Since
	}
	return b, p.Role == superseded || position.Consistent
}

// searchFromApplied makes the searches of recovered standbys include the entries that they had only staged, which a recovery drops.
// That is stored now, because Follower.Open will count those entries as applied. A promotion continues the same search.
func (r *runner) searchFromApplied(ctx context.Context, pairs []*record) error {
	if len(pairs) == 0 || !r.cfg.ClusterVersion.Open(version.Readiness) {
		return nil
	}
	positions, err := r.follower.Status(ctx)
	if err != nil {
		return err
	}
	return forEach(pairs, func(_ int, p *record) error {
		at := positions[idOf(p)]
		if b, ok := idleBranch(p, at); ok && at.Applied < at.Received {
			return r.putRecord(ctx, b.key(), &vipkvpb.RedactionSearch{Since: uint64(at.Applied)})
		}
		return nil
	})
}

// admitErasures makes the ranges of an idle copy accept erasures. They go on refusing all other writes.
func (r *runner) admitErasures(ctx context.Context, b branch) error {
	if r.cfg.Fences.Pair(proto.TenantID(b.tenant)).GetErasing() {
		return nil
	}
	if err := r.refreshNodes(ctx, true); err != nil { // so that no node admits a client of the copy
		return err
	}
	due := func(p *record) bool { return p.Tenant == b.tenant && isIdle(p) && !p.Erasing }
	return r.moving.do(ctx, func() error { // Open would cancel that of a promotion
		pairs, err := r.pairs(ctx, due)
		if err != nil || len(pairs) == 0 {
			return err
		}
		if pairs[0].Role == standby {
			if behind := r.clockBehind(follow.Status{Received: proto.Timestamp(b.from)}); behind > time.Second {
				return fmt.Errorf("this cluster's time is %v behind the copy's last write; wait, or run `vipkv cluster correct-clock "+
					"--advance-to %s`", behind.Round(time.Second), time.UnixMilli(proto.Timestamp(b.from).Physical()+1000).UTC().Format(time.RFC3339))
			}
			limited, cancel := context.WithTimeout(ctx, answerTimeout) // other tenants may wait for the turn
			defer cancel()
			if _, err := r.follower.Open(limited, idsOf(pairs)); err != nil {
				return err
			}
		}
		return r.change(ctx, due, func(p *record) { p.Erasing = true })
	})
}

// takeLastErasures gives idle copies their primaries' erasures before a promotion. A failure only causes a warning: the operator has
// accepted the loss, and the search is repeated once the primary is superseded.
func (r *runner) takeLastErasures(ctx context.Context, pairs []*record, positions map[proto.TenantID]follow.Status) {
	seen := r.seen.Load()
	if !seen.connected() || !r.cfg.ClusterVersion.Open(version.Readiness) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastErasuresTime)
	defer cancel()
	behind := filter(pairs, func(p *record) bool { return isIdle(p) && claims(seen.pairOf(p)) })
	var g errgroup.Group
	g.SetLimit(searchesMax)
	for i, p := range behind {
		g.Go(func() error {
			b, _ := idleBranch(p, positions[idOf(p)])
			b.until = seen.answer.Now
			done, err := r.carry(ctx, b)
			for !done && err == nil && sleep(ctx, retryPause) {
				done, err = r.carry(ctx, b)
			}
			if done {
				behind[i] = nil
			}
			return nil
		})
	}
	_ = g.Wait() // the failed ones stay in behind
	if behind = filter(behind, isPaired); len(behind) > 0 {
		r.announce(event.Warning, behind, "it is promoted before all erasures of its primary have arrived; they follow while the clusters are connected")
	}
}

// idleProblem says why erasures do not reach an idle copy, or returns "".
func (r *runner) idleProblem(p *record) string {
	if failed := r.unerased.Load(); failed != nil && isIdle(p) && (*failed)[p.Tenant] != nil {
		return "erasures do not reach this copy: " + textOf((*failed)[p.Tenant])
	}
	return ""
}
