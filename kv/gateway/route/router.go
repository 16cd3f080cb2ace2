package route

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Ranges gives a Router access to the cluster's ranges.
type Ranges interface {
	// Lookup returns the locations of up to limit ranges in key order, starting with the range that holds key.
	Lookup(ctx context.Context, key []byte, limit int) ([]*internalpb.RangeLocation, error)
	// Execute runs a command on the store's node, which may be this one.
	Execute(ctx context.Context, store proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error)
	// Endpoint returns the client address of a store's node, or "" if it is not known.
	Endpoint(store proto.StoreID) string
}

// Config configures a Router.
type Config struct {
	Ranges Ranges
	// ExecuteAll, if set, runs several reads on the store's node in one call. It returns nothing, or a response or nil
	// for each.
	ExecuteAll func(ctx context.Context, store proto.StoreID, cmds []*mvcc.Command) []*mvcc.Response
	// CachedInbox, if set, is txn.Executor.CachedInbox of this node.
	CachedInbox func(context.Context, proto.TenantID, string, func([]byte) bool, *mvcc.AnswerMemory) ([][]byte, []*internalpb.InboxEntry, bool)
	// CallerOf returns on whose behalf a command with the context is sent. Default: all callers are Patient.
	CallerOf func(context.Context) Caller
	// StepAside asks a Bulky caller to give up what calls to other ranges need, and reports whether it has, now or before. It
	// is required if CallerOf returns Bulky.
	StepAside func(context.Context) bool
	// Self is the store of this node.
	Self proto.StoreID
	// Timeout bounds one command with all its attempts, if the caller's context has no deadline. DefaultConfig sets 10
	// s.
	Timeout time.Duration
	// AttemptTimeout is the time limit of one attempt, so that a hanging node does not use up the deadline. Repeated
	// timeouts may mean that the leader is busy or the command is slow. So once n attempts of a command have timed out,
	// its next attempt gets n times AttemptTimeout. DefaultConfig sets 1 s.
	AttemptTimeout time.Duration
	// BackoffMin is the backoff before the first retry. The backoff doubles with each retry, up to BackoffMax. The
	// actual pause is a random time between half the backoff and all of it, or longer if the last error asks for that.
	// The first retries after a split do not double it. DefaultConfig sets 5 ms and 200 ms.
	BackoffMin, BackoffMax time.Duration
	// CacheMax bounds the number of cached locations; a full cache is emptied. DefaultConfig sets 100,000.
	CacheMax int
	// Wait provides the pauses and the time limits. Default wait.Real.
	Wait wait.Scheduler
	// MonotonicMs returns the time of a monotonic clock in milliseconds. Default: the real monotonic clock.
	MonotonicMs func() int64
	// Jitter returns a duration in [0, d). Default: a random one.
	Jitter func(d time.Duration) time.Duration
}

// DefaultConfig returns a Config with the default timeouts, backoff and cache size. New does not fill these in.
func DefaultConfig() Config {
	return Config{Timeout: 10 * time.Second, AttemptTimeout: time.Second, CacheMax: 100_000,
		BackoffMin: 5 * time.Millisecond, BackoffMax: 200 * time.Millisecond}
}

// Router finds the leader of the range that holds a key, sends commands there, and retries them when that is safe. A
// write is idempotent or carries a request id, so a retry after an unknown outcome returns the result of the first
// attempt.
type Router struct {
	cfg Config

	// published is a clone of cache after its last change. Nobody changes it, so commands search it without mu.
	published atomic.Pointer[btree.BTreeG[cacheItem]]

	mu    sync.Mutex
	cache *btree.BTreeG[cacheItem] // ordered by start key; spans do not overlap
	// lookups has a channel for each lookup in progress, closed when the lookup ends. There is at most one lookup for
	// each gap between cached ranges (see startLookup). The map's key is the start key of the cached range before the
	// gap.
	lookups map[string]chan struct{}
	remote  wait.Attempts[attemptTarget] // pending attempts sent to other nodes; see LeaderChanged

	outages outages
}

// attemptTarget is the range and the store to which an attempt was sent.
type attemptTarget struct {
	rangeID proto.RangeID
	store   proto.StoreID
}

