package txn

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair/policy"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/rowcache"
	"github.com/vipkv/vipkv/txn/traffic"
)

// This file reads an inbox from the leader's cache in one pass, where commands would take one for the index and one for each
// range. It makes the checks of a command, but where that would wait or read the store, it leaves the item to a command.

const (
	// passStreamsMax bounds the work of a pass, which takes no evaluation slot.
	passStreamsMax = 128
	// entryWork is the work of one conversation. A range adds none, or a tenant's load would grow with each split.
	entryWork = 0.1
)

// inboxPass is the state of one CachedInbox.
type inboxPass struct {
	rowcache.Pass
	e      *Executor
	tenant proto.TenantID
	key    []byte
	ranges []passedRange
}

// passedRange is a range whose cells a pass has met.
type passedRange struct {
	stamp  rowcache.Stamp
	leads  bool
	lane   *lane  // nil if no write was in flight
	sample []byte // a stream that the pass has read there
	work   float64
}

// CachedInbox returns the streams that a user has joined and for which sees returns true, in order, each with its entry or nil.
// ok is false if the store cannot tell the streams from memory. Each result is current at some moment of the call.
// The entries lie in memory, unless that is nil.
func (e *Executor) CachedInbox(
	ctx context.Context, tenant proto.TenantID, user string, sees func(stream []byte) bool, memory *mvcc.AnswerMemory,
) (streams [][]byte, entries []*internalpb.InboxEntry, ok bool) {
	p := e.passes.Get().(*inboxPass)
	p.e, p.tenant = e, tenant
	p.Begin(e.rows)
	defer p.end()
	list := keys.Index(tenant, keys.Joined.Entry(user, nil))
	stamp, streams, ok := p.Joined(list, passStreamsMax)
	if !ok || e.pairing(tenant).Standby || !p.holds(ctx, stamp, mvcc.Span{Start: list, End: keys.Index(tenant, keys.Joined.End(user))}) {
		return nil, nil, false
	}
	sealer, err := e.cfg.SealerFor(ctx, tenant)
	if err != nil {
		return nil, nil, false
	}
	streams = slices.DeleteFunc(streams, func(name []byte) bool { return !sees(name) })
	if s := e.cfg.Scheduler; s != nil {
		ticket, err := s.Admit(ctx, tenant, policy.Command{Range: stamp.Range, Work: pointReadWork + entryWork*float64(len(streams))})
		if err != nil {
			return nil, nil, false
		}
		defer ticket.Done(policy.Outcome{})
	}
	p.count(stamp, list, wideReadWork)
	answers, entries := memory.Inbox(len(streams)), make([]*internalpb.InboxEntry, len(streams))
	for i, name := range streams {
		prefix := keys.AppendStreamPrefix(p.key[:0], tenant, name)
		p.key = keys.AppendMemberRow(prefix, user, keys.OfMember)
		stamp, rows, ok := p.Conversation(p.key, len(prefix)+1)
		if !ok {
			continue
		}
		entry := answers.Entry(i, sealer, p.key, user, rows)
		head := append(p.key[:len(prefix)+1], keys.RowHead, 0) // all writes of a stream latch its head
		if entry != nil && p.holds(ctx, stamp, mvcc.Span{Start: head[:len(head)-1], End: head}) {
			r := p.rangeOf(ctx, stamp)
			if entries[i], r.sample, r.work = entry, name, r.work+entryWork; entry.Conversation != nil {
				entry.Conversation.Stream = name
			}
		}
	}
	return streams, entries, true
}

// holds reports whether the cells that were just found are current, and no write that has its timestamp waits to change them (I12).
func (p *inboxPass) holds(ctx context.Context, stamp rowcache.Stamp, span mvcc.Span) bool {
	r := p.rangeOf(ctx, stamp)
	return r.leads && (r.lane == nil || r.lane.IsFree(span)) && p.Unchanged(span.Start, stamp)
}

// rangeOf checks once whether the store leads under a stamp. A later write gets a timestamp above all from before the pass.
func (p *inboxPass) rangeOf(ctx context.Context, stamp rowcache.Stamp) *passedRange {
	for i := range p.ranges {
		if p.ranges[i].stamp == stamp {
			return &p.ranges[i]
		}
	}
	e := p.e
	r := passedRange{stamp: stamp, leads: e.cfg.Leased != nil && e.cfg.Leased(stamp.Range, stamp.Term) && e.reignsUnder(ctx, stamp)}
	if r.leads && e.groupsInFlight.Load() > 0 {
		r.lane = e.lane(laneID{stamp.Range, p.tenant})
	}
	p.ranges = append(p.ranges, r)
	return &p.ranges[len(p.ranges)-1]
}

// count is command.measure for a part of the pass.
func (p *inboxPass) count(stamp rowcache.Stamp, key []byte, work float64) {
	if s := p.e.cfg.Scheduler; s != nil {
		work *= s.Demand(p.tenant)
	}
	if meter := p.e.cfg.Meter; meter != nil {
		meter.Count(&traffic.Command{Range: stamp.Range, Epoch: stamp.Epoch, Key: key, Work: work})
	}
}

func (p *inboxPass) end() {
	for _, r := range p.ranges {
		if r.lane != nil {
			p.e.releaseLane(r.lane, 1)
		}
		if r.sample != nil {
			p.count(r.stamp, keys.StreamHead(p.tenant, r.sample), r.work)
		}
	}
	p.End()
	clear(p.ranges)
	p.ranges = p.ranges[:0]
	p.e.passes.Put(p)
}
