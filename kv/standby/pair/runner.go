package pair

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	exchangePause = 500 * time.Millisecond
	backlogPause  = 10 * time.Second
	lostPause     = 5 * time.Second
	// answerTimeout bounds a small call to the peer.
	answerTimeout = 4 * time.Second
	// dataTimeout bounds the silence during a call for rows or records.
	dataTimeout = 30 * time.Second
	// taskTimeout bounds one run of a task. It exceeds silenceMax.
	taskTimeout = time.Minute
	// parallelMax bounds the tenants that a task works on at a time.
	parallelMax = 32
)

// turn is a lock whose wait ends with a context. Its capacity is 1.
type turn chan struct{}

func (t turn) do(ctx context.Context, f func() error) error {
	select {
	case t <- struct{}{}:
		defer func() { <-t }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runner does the cluster's part of the pair during one term of the system range.
type runner struct {
	*Service
	follower *follow.Follower
	atEnd    func(func()) (stop func() bool) // registers a function for the end of the term
	woken    chan struct{}                   // capacity 1: a PeerRecord may have been stored

	// A holder of one of these turns may take only later ones. Of the peer's calls, only Yield waits for moving.
	moving, exchanging, pairing, sweeping turn

	seen     atomic.Pointer[sighting]
	oldest   atomic.Pointer[map[proto.TenantID]proto.Timestamp] // the first entry of each journal; nil: not measured
	reported atomic.Pointer[vipkvpb.StandbyStatus]              // for the metrics; nil without a peer
	lost     atomic.Pointer[map[uint64]string]                  // by domain, why erasures do not reach a clone
	unerased atomic.Pointer[map[uint32]error]                   // by tenant, why erasures do not reach it
	failures sync.Map                                           // the text of the error of each task whose last run has failed

	id                 uint64                              // random; see internalpb.PairStates.Asks
	inspecting, trying turn                                // their holders take no other turn, and set inspected and trials
	inspected          atomic.Pointer[inspection]          // nil: none, or the last one has failed
	trials             atomic.Pointer[map[uint32]keyTrial] // by tenant

	shreds map[string]failedShred // by key; only taskLost uses it
}

// The tasks of a runner, as messages name them.
const (
	taskExchange = "exchange records with the peer"
	taskTell     = "inform a peer that cannot call"
	taskInspect  = "check the readiness"
	taskKeys     = "try the keys"
	taskMaxLag   = "enforce the bounds on the lag"
	taskMove     = "change sides"
	taskSweep    = "delete ended journals"
	taskAdd      = "add new tenants"
	taskBacklog  = "measure the journals"
	taskLost     = "repeat erasures in other copies"
	taskReport   = "measure the lag"
)

func newRunner(term context.Context, s *Service) *runner {
	r := &runner{Service: s, woken: make(chan struct{}, 1), atEnd: func(f func()) func() bool { return context.AfterFunc(term, f) },
		moving: make(turn, 1), exchanging: make(turn, 1), pairing: make(turn, 1), sweeping: make(turn, 1)}
	r.seen.Store(&sighting{at: time.Now()})
	r.id, r.inspecting, r.trying = binary.BigEndian.Uint64(random(8))|1, make(turn, 1), make(turn, 1)
	r.trials.Store(&map[uint32]keyTrial{})
	r.follower = follow.New(follow.Config{Local: s.cfg.Journal, Source: newSource(r, s.control), KV: s.cfg.KV, SafePoints: s.cfg.SafePoints,
		Lane:  func(l follow.Lane) follow.Source { return newSource(r, s.data[l]) },
		Split: s.cfg.Split, AwaitRoom: s.cfg.AwaitRoom, Logger: s.cfg.Logger, ClusterVersion: s.cfg.ClusterVersion})
	return r
}

func (r *runner) wake() {
	select {
	case r.woken <- struct{}{}:
	default:
	}
}

// run works whenever the cluster has a peer, until ctx ends.
func (r *runner) run(ctx context.Context) {
	for ctx.Err() == nil {
		if peer, _, err := r.readPeer(ctx); err != nil {
			sleep(ctx, exchangePause)
		} else if peer != nil {
			r.runTasks(ctx)
		} else {
			select {
			case <-r.woken:
			case <-ctx.Done():
			}
		}
	}
}

// runTasks returns when ctx ends or the peer is gone.
func (r *runner) runTasks(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	start := func(name string, pause time.Duration, task func(context.Context) error) {
		tasks.Go(func() {
			for r.runTask(ctx, name, task); sleep(ctx, pause); {
				r.runTask(ctx, name, task)
			}
		})
	}
	start(taskExchange, exchangePause, r.exchange)
	start(taskTell, exchangePause, r.tell)
	start(taskInspect, inspectPause, r.inspect)
	start(taskKeys, inspectPause, func(ctx context.Context) error { return r.tryKeys(ctx, keyTrialAge) })
	start(taskMaxLag, exchangePause, r.enforceMaxLag)
	start(taskMove, exchangePause, r.move)
	start(taskSweep, exchangePause, r.sweep)
	start(taskAdd, time.Second, r.addNew)
	start(taskBacklog, backlogPause, r.dropFull)
	start(taskLost, lostPause, r.tendLost)
	start(taskHold, holdPause, r.forwardHolds)
	start(taskReport, time.Second, r.report)
	tasks.Go(func() {
		own := func(p *record) bool { return follows(p) && p.ClusterId == r.cluster }
		_ = r.follower.Run(ctx, func() []follow.Tenant { return toFollow(filter(r.cfg.Fences.Pairs(), own)...) }) // ends with ctx
	})
	for sleep(ctx, exchangePause) && r.HasPeer() {
	}
	cancel()
	tasks.Wait()
	r.seen.Store(&sighting{at: time.Now()})
	r.reported.Store(nil)
	r.inspected.Store(nil)
	r.failures.Clear()
}

// runTask runs a task once, and keeps its error for the status.
func (r *runner) runTask(ctx context.Context, name string, task func(context.Context) error) {
	limited, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	if err := task(limited); err == nil || ctx.Err() != nil {
		r.failures.Delete(name)
	} else if _, known := r.failures.Swap(name, "cannot "+name+": "+textOf(err)); !known {
		r.cfg.Logger.Warn("a task of the standby has failed, trying again", "task", name, "error", err)
	}
}

// failureOf returns the error of a task's last run in words, or "".
func (r *runner) failureOf(task string) string {
	failure, _ := r.failures.Load(task)
	text, _ := failure.(string)
	return text
}

// forEach calls f for the items in parallel, and returns the first error.
func forEach[T any](items []T, f func(int, T) error) error {
	var g errgroup.Group
	g.SetLimit(parallelMax)
	for i, item := range items {
		g.Go(func() error { return f(i, item) })
	}
	return g.Wait()
}

// sweep deletes what is left of ended journals.
func (r *runner) sweep(ctx context.Context) error {
	unswept := (*record).GetUnswept
	return r.sweeping.do(ctx, func() error {
		if err := r.dropOrphans(ctx); err != nil {
			return err
		}
		pairs, err := r.pairs(ctx, unswept)
		if err != nil || len(pairs) == 0 {
			return err
		}
		if err := errors.Join(r.follower.Forget(ctx, idsOf(pairs)), r.cfg.Journal.Drop(ctx, idsOf(pairs))); err != nil {
			return err
		}
		err = forEach(filter(pairs, atStep(removed)), func(_ int, p *record) error {
			return errors.Join(r.cfg.EraseHistory(ctx, tenant.RecordKey(idOf(p))),
				r.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: barriersKey(p.Tenant), Delete: true}}))
		})
		if err != nil {
			return err
		}
		now, err := r.cfg.Now(ctx)
		if err != nil {
			return err
		}
		return r.cfg.Registry.ChangePairs(ctx, pairs, func(p *record) {
			if p.Unswept = false; p.Role == superseded { // Drop has confirmed its fence, so it has no later write
				p.Since = uint64(now)
			}
		})
	})
}