// New returns a router with an empty cache.
func New(cfg Config) *Router {
	cfg.Wait = wait.OrReal(cfg.Wait)
	if cfg.MonotonicMs == nil {
		began := time.Now()
		cfg.MonotonicMs = func() int64 { return time.Since(began).Milliseconds() }
	}
	byStart := func(a, b cacheItem) bool { return bytes.Compare(a.start, b.start) < 0 }
	r := &Router{cfg: cfg, lookups: map[string]chan struct{}{}, cache: btree.NewG(16, byStart)}
	r.published.Store(r.cache.Clone())
	r.outages.byRange, r.outages.resumed = map[uint64]*outage{}, wait.NewTurns[uint64](resumedMax, cfg.Wait)
	return r
}

// Send executes a command on the range that cmd.Route selects. If ctx has already ended, it sends nothing.
//
// Send returns mvcc.ErrMultiRange if the caller must divide the command. This happens in two cases:
//   - The command is too large for one Raft log entry (cmd.Oversized).
//   - The command needs all its keys in one range (cmd.OneRange), and some keys lie outside the selected range.
//
// A split can cause the second case between two attempts. If an earlier attempt at a write may have been executed, Send
// joins ErrMultiRange with an AmbiguousError.
//
// If the range is unavailable, a client's command may fail before its deadline, with mvcc.ErrUnavailable (see Caller).
func (r *Router) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if ctx.Err() != nil {
		return nil, r.deadlineError(ctx, errors.New("nothing was sent"), cmd.InDoubt)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = r.cfg.Wait.WithTimeout(ctx, r.cfg.Timeout)
		defer cancel()
	}
	if cmd.Follower != nil {
		if resp, err := r.readLocal(ctx, *cmd); err == nil {
			return resp, nil
		}
	}
	var lastErr error
	maybeWritten := cmd.InDoubt // an attempt at a write may have been executed
	timeouts := 0
	pauses := r.newBackoff()
	times := phase.From(ctx)
	beganMs := r.cfg.MonotonicMs()
	var rangeID uint64 // of the last attempt
	counted := false   // see mayWait
	aside := false     // the command has stepped aside
	defer func() {
		if counted {
			r.outages.waiting.Add(-1)
		}
	}()
	for attempt := 0; ; attempt++ {
		began := times.Start()
		if attempt > 0 {
			d := pauses.after(lastErr)
			if r.tooLate(ctx, lastErr, d) || r.cfg.Wait.Sleep(ctx, d) != nil {
				times.Stop(phase.Route, began)
				return nil, r.giveUp(ctx, rangeID, lastErr, maybeWritten)
			}
		}
		loc, store, err := r.locate(ctx, cmd.Route)
		times.Stop(phase.Route, began)
		if err != nil {
			if ctx.Err() != nil {
				return nil, r.giveUp(ctx, rangeID, errors.Join(lastErr, err), maybeWritten)
			}
			lastErr = err
			continue
		}
		outsideRange := func(s mvcc.Span) bool {
			start, end := loc.desc.Start, loc.desc.End
			return !keys.Within(s.Start, start, end) || len(end) > 0 && bytes.Compare(s.End, end) > 0
		}
		if cmd.Oversized || cmd.OneRange && slices.ContainsFunc(cmd.Spans, outsideRange) {
			if maybeWritten {
				return nil, errors.Join(mvcc.ErrMultiRange, ambiguous(lastErr))
			}
			return nil, mvcc.ErrMultiRange
		}
		rangeID = loc.desc.RangeId
		if o := r.outages.of(rangeID); o != nil && r.stepsAside(ctx, o) {
			if aside = true; !r.awaitEnd(ctx, o) {
				return nil, r.giveUp(ctx, rangeID, lastErr, maybeWritten)
			}
			continue // the range may have changed
		} else if o != nil && !r.mayWait(ctx, o, cmd, &counted) {
			return nil, r.giveUp(ctx, rangeID, lastErr, maybeWritten)
		}
		if aside && r.outages.resumed.Acquire(ctx, rangeID) != nil {
			return nil, r.giveUp(ctx, rangeID, lastErr, maybeWritten)
		}
		limit := r.cfg.AttemptTimeout * time.Duration(max(timeouts, 1))
		limit += time.Duration(cmd.Round.GetWaitMs()) * time.Millisecond
		times.SentTo(loc.desc.RangeId, uint64(store))
		resp, timedOut, err := r.attempt(ctx, limit, store, loc.desc, withFollowersInside(cmd, outsideRange))
		if aside {
			r.outages.resumed.Release(rangeID)
		}
		if err == nil {
			r.confirmLeader(loc, store)
			r.outages.end(r.outages.of(rangeID))
			if maybeWritten {
				resp = cmd.AfterAmbiguous(resp)
			}
			return resp, nil
		}
		retry, maybeDone := r.handleError(loc, store, err, timedOut)
		if maybeDone && timedOut {
			timeouts++
		}
		// cmd.Written is set only if the command is a client's write.
		maybeWritten = maybeWritten || maybeDone && cmd.Written != nil
		if !retry {
			// An earlier attempt may have succeeded without an effect, as a duplicate does, and so let its followers take effect.
			if maybeWritten && (len(cmd.Followers) > 0 || !rpcerr.ProvesNoEffect(err, cmd.Written)) {
				err = ambiguous(err)
			}
			return nil, err
		}
		if lastErr = err; isUnanswered(err) {
			r.suspect(ctx, loc, cmd.Route, beganMs)
		}
	}
}

