package mvcc

import (
	"cmp"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// parseKV parses a request of the KV service. It passes other requests to parseStreams.
func (c *Command) parseKV() error {
	switch r := c.Message.(type) {
	case *vipkvpb.GetRequest:
		return c.get(r)
	case *vipkvpb.BatchGetRequest:
		return c.batchGet(r)
	case *vipkvpb.ScanRequest:
		return c.scan(r)
	case *vipkvpb.PutRequest:
		return c.put(r)
	case *vipkvpb.DeleteRequest:
		return c.delete(r)
	case *vipkvpb.DeleteRangeRequest:
		return c.deleteRange(r)
	case *vipkvpb.AddRequest:
		return c.add(r)
	case *vipkvpb.AddExpiringRequest:
		return c.addExpiring(r)
	case *vipkvpb.SetMaxRequest:
		return c.setMax(r)
	case *vipkvpb.CommitRequest:
		return c.commit(r)
	case *vipkvpb.LockRequest:
		return c.lock(r)
	case *vipkvpb.VersionsRequest:
		return c.versions(r)
	case *vipkvpb.LocksRequest:
		return c.locks(r)
	}
	return c.parseStreams()
}

func (c *Command) get(r *vipkvpb.GetRequest) error {
	if err := validKey("key", r.Key); err != nil {
		return err
	}
	c.initRead(KindLatest, keys.Plain(c.Tenant, r.Key))
	c.PointRead, c.Cache = true, CachePlain
	if r.At != 0 || r.Follower != nil {
		c.Kind, c.ReadAt, c.Follower, c.Cache = KindSnapshot, r.At, r.Follower, NoCache
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.get(r) }
	return nil
}

func (c *Command) batchGet(r *vipkvpb.BatchGetRequest) error {
	if err := validBatchGet(r); err != nil {
		return err
	}
	c.Kind, c.ReadAt, c.Follower, c.OneRange = KindSnapshot, r.At, r.Follower, true
	for _, k := range r.Keys {
		c.Spans = append(c.Spans, pointSpan(keys.Plain(c.Tenant, k), false))
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.batchGet(r) }
	return nil
}

func (c *Command) scan(r *vipkvpb.ScanRequest) error {
	if err := validScan(r); err != nil {
		return err
	}
	start, end := plainSpan(c.Tenant, r.Start, r.End)
	c.Kind, c.ReadAt, c.Spans = KindSnapshot, r.At, []Span{{Start: start, End: end}}
	c.Follower, c.UsesGaps = r.Follower, !r.Reverse
	c.run = func(e *eval) (gproto.Message, error) { return e.scan(r) }
	return nil
}

func (c *Command) put(r *vipkvpb.PutRequest) error {
	if err := validPut(r); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, keys.Plain(c.Tenant, r.Key))
	c.AddsData, c.Window = true, c.Spans[0].Start
	c.Price = len(r.Key) + len(r.Value) + versionOverhead
	c.run = func(e *eval) (gproto.Message, error) {
		ch := change{id: r.RequestId, op: 'p'}
		ch.mutations = []*vipkvpb.Mutation{{Key: r.Key, Value: r.Value, TtlMs: r.TtlMs}}
		if r.IfAbsent || r.IfVersion != 0 {
			ch.conditions = []*vipkvpb.Condition{{Key: r.Key, Version: r.IfVersion}}
		}
		ts, duplicate, err := e.commit(&ch)
		return &vipkvpb.PutResponse{Version: uint64(ts), Duplicate: duplicate}, err
	}
	return nil
}

func (c *Command) delete(r *vipkvpb.DeleteRequest) error {
	if err := validKey("key", r.Key); err != nil {
		return err
	}
	if err := validRequestID(r.RequestId); err != nil {
		return err
	}
	c.initWrite(r, &r.RequestId, keys.Plain(c.Tenant, r.Key))
	c.Window, c.Price = c.Spans[0].Start, len(r.Key)+versionOverhead
	c.run = func(e *eval) (gproto.Message, error) {
		ch := change{id: r.RequestId, op: 'd'}
		ch.mutations = []*vipkvpb.Mutation{{Key: r.Key, Delete: true}}
		if r.IfVersion != 0 {
			ch.conditions = []*vipkvpb.Condition{{Key: r.Key, Version: r.IfVersion}}
		}
		ts, duplicate, err := e.commit(&ch)
		return &vipkvpb.DeleteResponse{Version: uint64(ts), Duplicate: duplicate}, err
	}
	return nil
}

func (c *Command) lock(r *vipkvpb.LockRequest) error {
	if err := validOwner("owner", r.Owner.GetId()); err != nil {
		return err
	}
	if len(r.Holds) > maxHeldLocks {
		return rpcerr.TooLarge("holds", len(r.Holds), maxHeldLocks)
	}
	for _, key := range r.Holds {
		if err := validKey("holds", key); err != nil {
			return err
		}
	}
	c.initRead(KindInMemory, keys.Plain(c.Tenant, r.Key))
	return validKey("key", r.Key)
}

func (c *Command) commit(r *vipkvpb.CommitRequest) error {
	if err := validCommit(r); err != nil {
		return err
	}
	if err := cmp.Or(validWithoutIDs(r.Appends), conversationsWithoutIDs(r)); err != nil {
		return err
	}
	if r.TurnOwner != nil {
		if err := validOwner("turn_owner", r.TurnOwner.Id); err != nil {
			return err
		}
	}
	c.initCommit(r)
	c.addConversations(r)
	c.Written, c.RequestID, c.Oversized = r, &r.RequestId, !fitsOneEntry(r) || len(r.MemberChanges) > 0
	c.run = func(e *eval) (gproto.Message, error) {
		if len(r.MemberChanges) > 0 {
			return nil, rpcerr.Invalid("member_changes", "need a coordinator")
		}
		if len(r.Appends)+len(r.Sends) > 0 {
			return e.commitAppends(r)
		}
		ch := commitOf(r)
		ts, duplicate, err := e.commit(&ch)
		return &vipkvpb.CommitResponse{Version: uint64(ts), Duplicate: duplicate}, err
	}
	return nil
}

// initCommit makes the command a write, and derives its spans and price from r's mutations, appends and conditions.
func (c *Command) initCommit(r *vipkvpb.CommitRequest) {
	c.Kind, c.OneRange, c.Price = KindWrite, true, priceMutations(r)+priceConditions(r)
	c.Guess = len(r.Unchanged) * unchangedPrice
	prewrite, _ := c.Message.(*internalpb.PrewriteRequest)
	c.Spans = make([]Span, 0, len(r.Mutations)+len(r.Conditions)+len(r.Unchanged))
	for _, m := range r.Mutations {
		c.Spans = append(c.Spans, pointSpan(mutatedKey(c.Tenant, m, prewrite.GetIndex()), true))
		c.AddsData = c.AddsData || !m.Delete
	}
	c.addAppends(r.Appends)
	for _, cond := range r.Conditions {
		c.Spans = append(c.Spans, pointSpan(keys.Plain(c.Tenant, cond.Key), false))
	}
	for _, u := range r.Unchanged {
		start, end := plainSpan(c.Tenant, u.Start, u.End)
		c.Spans = append(c.Spans, Span{Start: start, End: end})
	}
	if len(r.Mutations) > 0 {
		c.Window = c.Spans[0].Start
	}
}
