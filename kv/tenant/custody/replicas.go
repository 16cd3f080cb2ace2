package custody

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// catchUpTimeout is how long a turn waits for the heartbeats that report the replicas' progress.
	catchUpTimeout = 5 * time.Second
	catchUpPoll    = 500 * time.Millisecond
	// indexAsksMax bounds the ranges that are asked at a time. Tens of thousands must answer within stepTimeout.
	indexAsksMax = 32
)

// awaitReplicas returns nil once every replica of a tenant's ranges has logged all writes that were acknowledged before
// the call. A quorum is not enough, because a recovery from a lost majority continues from any replica. If that one
// lacked a new key or a resealed value, values of any age would be unreadable, and not only the latest writes lost.
func (k *Keeper) awaitReplicas(ctx context.Context, t proto.TenantID) error {
	indexes, err := k.appliedIndexes(ctx, t)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		view, err := k.cfg.View(ctx)
		if err != nil {
			return fmt.Errorf("list the ranges: %w", err)
		}
		if err = dropCaughtUp(indexes, view); err == nil || time.Since(began) > catchUpTimeout {
			return err
		}
		if err := (wait.Real{}).Sleep(ctx, catchUpPoll); err != nil {
			return err
		}
	}
}

// appliedIndexes returns, by range, a log index that covers the tenant's acknowledged writes.
func (k *Keeper) appliedIndexes(ctx context.Context, t proto.TenantID) (map[uint64]uint64, error) {
	ranges, err := k.cfg.Ranges(ctx, t)
	if err != nil {
		return nil, err
	}
	start, end := keys.TenantSpan(t)
	borders, indexes := slices.Concat([][]byte{start}, ranges.Borders(indexAsksMax), [][]byte{end}), map[uint64]uint64{}
	var mu sync.Mutex
	var parts errgroup.Group
	for i, end := range borders[1:] {
		parts.Go(func() error {
			for next := borders[i]; len(next) > 0 && (len(end) == 0 || bytes.Compare(next, end) < 0); {
				closed, err := k.askIndex(ctx, t, next)
				if err != nil {
					return fmt.Errorf("ask a range for its log index: %w", err)
				}
				mu.Lock()
				indexes[closed.GetRangeId()], next = max(indexes[closed.GetRangeId()], closed.GetIndex()), closed.GetEnd()
				mu.Unlock()
			}
			return nil
		})
	}
	return indexes, parts.Wait()
}

func (k *Keeper) askIndex(ctx context.Context, t proto.TenantID, key []byte) (*internalpb.ClosedTimestamp, error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: &internalpb.CloseTimestampRequest{}})
	if err != nil {
		return nil, err
	}
	cmd.Route = mvcc.Route{Key: key}
	resp, err := k.cfg.Send(ctx, cmd)
	return mvcc.AnswerOf[*internalpb.ClosedTimestamp](resp), err
}

// dropCaughtUp deletes the ranges whose replicas have all logged their index. If a range is left, it returns the reason.
func dropCaughtUp(indexes map[uint64]uint64, view *internalpb.ClusterViewResponse) (reason error) {
	nodes := map[uint64]uint64{} // by store; the replicas on removed nodes do not count
	for _, s := range view.Stores {
		nodes[s.Store.GetStoreId()] = s.Store.GetNodeId()
	}
	for _, status := range view.Ranges {
		r := status.GetRange()
		index, wanted := indexes[r.GetDesc().GetRangeId()]
		if !wanted {
			continue
		}
		behind := slices.IndexFunc(r.Desc.Replicas, func(replica *internalpb.Replica) bool {
			return nodes[replica.StoreId] != 0 && !slices.ContainsFunc(r.Progress, func(p *internalpb.ReplicaProgress) bool {
				return p.ReplicaId == replica.ReplicaId && p.Match >= index
			})
		})
		if behind < 0 {
			delete(indexes, r.Desc.RangeId)
		} else if reason == nil {
			reason = fmt.Errorf("the replica of range %d on node %d is behind: start the node, or remove it from the cluster",
				r.Desc.RangeId, nodes[r.Desc.Replicas[behind].StoreId])
		}
	}
	if reason == nil && len(indexes) > 0 {
		reason = fmt.Errorf("%d ranges have just split or merged", len(indexes))
	}
	return reason
}

// awaitStandby is awaitReplicas for the copy in a paired cluster, which may be promoted at any time.
// While it only waits, it leaves the rotation's place among turnsMax to another one.
func (k *rotator) awaitStandby(ctx context.Context, t proto.TenantID) error {
	if k.cfg.AwaitStandby == nil {
		return nil
	}
	released := false
	err := k.cfg.AwaitStandby(ctx, t, func() { k.turns.Release(struct{}{}); released = true })
	if released {
		k.turns.Reacquire(struct{}{})
	}
	return err
}