// withFollowersInside returns the command with only those followers that precede the first one with a span outside the range.
func withFollowersInside(cmd *mvcc.Command, outside func(mvcc.Span) bool) *mvcc.Command {
	for i, f := range cmd.Followers {
		if slices.ContainsFunc(f.Spans, outside) {
			shorter := *cmd
			shorter.Followers = cmd.Followers[:i]
			return &shorter
		}
	}
	return cmd
}

// tooLate reports whether a throttled command should be given up instead of being sent again after a pause. The refusal
// must reach the caller before its deadline, or the caller cannot know that the command had no effect.
func (r *Router) tooLate(ctx context.Context, lastErr error, pause time.Duration) bool {
	_, throttled := errors.AsType[*rpcerr.ThrottledError](lastErr)
	left, known := wait.Left(ctx, r.cfg.Wait)
	return throttled && known && left < 2*pause
}

// readLocal sends a follower read to this node's replica of the range. If that fails for any reason, Send tries the
// leader.
func (r *Router) readLocal(ctx context.Context, cmd mvcc.Command) (*mvcc.Response, error) {
	loc, _, err := r.locate(ctx, cmd.Route)
	if err != nil {
		return nil, err
	}
	cmd.Local = true
	resp, _, err := r.attempt(ctx, r.cfg.AttemptTimeout/2, r.cfg.Self, loc.desc, &cmd)
	return resp, err
}

// Plan divides a request that spans several ranges into commands, which Run sends one at a time. Next returns the next
// command, or false if there are no more. Answer passes that command's response back to the plan. Package mvcc has the
// implementations.
type Plan interface {
	Next() (mvcc.Step, bool)
	Answer(*mvcc.Response) error
}

// Run sends the commands of a plan, one after the other. It passes each command to the given permission check before
// sending it, and stops at the first error.
func (r *Router) Run(ctx context.Context, p Plan, allowed func(*mvcc.Command) error) error {
	for {
		step, ok := p.Next()
		if !ok {
			return nil
		}
		cmd, err := mvcc.Parse(step.Request)
		if err != nil {
			return err
		}
		if err := allowed(cmd); err != nil {
			return err
		}
		cmd.Route = step.Route
		resp, err := r.Send(ctx, cmd)
		if err != nil {
			return err
		}
		if err := p.Answer(resp); err != nil {
			return fmt.Errorf("combine the answers of several ranges: %w", err)
		}
	}
}

// AllowAll allows all commands. Pass it to Run for the cluster's own work, which needs no permission.
func AllowAll(*mvcc.Command) error { return nil }

