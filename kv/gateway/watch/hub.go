package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Config has the dependencies of a Hub. All are required, except Range, ClusterOf and Wait.
type Config struct {
	// Send executes a command on the leader of its range, as route.Router.Send does.
	Send func(context.Context, *mvcc.Command) (*mvcc.Response, error)
	// Poll fetches the changes that the leaders on a store push to this node, or tells them which streams it wants.
	Poll func(context.Context, proto.StoreID, *internalpb.PollRequest) (*internalpb.PollResponse, error)
	// Range returns the range that holds a key, as route.Router.Range does. Only WatchInOrder needs it.
	Range func(context.Context, []byte) (*internalpb.Descriptor, error)
	// Now returns a fresh timestamp.
	Now func(context.Context) (proto.Timestamp, error)
	// ClusterID and the id of a tenant's encryption domain tell apart the tokens of different histories.
	ClusterID []byte
	DomainOf  func(context.Context, proto.TenantID) (uint64, error)
	// ClusterOf returns what stands for ClusterID in the tokens of a tenant that is or was paired, and otherwise nil.
	ClusterOf func(proto.TenantID) []byte

	ClusterVersion version.Source
	// InUseSince returns the timestamp from which all nodes have used a gate, if that is known.
	InUseSince func(version.Version) (proto.Timestamp, bool)
	// Wait provides timeouts and goroutines. Default: wait.Real.
	Wait wait.Scheduler
}

// The later pages of a round take turns, so that long catch-ups leave room for other work.
const (
	tenantTurnsMax = 2
	nodeTurnsMax   = 8
)

// Hub serves the watches of one node.
type Hub struct {
	cfg         Config
	tenantTurns *wait.Turns[proto.TenantID]
	nodeTurns   *wait.Turns[struct{}]
	running     sync.WaitGroup
	watches     atomic.Int64
	pages       atomic.Uint64
	pushed      atomic.Uint64
	updates     atomic.Uint64
	receiver    receiver

	// open ends with Close. The hub's goroutines use it.
	open context.Context
	stop context.CancelFunc

	mu      sync.Mutex // taken after tenantFeeds.mu
	tenants map[proto.TenantID]*tenantFeeds
}

// NewHub returns a hub. It starts goroutines only for watches.
func NewHub(cfg Config) *Hub {
	cfg.Wait = wait.OrReal(cfg.Wait)
	h := &Hub{cfg: cfg, tenants: map[proto.TenantID]*tenantFeeds{},
		tenantTurns: wait.NewTurns[proto.TenantID](tenantTurnsMax, cfg.Wait),
		nodeTurns:   wait.NewTurns[struct{}](nodeTurnsMax, cfg.Wait)}
	h.receiver = receiver{hub: h, byID: map[uint64]*intake{}, byRange: map[proto.RangeID][]*intake{},
		pollers: map[proto.StoreID]*poller{}}
	h.open, h.stop = context.WithCancel(context.Background())
	return h
}

// Close makes Subscription.Next fail within its waiting time, and waits for the hub's goroutines.
func (h *Hub) Close() {
	h.mu.Lock()
	h.stop()
	h.mu.Unlock()
	h.running.Wait()
}

// Watches returns the number of watches, including calls that wait for a change.
func (h *Hub) Watches() int { return int(h.watches.Load()) }

// CountWait adds a call that waits without a watch of its own to Watches, until the caller calls done.
func (h *Hub) CountWait() (done func()) {
	h.watches.Add(1)
	return func() { h.watches.Add(-1) }
}

// Pages returns the number of pages of rounds that the hub has asked ranges for.
func (h *Hub) Pages() uint64 { return h.pages.Load() }

// Pushed returns the number of changes that have reached the hub's loops by a push.
func (h *Hub) Pushed() uint64 { return h.pushed.Load() }

// InterestUpdates returns the number of calls with which the hub has told stores which streams it wants.
func (h *Hub) InterestUpdates() uint64 { return h.updates.Load() }

