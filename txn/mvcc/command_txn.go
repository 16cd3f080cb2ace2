package mvcc

import (
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ownEntryPrice is the Command.Price, in bytes, of a command whose size is not known. It is high enough that the
// command gets a log entry of its own.
const ownEntryPrice = 1 << 20

// parseTxn parses an internal request of the transaction protocol. It passes other requests to parseHistory.
func (c *Command) parseTxn() error {
	switch r := c.Message.(type) {
	case *internalpb.PrewriteRequest:
		return c.prewrite(r)
	case *internalpb.CheckRequest:
		return c.check(r)
	case *internalpb.SettleRequest:
		return c.settle(r)
	case *internalpb.ForgetRequest:
		return c.forget(r)
	case *internalpb.FindAppendsRequest:
		return c.findAppends(r)
	case *internalpb.PushRequest:
		return c.push(r)
	case *internalpb.KeepAliveRequest:
		c.initRead(KindInMemory, keys.FromRouting(c.Tenant, r.Primary))
		return nil
	case *internalpb.TurnRequest:
		return c.turn(r)
	case *internalpb.LockOwnerRequest:
		c.initRead(KindInMemory, keys.Plain(c.Tenant, r.Key))
		return nil
	}
	return c.parseHistory()
}

// commitOf converts a Commit to the form that it shares with Put and Delete.
func commitOf(r *vipkvpb.CommitRequest) change {
	c := change{conditions: r.Conditions, unchanged: r.Unchanged, mutations: r.Mutations,
		appends: r.Appends, id: r.RequestId, op: 'c'}
	if len(r.Appends) > 0 {
		c.op = 's'
	}
	if HasConversations(r) {
		c.op, c.conversations = 'v', r
	}
	return c
}

// Digest returns a hash of a Commit's contents. A request with the same id but a different digest is not a retry.
func Digest(r *vipkvpb.CommitRequest) []byte {
	c := commitOf(r)
	return c.digest()
}

func (c *Command) prewrite(r *internalpb.PrewriteRequest) error {
	if r.Start == 0 || len(r.Primary) == 0 || r.Part == nil || len(r.Part.Unchanged) > 0 {
		return rpcerr.Invalid("prewrite", "needs start, primary, and a part without unchanged spans")
	}
	if r.Part.RequestId != nil && len(r.Part.Mutations)+len(r.Part.Appends)+len(r.Part.Sends) == 0 {
		return rpcerr.Invalid("prewrite", "needs a mutation or an append to store its request id")
	}
	if r.Members == nil && len(r.Entries) == 0 || !isEmptyCommit(r.Part) {
		if err := validCommit(r.Part); err != nil {
			return err
		}
	}
	if c.initCommit(r.Part); r.Index {
		c.addIndex(r.Part.Mutations)
		c.AddsData = c.AddsData || len(r.Part.Appends) > 0
	}
	if err := c.addEntries(r.Entries); err != nil {
		return err
	}
	c.addConversations(r.Part)
	if r.Members != nil {
		if err := ValidSetMembers(r.Members); err != nil {
			return err
		}
		c.addMembers(r.Members, r.MemberConditions)
	}
	lockOnly := c.latchLockOnlyKeys()
	intents := len(r.Part.Mutations) + len(r.Entries) + len(r.Part.Appends) + len(r.Part.Sends) + len(r.Part.MemberChanges) + len(lockOnly)
	c.Price += len(r.Primary) * intents // each intent has the primary key
	for _, k := range r.Others {
		c.Price += len(k)
	}
	c.run = func(e *eval) (gproto.Message, error) {
		resp, err := e.prewrite(r, lockOnly)
		if errors.Is(err, errEnded) {
			e.undo()
			resp.Written, resp.Appended, resp.Aborted, err = 0, nil, true, nil
		}
		return resp, err
	}
	return nil
}

func (c *Command) check(r *internalpb.CheckRequest) error {
	if r.At == 0 {
		return rpcerr.Invalid("check", "needs a timestamp")
	}
	part := &vipkvpb.CommitRequest{Conditions: r.Conditions, Unchanged: r.Unchanged}
	if err := validCommit(part); err != nil {
		return err
	}
	c.initCommit(part)
	c.Kind, c.ReadAt, c.HasTimestamp = KindSnapshot, r.At, true
	c.run = func(e *eval) (gproto.Message, error) {
		e.txnStart = proto.Timestamp(r.Start)
		ch := commitOf(part)
		return &internalpb.CheckResponse{}, e.checkConditions(&ch)
	}
	return nil
}

func (c *Command) push(r *internalpb.PushRequest) error {
	if r.Start == 0 || r.At == 0 || len(r.Primary) == 0 {
		return rpcerr.Invalid("push", "needs a start timestamp, a read timestamp and a primary key")
	}
	primary := keys.FromRouting(c.Tenant, r.Primary)
	c.initRead(KindSnapshot, primary)
	c.ReadAt, c.HasTimestamp = r.At, true
	c.run = func(e *eval) (gproto.Message, error) {
		e.txnStart = proto.Timestamp(r.Start)
		pushed, err := e.push(primary)
		return &internalpb.PushResponse{Pushed: pushed}, err
	}
	return nil
}

func (c *Command) settle(r *internalpb.SettleRequest) error {
	if r.Start == 0 || len(r.Keys) == 0 || r.Primary && len(r.Keys) != 1 {
		return rpcerr.Invalid("settle", "needs start and keys, and exactly one key if primary is set")
	}
	commits := r.Step == internalpb.SettleRequest_STEP_COMMIT
	if commits != (r.Version != 0) {
		return rpcerr.Invalid("settle.version", "must be set for a commit, and only then")
	}
	c.Kind, c.HasTimestamp, c.OneRange = KindWrite, true, true
	c.Price = versionOverhead*len(r.Keys) + min(int(r.Bytes), settleBytes)
	c.Settles = commits || r.Step == internalpb.SettleRequest_STEP_ABORT
	if commits && r.Bytes == 0 { // the sender does not know the transaction's size
		c.Price = ownEntryPrice
	}
	for _, k := range r.Keys {
		key := keys.FromRouting(c.Tenant, k)
		c.Spans = append(c.Spans, pointSpan(key, true))
		if prefix, _, ok := splitStreamKey(key); ok && commits {
			c.Streams, c.HasTimestamp = append(c.Streams, string(prefix)), false // see commitStream
		}
	}
	if c.Settles && c.latchJoinedLists() {
		c.HasTimestamp = false // for their counts
	}
	c.run = func(e *eval) (gproto.Message, error) { return e.settle(r) }
	return nil
}

func (c *Command) forget(r *internalpb.ForgetRequest) error {
	if len(r.Transactions) == 0 {
		return rpcerr.Invalid("forget", "needs transactions")
	}
	c.Kind, c.HasTimestamp, c.OneRange = KindWrite, true, true
	latched := map[string]bool{}
	for _, t := range r.Transactions {
		c.Price += versionOverhead + 2*len(t.Primary)
		if !latched[string(t.Primary)] {
			latched[string(t.Primary)] = true
			c.Spans = append(c.Spans, pointSpan(keys.FromRouting(c.Tenant, t.Primary), true))
		}
	}
	c.run = func(e *eval) (gproto.Message, error) {
		for _, t := range r.Transactions {
			if err := e.forget(t); err != nil {
				return nil, err
			}
		}
		return &internalpb.Empty{}, nil
	}
	return nil
}

// findAppends parses a request to look up earlier appends. The command writes nothing but receipts. It needs the
// streams' latches in order to use their windows.
func (c *Command) findAppends(r *internalpb.FindAppendsRequest) error {
	part := &vipkvpb.CommitRequest{Appends: r.Appends, Sends: r.Sends}
	if err := validCommit(part); err != nil {
		return err
	}
	c.initCommit(part)
	c.addConversations(part)
	c.AddsData = false
	c.run = func(e *eval) (gproto.Message, error) {
		appended, err := e.findAppends(r.Appends, r.Sends)
		return &internalpb.FindAppendsResponse{Appended: appended}, err
	}
	return nil
}
