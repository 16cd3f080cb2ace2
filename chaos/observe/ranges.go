package observe

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Ranges is a list of ranges in key order.
type Ranges []*vipkvpb.RangeInfo

// Lister is the part of the admin client that lists ranges.
type Lister interface {
	ListRanges(ctx context.Context, after []byte, limit int) ([]*vipkvpb.RangeInfo, []byte, error)
}

// List lists all ranges, page by page.
func List(ctx context.Context, a Lister) (out Ranges, err error) {
	var after []byte
	for {
		page, next, err := a.ListRanges(ctx, after, 0)
		if err != nil {
			return nil, fmt.Errorf("list ranges: %w", err)
		}
		out = append(out, page...)
		if len(next) == 0 {
			return out, nil
		}
		after = next
	}
}

// Leaders returns how many ranges each node leads, by node number.
func (rs Ranges) Leaders() map[int]int {
	out := map[int]int{}
	for _, r := range rs {
		if r.LeaderStore != 0 {
			out[int(r.LeaderStore)]++
		}
	}
	return out
}

// TopLeader returns the node that leads the most ranges. It ignores the node numbered except; 0 ignores none. In a tie
// it returns the lowest number. It returns 0 if none of the other nodes leads a range.
func (rs Ranges) TopLeader(except int) (best int) {
	leads := rs.Leaders()
	delete(leads, except)
	for _, n := range slices.Sorted(maps.Keys(leads)) {
		if leads[n] > leads[best] {
			best = n
		}
	}
	return best
}

// TermSum returns the sum of the terms of all ranges. It grows with each election.
func (rs Ranges) TermSum() (sum uint64) {
	for _, r := range rs {
		sum += r.Term
	}
	return sum
}

// StartingAt returns the ranges whose start key is in starts.
func (rs Ranges) StartingAt(starts [][]byte) Ranges {
	return slices.DeleteFunc(slices.Clone(rs), func(r *vipkvpb.RangeInfo) bool {
		return !slices.ContainsFunc(starts, func(s []byte) bool { return bytes.Equal(s, r.Start) })
	})
}

// Replicas returns how many replicas each node has, by node number.
func (rs Ranges) Replicas() map[int]int {
	out := map[int]int{}
	for _, r := range rs {
		for _, p := range r.Replicas {
			out[int(p.StoreId)]++
		}
	}
	return out
}

// Ranges lists all ranges.
func (v *View) Ranges(ctx context.Context) (Ranges, error) {
	a, err := v.Admin(ctx)
	if err != nil {
		return nil, err
	}
	return List(ctx, a)
}

// WaitRanges is like WaitFor, for a condition on all ranges. It retries failed requests.
func (v *View) WaitRanges(ctx context.Context, limit time.Duration, label string,
	check func(Ranges) string) error {
	return WaitFor(ctx, limit, label, func() (string, error) {
		ranges, err := v.Ranges(ctx)
		switch {
		case err != nil:
			return err.Error(), nil
		case len(ranges) == 0:
			return "no range is reported", nil
		}
		return check(ranges), nil
	})
}

// WaitLeaders waits until every range has a leader on a running node, and returns all ranges.
func (v *View) WaitLeaders(ctx context.Context) (led Ranges, err error) {
	err = v.WaitRanges(ctx, v.timeout, "wait for leaders", func(ranges Ranges) string {
		for _, r := range ranges {
			if r.LeaderStore == 0 || !v.cluster.Running(int(r.LeaderStore)) {
				return fmt.Sprintf("range %d has no running leader", r.Id)
			}
		}
		led = ranges
		return ""
	})
	return led, err
}

// WaitCaughtUp waits until every replica is live and has synced the log entries that its leader had
// synced before the call. It first sleeps for ReportAgeMax, so that the reports are not stale.
func (v *View) WaitCaughtUp(ctx context.Context) error {
	return v.WaitCaughtUpWhile(ctx, func() error { return nil })
}

// WaitCaughtUpWhile is like WaitCaughtUp, but calls check before each poll, and fails at once if check returns an
// error.
func (v *View) WaitCaughtUpWhile(ctx context.Context, check func() error) error {
	if err := Sleep(ctx, ReportAgeMax); err != nil {
		return err
	}
	goal := map[uint64]uint64{}
	return WaitFor(ctx, v.timeout, "wait for all replicas to catch up", func() (string, error) {
		if err := check(); err != nil {
			return "", err
		}
		ranges, err := v.Ranges(ctx)
		if err != nil {
			return err.Error(), nil
		}
		for _, r := range ranges {
			if lag := describeLag(r, goal); lag != "" {
				return lag, nil
			}
		}
		return "", nil
	})
}

// describeLag describes the first replica of r that is not live or has not reached the log index goal[r.Id]. It returns
// "" if there is none. The first call for a range sets that goal to the highest match index of its replicas.
func describeLag(r *vipkvpb.RangeInfo, goal map[uint64]uint64) string {
	if _, seen := goal[r.Id]; !seen {
		for _, p := range r.Replicas {
			goal[r.Id] = max(goal[r.Id], p.Match)
		}
	}
	for _, p := range r.Replicas {
		if p.Match < goal[r.Id] || !p.Live {
			return fmt.Sprintf("range %d on store %d is at index %d of %d, live %v",
				r.Id, p.StoreId, p.Match, goal[r.Id], p.Live)
		}
	}
	return ""
}

// WaitReplaced waits until all ranges have three live voters and no replica on the lost node.
func (v *View) WaitReplaced(ctx context.Context, lost int, limit time.Duration) error {
	return v.WaitRanges(ctx, limit, "wait for replacement replicas", func(ranges Ranges) string {
		for _, r := range ranges {
			voters := 0
			for _, p := range r.Replicas {
				if p.StoreId == uint64(lost) {
					return fmt.Sprintf("range %d still has a replica on the lost store: %s", r.Id, r.Note)
				}
				if p.Role == vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER && p.Live {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Sprintf("range %d has %d live voters: %s", r.Id, voters, r.Note)
			}
		}
		return ""
	})
}