// ambiguous returns the AmbiguousError for a write whose outcome is unknown: an earlier attempt got no answer, and the
// last error does not show whether the write took effect. The text of the last error is appended. That text may name
// other nodes, so package admission removes it before a tenant sees the error.
func ambiguous(lastErr error) error {
	unknown := rpcerr.Ambiguous("an earlier attempt got no answer, and the last error does not " +
		"say whether the write took effect")
	return fmt.Errorf("%w: %v", unknown, lastErr)
}

// attempt sends the command to a store. timedOut is true if the attempt ended without an answer because the limit
// passed, ctx ended, or LeaderChanged cancelled it.
func (r *Router) attempt(
	ctx context.Context, limit time.Duration, store proto.StoreID, d *internalpb.Descriptor,
	cmd *mvcc.Command,
) (resp *mvcc.Response, timedOut bool, err error) {
	routed := *cmd // a copy, because an earlier attempt may still be reading cmd
	routed.Range, routed.Epoch = proto.RangeID(d.RangeId), d.Epoch.Version
	var cancel context.CancelFunc
	if store == r.cfg.Self {
		ctx, cancel = wait.EnsureTimeout(ctx, r.cfg.Wait, limit)
	} else {
		ctx, cancel = r.cfg.Wait.WithTimeout(ctx, limit)
		// Register the attempt, so that LeaderChanged can cancel it.
		unregister := r.remote.Begin(attemptTarget{routed.Range, store}, cancel)
		defer unregister()
	}
	defer cancel()
	resp, err = r.cfg.Ranges.Execute(ctx, store, &routed)
	return resp, err != nil && ctx.Err() != nil, err
}

// handleError updates the cached location after a failed attempt. It reports whether another attempt makes sense, and
// whether the failed one may have been executed.
func (r *Router) handleError(
	loc *location, store proto.StoreID, err error, timedOut bool,
) (retry, maybeDone bool) {
	switch rpcerr.RetryOf(err) {
	case rpcerr.Elsewhere:
		var notLeader *rpcerr.NotLeaderError
		if errors.As(err, &notLeader) {
			r.tryElsewhere(loc, store, proto.StoreID(notLeader.LeaderStore))
		} else {
			r.evict(loc)
		}
		return true, false
	case rpcerr.Later:
		// Only a ThrottledError is retried here. The other errors of this class (TailFull, KeyUnavailable) last too
		// long to wait for, so the caller gets them. The same holds for the turn of a transaction.
		var throttled *rpcerr.ThrottledError
		return errors.As(err, &throttled) && !throttled.GetLocked(), false
	case rpcerr.Unknown:
		if !timedOut || !r.answeredRecently(loc, store) {
			r.tryElsewhere(loc, store, 0)
		}
		return true, true
	}
	return false, false
}

// answeredRecently reports whether the store is the cached leader, and the range has answered a command within the last
// half AttemptTimeout. If so, a command that timed out there was probably waiting in a queue, and the cached leader is
// still right. Without this check, a queueing delay above AttemptTimeout would make every command give up on a healthy
// leader. The commands would try the other replicas and then ask the placement driver, and the range would make no
// progress.
func (r *Router) answeredRecently(loc *location, store proto.StoreID) bool {
	return loc.leader() == store &&
		r.cfg.MonotonicMs()-loc.lastAnswerMs.Load() < r.cfg.AttemptTimeout.Milliseconds()/2
}

// deadlineError returns the error for a command whose context has expired or was cancelled. If maybeWritten is true, a
// write may have taken effect, and the result is an AmbiguousError. Otherwise, if lastErr is an rpcerr.Error, the
// result is lastErr. In all other cases the result has the code Unavailable.
func (r *Router) deadlineError(ctx context.Context, lastErr error, maybeWritten bool) error {
	if maybeWritten {
		noAnswer := rpcerr.Ambiguous("there was no answer before the deadline")
		return fmt.Errorf("%w: %v", noAnswer, lastErr)
	}
	var t rpcerr.Error
	if errors.As(lastErr, &t) {
		return lastErr
	}
	return status.Errorf(codes.Unavailable,
		"the range could not be reached before the deadline: %v (%v)", lastErr, ctx.Err())
}