// dropFull ends the journals that have grown too old or too large, so that a primary never waits for its standby.
func (r *runner) dropFull(ctx context.Context) error {
	pairs, err := r.pairs(ctx, journals)
	if err != nil || len(pairs) == 0 {
		return err
	}
	backlog, unmeasured := r.cfg.Journal.Backlog(ctx, idsOf(pairs))
	r.oldest.Store(&backlog.Oldest)
	view, unseen := r.cfg.View(ctx, &internalpb.ClusterViewRequest{WithoutRanges: true, OnlyHeartbeats: true})
	backlog.CountStores(view.GetStores())
	ids := backlog.Full(proto.MakeTimestamp(r.cfg.NowMs(), 0))
	full, err := r.withoutRolledBack(ctx, filter(pairs, func(p *record) bool { return slices.Contains(ids, idOf(p)) }))
	if err != nil {
		return err
	}
	const reason = "the primary's journal was full (24 hours, a tenth of a disk, or its free space), and was dropped"
	if err := r.cfg.Registry.ChangePairs(ctx, full, endJournal(reason)); err != nil {
		return err
	}
	r.announce(event.Error, full, reason)
	return errors.Join(unmeasured, unseen)
}

// disown ends the journals that a recovered or copied cluster has inherited. It may have lost any part of them.
func (r *runner) disown(ctx context.Context) error {
	inherited := func(p *record) bool { return isPaired(p) && p.ClusterId != r.cluster }
	pairs, err := r.pairs(ctx, inherited)
	if err != nil || len(pairs) == 0 {
		return err
	}
	if err := r.positionAtEnd(ctx, filter(pairs, atStep(yielding))); err != nil { // or they could not be promoted
		return err
	}
	if err := r.searchFromApplied(ctx, filter(pairs, func(p *record) bool { return p.Role == standby })); err != nil {
		return err
	}
	return r.change(ctx, inherited, func(p *record) {
		p.ClusterId, p.Origin = r.cluster, r.cfg.Self.Cluster[:]
		switch p.Role {
		case primary:
			p.Since = 0
			endJournal("the primary's cluster was recovered")(p)
		case standby:
			p.Step, p.Whole, p.Reason = unusable, false, "the standby's cluster was recovered"
		}
	})
}
