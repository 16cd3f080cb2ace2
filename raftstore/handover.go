package raftstore

import (
	"context"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// HandOver transfers the leadership of all ranges that another voter can lead. The system range comes last, because its
// leader runs the timestamp oracle, which all other ranges need. HandOver offers a range to each voter only once.
// Otherwise two stores that are both stopping could pass the range back and forth. HandOver returns when there is no
// voter left to try, or when ctx ends. The result is the number of ranges with other voters that this store still
// leads.
func (s *Calls) HandOver(ctx context.Context) (stillLed int) { return s.handOver(ctx, s.transferable) }

// HandOverRange is HandOver for one range.
func (s *Calls) HandOverRange(ctx context.Context, id proto.RangeID) {
	s.handOver(ctx, func() []proto.RangeID {
		if st, ok := s.Status(id); ok && isTransferable(st) {
			return []proto.RangeID{id}
		}
		return nil
	})
}

// handOver transfers the leadership of the ranges that led returns.
func (s *Calls) handOver(ctx context.Context, led func() []proto.RangeID) (stillLed int) {
	asked := map[proto.RangeID][]proto.ReplicaID{} // the voters tried so far, by range
	misses := map[proto.RangeID]int{}              // attempts that found no ready voter, by range
	for ctx.Err() == nil {
		isDone := func(id proto.RangeID) bool { return misses[id] >= missesMax }
		ranges := slices.DeleteFunc(led(), isDone)
		if len(ranges) > 1 {
			isSystem := func(id proto.RangeID) bool { return id == proto.SystemRange }
			ranges = slices.DeleteFunc(ranges, isSystem)
		}
		if len(ranges) == 0 {
			break
		}
		for _, id := range ranges {
			var to proto.ReplicaID
			var retry bool
			tried := asked[id]
			err := s.runOnCore(ctx, id, func(c *replica.Core) { to, retry = c.HandOver(id, tried) })
			switch {
			case errors.Is(err, ErrStopped):
				return len(led())
			case err != nil: // the core's queue is full, or ctx has ended
			case to == 0 && retry: // no voter is ready yet, for example just after an election
				misses[id]++
			case to == 0:
				misses[id] = missesMax
			default:
				asked[id] = append(tried, to)
			}
		}
		s.awaitHandOver(ctx, ranges)
	}
	return len(led())
}

// missesMax is the number of attempts after which HandOver gives up on a range that has no voter ready to take over.
const missesMax = 3

// handOverPolls is the number of times that awaitHandOver checks for the new leaders. All checks together take 250 ms
// by default. A healthy voter takes over in a few milliseconds.
const handOverPolls = transferPolls / 8

// awaitHandOver waits until this store leads none of the given ranges, but for at most handOverPolls checks.
func (s *Calls) awaitHandOver(ctx context.Context, ranges []proto.RangeID) {
	for range handOverPolls {
		led := s.transferable()
		isLed := func(id proto.RangeID) bool { return slices.Contains(led, id) }
		if !slices.ContainsFunc(ranges, isLed) {
			return
		}
		if s.cfg.Wait.Sleep(ctx, s.cfg.TransferTimeout/transferPolls) != nil {
			return
		}
	}
}

// transferable returns the sorted ids of the ranges that this store leads and that have another voter.
func (s *Calls) transferable() (led []proto.RangeID) {
	s.Statuses(func(st *replica.Status) bool {
		if isTransferable(st) {
			led = append(led, st.Range)
		}
		return true
	})
	slices.Sort(led)
	return led
}

func isTransferable(st *replica.Status) bool { return st.Leads && replica.Voters(st.Descriptor) > 1 }
