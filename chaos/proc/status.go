package proc

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Status is the cluster's own status report.
type Status struct {
	*vipkvpb.StatusResponse
}

// Live reports whether the cluster counts a node as live.
func (s *Status) Live(n int) bool {
	for _, at := range s.Nodes {
		if at.Id == uint64(n) {
			return at.State == vipkvpb.NodeState_NODE_STATE_LIVE
		}
	}
	return false
}

// missing returns the first reason why the cluster is not healthy, or "". live is the expected number of live nodes.
func (s *Status) missing(live int) string {
	have := 0
	for _, n := range s.Nodes {
		if n.State == vipkvpb.NodeState_NODE_STATE_LIVE {
			have++
		}
	}
	switch {
	case have < live:
		return fmt.Sprintf("%d of %d nodes live", have, live)
	case s.Ranges == 0:
		return "no ranges"
	case s.WithoutLeader > 0:
		return fmt.Sprintf("%d ranges without a leader", s.WithoutLeader)
	case s.UnderReplicated > 0:
		return fmt.Sprintf("%d ranges under-replicated", s.UnderReplicated)
	}
	return ""
}

// Admin returns a client with the admin credential that knows all nodes.
func (c *Cluster) Admin(ctx context.Context) (*client.Admin, error) {
	if c.admin == nil || c.known < len(c.nodes) {
		key, err := c.AdminCredential()
		if err != nil {
			return nil, err
		}
		fresh, err := c.openPatient(ctx, key)
		if err != nil {
			return nil, err
		}
		c.opened = append(c.opened, fresh) // Close closes it; the previous client may still be in use
		c.admin, c.known = fresh, len(c.nodes)
	}
	return c.admin.Admin(), nil
}

