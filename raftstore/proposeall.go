package raftstore

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// ProposeAll proposes cmds[i] to the range ids[i], for each i. A worker gets its proposals in one event, so they share a
// sync and the messages to other stores. ProposeAll calls ended with each result of Propose as soon as that is known, on
// the caller's goroutine, and returns after the last.
func (s *Calls) ProposeAll(ctx context.Context, ids []proto.RangeID, cmds []*internalpb.Command, ended func(i int, err error)) {
	calls := make([]waiter[replica.Outcome], len(ids))
	first, ok := s.proposals.add(s, calls)
	open := make([]int, 0, len(ids)) // the proposals without a result
	finish := func(i int, err error) { ended(i, s.proposalError(ids[i], calls[i].value, err)) }
	if !ok {
		for i := range ids {
			finish(i, errStoppedBefore)
		}
		return
	}
	for worker := range proto.RangeID(s.cfg.Workers) {
		from := len(open)
		for i, id := range ids {
			if id%proto.RangeID(s.cfg.Workers) == worker {
				open = append(open, i)
			}
		}
		own := append([]int(nil), open[from:]...)
		if len(own) == 0 || s.cfg.Offer(ids[own[0]], func(c *replica.Core) {
			for _, i := range own {
				c.Propose(ids[i], first+uint64(i), cmds[i])
			}
		}) {
			continue
		}
		open = open[:from]
		for _, i := range own {
			s.proposals.remove(first + uint64(i))
			finish(i, rpcerr.Throttled("the store is busy", retryAfter))
		}
	}
	for len(open) > 0 {
		if err := s.cfg.Wait.Await(ctx, calls[0].wake); err != nil {
			for _, i := range open {
				s.proposals.remove(first + uint64(i))
				finish(i, err)
			}
			return
		}
		waiting := s.proposals.moveEndedBack(calls, open)
		for _, i := range open[waiting:] {
			finish(i, calls[i].err())
		}
		open = open[:waiting]
	}
}

// moveEndedBack reorders open, a list of indexes of calls, so that those that have ended come last. It returns the number
// of the others.
func (w *waiters[T]) moveEndedBack(calls []waiter[T], open []int) (waiting int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for n, i := range open {
		if !calls[i].ended {
			open[n], open[waiting] = open[waiting], i
			waiting++
		}
	}
	return waiting
}