// spawn runs f on a goroutine, unless the hub is closed.
func (h *Hub) spawn(f func(context.Context)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open.Err() != nil {
		return
	}
	h.running.Add(1)
	h.cfg.Wait.Go(func() {
		defer h.running.Done()
		f(h.open)
	})
}

func (h *Hub) now(ctx context.Context) (proto.Timestamp, error) {
	ctx, cancel := h.cfg.Wait.WithTimeout(ctx, roundTimeout)
	defer cancel()
	now, err := h.cfg.Now(ctx)
	if err != nil {
		return 0, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	h.receiver.subscriber.CompareAndSwap(0, uint64(now))
	return now, nil
}

// opening is the valid start of a watch.
type opening struct {
	target
	header tokenHeader
	cursor cursor   // zero without a token
	seen   []cursor // during a resync
}

// startRequest is a ChangesRequest or a WatchStart.
type startRequest interface {
	GetTarget() *vipkvpb.WatchTarget
	GetToken() []byte
}

// locate returns the opening of a target, without a cursor.
func (h *Hub) locate(ctx context.Context, tenant proto.TenantID, t *vipkvpb.WatchTarget) (o opening, err error) {
	if o.target, err = parseTarget(t); err != nil {
		return o, err
	}
	domain, err := h.cfg.DomainOf(ctx, tenant)
	o.header = newTokenHeader(h.clusterOf(tenant), domain, o.target)
	return o, err
}

func (h *Hub) parse(ctx context.Context, tenant proto.TenantID, r startRequest) (o opening, err error) {
	if err := h.cfg.ClusterVersion.Require(version.Watches, "a watch"); err != nil {
		return o, err
	}
	if o, err = h.locate(ctx, tenant, r.GetTarget()); err != nil {
		return o, err
	}
	if len(r.GetToken()) > 0 {
		d, err := o.header.parse(r.GetToken())
		if err != nil {
			return o, err
		}
		o.cursor, o.seen = d.cursor, d.seen
	}
	switch since, known := h.cfg.InUseSince(version.Watches); {
	case o.streams && !known:
		err = rpcerr.Throttled("the cluster's upgrade has not ended yet", 200*time.Millisecond)
	case o.streams && len(r.GetToken()) > 0 && cmp.Or(o.cursor.from, o.cursor.to) < since:
		err = gap("streams had no history before the cluster's upgrade")
	}
	return o, err
}

// roundTimeout bounds one command of a round, besides its wait for a change.
const roundTimeout = 8 * time.Second

// query is what a reader wants of each page.
type query struct {
	tenant proto.TenantID
	target
	keysOnly        bool
	limit, maxBytes int
	wait            time.Duration // only the first page of a round waits
	intake          *intake       // if set, the round subscribes instead of waiting
}

// page is the answer of one range.
type page struct {
	changes    []*vipkvpb.Change
	next       cursor
	rangeEnded bool // next.key is the end of the range
	subscribed bool // the leader pushes the later changes to query.intake
}

// fetch reads the page at a cursor from one range. If the cursor is between rounds, the range's leader begins one.
func (h *Hub) fetch(ctx context.Context, q query, at cursor) (page, error) {
	r := &internalpb.RoundRequest{Streams: q.streams, Members: q.members, Cursors: q.cursors, States: q.states,
		Annotations: q.annotations, LaterErasures: q.ordered,
		Start: []byte(q.lo), End: []byte(q.hi), From: uint64(at.from), To: uint64(at.to), KeysOnly: q.keysOnly,
		Limit: uint32(q.limit), MaxBytes: uint32(q.maxBytes), WaitMs: uint32(q.wait.Milliseconds())}
	if q.intake != nil {
		r.Subscriber, r.Subscription, r.ByInterest, r.WaitMs = h.receiver.subscriber.Load(), q.intake.id, q.intake.byInterest, 0
	}
	lo, hi := mvcc.RoundSpan(q.tenant, r)
	switch {
	case at.key >= string(keys.Routing(hi)):
		return page{next: cursor{from: at.horizon()}}, nil
	case at.key < string(keys.Routing(lo)):
		at.key, at.version = "", 0
	}
	if at.key != "" && at.to != 0 {
		release, err := h.takeTurn(ctx, q.tenant)
		if err != nil {
			return page{}, err
		}
		defer release()
	}
	ctx, cancel := h.cfg.Wait.WithTimeout(ctx, roundTimeout+q.wait)
	defer cancel()
	r.ResumeKey, r.ResumeVersion = []byte(at.key), uint64(at.version)
	h.pages.Add(1)
	resp, err := coordinator.Execute[*internalpb.RoundResponse](ctx, h.cfg.Send, q.tenant, r)
	if old, ok := errors.AsType[*rpcerr.BelowSafePointError](err); ok {
		err = gap(fmt.Sprintf("it has reached %s, and changes are stored only from %s on", clock(old.At), clock(old.SafePoint)))
	}
	if err == nil && len(resp.UncheckedStream) > 0 {
		err = h.hideTruncated(ctx, q.tenant, resp, at.from == 0)
	}
	if err != nil {
		return page{}, err
	}
	p := page{changes: resp.Changes, next: cursor{from: proto.Timestamp(resp.To)}, rangeEnded: resp.RangeEnded}
	if p.subscribed = resp.PushingStore != 0; p.subscribed {
		h.receiver.accept(q.intake, proto.StoreID(resp.PushingStore), proto.RangeID(resp.PushingRange))
	}
	if len(resp.ResumeKey) > 0 && p.next.from > at.from {
		p.next = cursor{at.from, proto.Timestamp(resp.To), string(resp.ResumeKey), proto.Timestamp(resp.ResumeVersion)}
	}
	return p, nil
}

func clock(ts uint64) string {
	return time.UnixMilli(proto.Timestamp(ts).Physical()).UTC().Format(time.RFC3339)
}

func (h *Hub) takeTurn(ctx context.Context, tenant proto.TenantID) (release func(), err error) {
	if err := h.tenantTurns.Acquire(ctx, tenant); err != nil {
		return nil, err
	}
	if err := h.nodeTurns.Acquire(ctx, struct{}{}); err != nil {
		h.tenantTurns.Release(tenant)
		return nil, err
	}
	return func() {
		h.nodeTurns.Release(struct{}{})
		h.tenantTurns.Release(tenant)
	}, nil
}

// hideTruncated reads the head of the stream whose floor the range did not know, and removes the bodies of the records
// below it. The initial state has no such records at all.
func (h *Hub) hideTruncated(ctx context.Context, t proto.TenantID, resp *internalpb.RoundResponse, state bool) error {
	if n := len(resp.Changes); n == 0 || string(resp.Changes[n-1].Key) != string(resp.UncheckedStream) {
		return nil
	}
	head, err := coordinator.Execute[*vipkvpb.HeadResponse](ctx, h.cfg.Send, t,
		&vipkvpb.HeadRequest{Stream: resp.UncheckedStream})
	if err != nil {
		return err
	}
	kept := resp.Changes[:0]
	for _, c := range resp.Changes {
		if c.Record != nil && string(c.Key) == string(resp.UncheckedStream) && (!head.Exists || c.Record.Seq < head.FloorSeq) {
			c.Truncated, c.Record.Body, c.Record.Labels = true, nil, nil
		}
		if a := c.Annotation; a != nil && string(c.Key) == string(resp.UncheckedStream) && (!head.Exists || a.Seq < head.FloorSeq) {
			c.Truncated, a.Value = true, nil
		}
		if !c.Truncated || !state {
			kept = append(kept, c)
		}
	}
	resp.Changes = kept
	return nil
}