// Status requests the cluster's status once, with a timeout of ten seconds.
func (c *Cluster) Status(ctx context.Context) (*Status, error) {
	a, err := c.Admin(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, err := a.Status(ctx)
	if err != nil {
		return nil, err
	}
	return &Status{s}, nil
}

// WaitHealthy waits until this many nodes are live, all running nodes accept connections, and all ranges have a
// leader and all their replicas. The cluster's report may be as old as the nodes' last heartbeats, so it may miss a
// short outage.
func (c *Cluster) WaitHealthy(ctx context.Context, live int) error {
	return c.wait(ctx, "the cluster becomes healthy", func(s *Status) string {
		if m := s.missing(live); m != "" {
			return m
		}
		for n := range c.nodes {
			if c.Running(n+1) && !listens(c.Endpoint(n+1)) {
				return fmt.Sprintf("node %d does not listen", n+1)
			}
		}
		return ""
	})
}

func listens(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	return err == nil && conn.Close() == nil
}

// wait polls the status until missing returns "".
func (c *Cluster) wait(ctx context.Context, what string, missing func(*Status) string) error {
	return WaitFor(ctx, startWithin, what, func() (string, error) {
		s, err := c.Status(ctx)
		if err != nil {
			return "no answer: " + err.Error(), nil
		}
		return missing(s), nil
	})
}

// WaitFor polls the function missing until that returns "", for at most limit. Any other string says why the wait is
// not over. If missing returns an error, WaitFor fails at once. what names the awaited event in errors.
func WaitFor(ctx context.Context, limit time.Duration, what string, missing func() (string, error)) error {
	until := time.Now().Add(limit)
	for {
		m, err := missing()
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		if m == "" {
			return nil
		}
		if time.Now().After(until) {
			return fmt.Errorf("%s: gave up after %v: %s", what, limit, m)
		}
		if err := pause(ctx, pollEvery); err != nil {
			return fmt.Errorf("%s: %w: %s", what, err, m)
		}
	}
}

// Ranges lists all ranges.
func (c *Cluster) Ranges(ctx context.Context) (out []*vipkvpb.RangeInfo, err error) {
	a, err := c.Admin(ctx)
	if err != nil {
		return nil, err
	}
	var after []byte
	for {
		page, next, err := a.ListRanges(ctx, after, 0)
		if err != nil {
			return nil, err
		}
		out = append(out, page...)
		if len(next) == 0 {
			return out, nil
		}
		after = next
	}
}

// Leaders returns how many ranges each node leads, by node number.
func Leaders(ranges []*vipkvpb.RangeInfo) map[int]int {
	out := map[int]int{}
	for _, r := range ranges {
		if r.LeaderStore != 0 {
			out[int(r.LeaderStore)]++
		}
	}
	return out
}

// LedRanges waits until every range has a leader that runs, and lists all ranges.
func (c *Cluster) LedRanges(ctx context.Context) (ranges []*vipkvpb.RangeInfo, err error) {
	err = WaitFor(ctx, startWithin, "all ranges have leaders", func() (_ string, err error) {
		if ranges, err = c.Ranges(ctx); err != nil {
			return err.Error(), nil
		}
		for _, r := range ranges {
			if r.LeaderStore == 0 || !c.Running(int(r.LeaderStore)) {
				return fmt.Sprintf("range %d has none", r.Id), nil
			}
		}
		if len(ranges) == 0 {
			return "no range is reported", nil
		}
		return "", nil
	})
	return ranges, err
}

// MostLeaders returns the node that leads the most ranges, ignoring the node with the number except. In a tie it
// returns the lowest number. It returns 0 if no such node leads a range.
func MostLeaders(ranges []*vipkvpb.RangeInfo, except int) (best int) {
	leads := Leaders(ranges)
	delete(leads, except)
	for _, n := range slices.Sorted(maps.Keys(leads)) {
		if leads[n] > leads[best] {
			best = n
		}
	}
	return best
}

// Terms returns the sum of the terms of all ranges. It grows with each election.
func Terms(ranges []*vipkvpb.RangeInfo) (sum uint64) {
	for _, r := range ranges {
		sum += r.Term
	}
	return sum
}

// Tenant returns a client of a tenant, and creates the tenant on first use.
func (c *Cluster) Tenant(ctx context.Context, name string) (*client.Client, error) {
	if cl := c.tenant[name]; cl != nil {
		return cl, nil
	}
	key, err := c.NewTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	cl, err := c.openPatient(ctx, key)
	if err != nil {
		return nil, err
	}
	c.tenant[name], c.opened = cl, append(c.opened, cl)
	return cl, nil
}

// NewTenant creates a tenant and returns its credential.
func (c *Cluster) NewTenant(ctx context.Context, name string) (string, error) {
	a, err := c.Admin(ctx)
	if err != nil {
		return "", err
	}
	_, key, err := a.CreateTenant(ctx, name)
	if err != nil {
		return "", fmt.Errorf("make tenant %s: %w", name, err)
	}
	return key, nil
}

// reportsWithin is how old the cluster's reports on its ranges may be.
const reportsWithin = 2 * time.Second

// WaitCaughtUp waits until every replica has synced all that its leader had synced at the time of the call.
func (c *Cluster) WaitCaughtUp(ctx context.Context) error {
	return c.WaitCaughtUpWhile(ctx, func() error { return nil })
}

// WaitCaughtUpWhile is like WaitCaughtUp, but calls ok before each poll, and fails at once if ok returns an error.
func (c *Cluster) WaitCaughtUpWhile(ctx context.Context, ok func() error) error {
	if err := pause(ctx, reportsWithin); err != nil {
		return err
	}
	goal := map[uint64]uint64{}
	return WaitFor(ctx, startWithin, "all replicas catch up", func() (string, error) {
		if err := ok(); err != nil {
			return "", err
		}
		ranges, err := c.Ranges(ctx)
		if err != nil {
			return err.Error(), nil
		}
		for _, r := range ranges {
			if m := behind(r, goal); m != "" {
				return m, nil
			}
		}
		return "", nil
	})
}

// behind describes a replica of r that is not live or has not reached the log index goal[r.Id], or returns "". The
// first call for a range sets that goal to the highest match index of its replicas.
func behind(r *vipkvpb.RangeInfo, goal map[uint64]uint64) string {
	if _, seen := goal[r.Id]; !seen {
		for _, p := range r.Replicas {
			goal[r.Id] = max(goal[r.Id], p.Match)
		}
	}
	for _, p := range r.Replicas {
		if p.Match < goal[r.Id] || !p.Live {
			return fmt.Sprintf("range %d on store %d is at %d of %d, live %v", r.Id, p.StoreId, p.Match,
				goal[r.Id], p.Live)
		}
	}
	return ""
}

// WaitReplaced waits until all ranges have three live voters and no replica on the lost node.
func (c *Cluster) WaitReplaced(ctx context.Context, lost int, limit time.Duration) error {
	return WaitFor(ctx, limit, "all ranges have three live voters", func() (string, error) {
		ranges, err := c.Ranges(ctx)
		if err != nil {
			return err.Error(), nil
		}
		for _, r := range ranges {
			voters := 0
			for _, p := range r.Replicas {
				if p.StoreId == uint64(lost) {
					return fmt.Sprintf("range %d still has a replica on the lost store: %s", r.Id, r.Note), nil
				}
				if p.Role == vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER && p.Live {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Sprintf("range %d has %d live voters: %s", r.Id, voters, r.Note), nil
			}
		}
		return "", nil
	})
}
