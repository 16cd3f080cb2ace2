// Package stopcheck decides whether a node can be stopped without costing a range its quorum. It uses only calls that
// every release answers, so it also works before and during an upgrade.
//
// The answer is not a lock: two nodes that can each be stopped cannot always be stopped together.
package stopcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// pollInterval is the time between two requests while Check waits for heartbeats.
const pollInterval = 200 * time.Millisecond

var (
	// ErrNoSuchNode means that the cluster has no member with the id.
	ErrNoSuchNode = errors.New("the cluster has no such node")
	// ErrUndecided means that the placement driver could not tell in time whether another node runs.
	ErrUndecided = errors.New("it is not known yet which nodes run")
)

// Cluster is the part of client.Admin that Check uses.
type Cluster interface {
	ListNodes(ctx context.Context) ([]*vipkvpb.Node, error)
	ListRanges(ctx context.Context, after []byte, limit int) ([]*vipkvpb.RangeInfo, []byte, error)
}

// Answer is the result of Check.
type Answer struct {
	// Needed is the number of ranges that would have no quorum without the node. 0 means that it can be stopped.
	Needed uint32
	// Range is the id of one of these ranges. It is 0 if there is none, or if the list of ranges does not show one.
	Range uint64
	// Down, Unreached and Behind are the other nodes with a voter of Range that does not count: the node is not live or is
	// stopping, it and another voter do not reach each other, or it is still catching up.
	Down, Unreached, Behind []uint64
}

// Check reports how many ranges need a node for their quorum.
//
// The placement driver counts a node as live for a few seconds after it has stopped. So Check waits until each of the
// other nodes has either sent a heartbeat since the call began, or is known to be down. If that takes longer than
// patience, it returns ErrUndecided.
func Check(ctx context.Context, c Cluster, node uint64, patience time.Duration) (Answer, error) {
	began := time.Now()
	for {
		waited := time.Since(began)
		nodes, err := c.ListNodes(ctx)
		if err != nil {
			return Answer{}, err
		}
		i := slices.IndexFunc(nodes, func(n *vipkvpb.Node) bool { return n.Id == node })
		if i < 0 {
			return Answer{}, fmt.Errorf("node %d: %w", node, ErrNoSuchNode)
		}
		silent := slices.IndexFunc(nodes, func(n *vipkvpb.Node) bool { return n.Id != node && inDoubt(n, waited) })
		switch {
		case silent < 0 && nodes[i].Needed == 0 && !slices.ContainsFunc(nodes, countsUnreached):
			return Answer{}, nil
		case silent < 0:
			return explain(ctx, c, nodes[i], nodes)
		case waited > patience:
			return Answer{}, fmt.Errorf("%w: node %d has not reported to the placement driver for %v",
				ErrUndecided, nodes[silent].Id, waited.Round(time.Second))
		}
		if err := (wait.Real{}).Sleep(ctx, pollInterval); err != nil {
			return Answer{}, err
		}
	}
}

// inDoubt reports whether a node has sent no heartbeat within the last period, and is not known to be down either.
func inDoubt(n *vipkvpb.Node, period time.Duration) bool {
	return n.State == vipkvpb.NodeState_NODE_STATE_UNKNOWN ||
		n.State == vipkvpb.NodeState_NODE_STATE_LIVE && n.LastHeartbeatMsAgo >= period.Milliseconds()
}

// countsUnreached reports whether a node's binary is so old that, as the placement driver, it counts voters that their
// leaders do not hear. Check then examines all ranges itself.
func countsUnreached(n *vipkvpb.Node) bool { return version.Of(n.NewestVersion) < version.Push }

// explain looks for the ranges that need the node. It prefers to name one that needs it because nodes are down, since a
// voter whose progress is not reported yet only seems to be behind.
func explain(ctx context.Context, c Cluster, node *vipkvpb.Node, nodes []*vipkvpb.Node) (Answer, error) {
	byStore := map[uint64]*vipkvpb.Node{}
	for _, n := range nodes {
		byStore[n.StoreId] = n
	}
	var best Answer
	var needed uint32
	for after := []byte(nil); ; {
		ranges, next, err := c.ListRanges(ctx, after, 0)
		if err != nil {
			return Answer{}, err
		}
		for _, r := range ranges {
			// In a joint configuration, the old voters and the new voters must both have a quorum.
			for _, role := range []vipkvpb.ReplicaRole{
				vipkvpb.ReplicaRole_REPLICA_ROLE_OUTGOING, vipkvpb.ReplicaRole_REPLICA_ROLE_INCOMING,
			} {
				found, spare, votes := otherVoters(r, role, node, byStore)
				if !votes || len(found.Down)+len(found.Unreached)+len(found.Behind) <= spare {
					continue
				}
				if found.Needed = node.Needed; node.Needed > 0 && len(found.Down) > spare {
					return found, nil
				}
				if needed++; best.Range == 0 {
					best = found
				}
				break
			}
		}
		if after = next; len(next) == 0 {
			best.Needed = cmp.Or(node.Needed, needed)
			return best, nil
		}
	}
}

// otherVoters examines the replicas of r that are voters or have the given role, and lists those that do not count.
// votes is true if node has one of them. spare is how many of the others may fail while node is stopped; it is negative
// if node's own vote is needed.
func otherVoters(
	r *vipkvpb.RangeInfo, role vipkvpb.ReplicaRole, node *vipkvpb.Node, byStore map[uint64]*vipkvpb.Node,
) (found Answer, spare int, votes bool) {
	all, lagMax := 0, schedule.DefaultConfig().LagEntriesMax
	var counting []*vipkvpb.Node
	for _, rep := range r.Replicas {
		n := byStore[rep.StoreId]
		if rep.Role != vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER && rep.Role != role {
			continue
		}
		all++
		cutOff := func(o *vipkvpb.Node) bool {
			return slices.Contains(n.Unreached, o.Id) || slices.Contains(o.Unreached, n.Id)
		}
		switch {
		case n == node:
			votes = true
		case n == nil: // a removed node, whose id is no longer listed
			spare--
		case n.State != vipkvpb.NodeState_NODE_STATE_LIVE || n.Stopping:
			found.Down = append(found.Down, n.Id)
		case !rep.Live && r.Applied > 0, slices.ContainsFunc(counting, cutOff): // Applied is 0 until the leader has reported
			found.Unreached = append(found.Unreached, n.Id)
		case rep.Match == 0 || rep.Match+lagMax < r.Applied:
			found.Behind = append(found.Behind, n.Id)
		default:
			counting = append(counting, n)
		}
	}
	found.Range = r.Id
	quorum := all/2 + 1
	return found, spare + all - 1 - quorum, votes
}
