package route

import (
	"context"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// storeBatch is the part of a TryAll that goes to one store.
type storeBatch struct {
	store     proto.StoreID
	commands  []*mvcc.Command
	locations []*location
	places    []int // in the list of all commands
}

// TryAll makes one attempt at each of several reads, with one call to each store. It returns a response for each command,
// or nil if the attempt has failed for any reason. The caller then uses Send, which finds the leader and reports errors.
func (r *Router) TryAll(ctx context.Context, commands []*mvcc.Command) []*mvcc.Response {
	responses := make([]*mvcc.Response, len(commands))
	if r.cfg.ExecuteAll == nil {
		return responses
	}
	var batches []*storeBatch
	for i, cmd := range commands {
		loc, store := r.cached(cmd.Route)
		if loc == nil {
			continue
		}
		n := slices.IndexFunc(batches, func(b *storeBatch) bool { return b.store == store })
		if n < 0 {
			n, batches = len(batches), append(batches, &storeBatch{store: store})
		}
		b, routed := batches[n], *cmd
		routed.Range, routed.Epoch = proto.RangeID(loc.desc.RangeId), loc.desc.Epoch.Version
		b.commands, b.locations, b.places = append(b.commands, &routed), append(b.locations, loc), append(b.places, i)
	}
	if n := slices.IndexFunc(batches, func(b *storeBatch) bool { return b.store == r.cfg.Self }); n >= 0 {
		last := len(batches) - 1 // wait.All runs it on this goroutine, while the other calls travel
		batches[n], batches[last] = batches[last], batches[n]
	}
	if len(batches) > 1 {
		wait.WillBlock(ctx)
	}
	work := make([]func(), len(batches))
	for i, b := range batches {
		work[i] = func() {
			for n, resp := range r.attemptAll(ctx, b) {
				if responses[b.places[n]] = resp; resp != nil {
					r.confirmLeader(b.locations[n], b.store)
				}
			}
		}
	}
	wait.All(r.cfg.Wait, work...)
	return responses
}

// attemptAll is attempt for a batch. It leaves a store that stays silent, so that Send does not wait for it once more.
func (r *Router) attemptAll(ctx context.Context, b *storeBatch) []*mvcc.Response {
	if b.store == r.cfg.Self {
		ctx, cancel := wait.EnsureTimeout(ctx, r.cfg.Wait, r.cfg.AttemptTimeout)
		defer cancel()
		return r.cfg.ExecuteAll(ctx, b.store, b.commands)
	}
	limited, cancel := r.cfg.Wait.WithTimeout(ctx, r.cfg.AttemptTimeout)
	defer cancel()
	for _, cmd := range b.commands {
		defer r.remote.Begin(attemptTarget{cmd.Range, b.store}, cancel)()
	}
	responses := r.cfg.ExecuteAll(limited, b.store, b.commands)
	if len(responses) == 0 && errors.Is(limited.Err(), context.DeadlineExceeded) {
		for _, loc := range b.locations {
			if !r.answeredRecently(loc, b.store) {
				r.tryElsewhere(loc, b.store, 0)
			}
		}
	}
	return responses
}

// CachedInbox reads as much of an inbox as this node has in memory, without a command (txn.Executor.CachedInbox).
func (r *Router) CachedInbox(
	ctx context.Context, t proto.TenantID, user string, sees func(stream []byte) bool, memory *mvcc.AnswerMemory,
) (streams [][]byte, entries []*internalpb.InboxEntry, ok bool) {
	if r.cfg.CachedInbox == nil {
		return nil, nil, false
	}
	return r.cfg.CachedInbox(ctx, t, user, sees, memory)
}
