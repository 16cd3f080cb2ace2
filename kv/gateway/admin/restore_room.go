package admin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/diskroom"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// roomPeriod is how long the stores' figures are used. They are themselves up to about that old when they arrive.
	roomPeriod  = time.Second
	roomTimeout = 5 * time.Second
	// loggedCopies is how often a row that goes through the log lies on a disk at first: twice in Pebble's log, and in a table.
	loggedCopies = 3
)

// loadRoom stops loads while the disks still have room for other writes. The zero value is ready to use.
//
// The free space is known only from heartbeats, and all nodes pass on rows at once. So within two periods, a node passes on at most
// its share of the room. That slows a load down only when it is about to run out of space.
type loadRoom struct {
	mu     sync.Mutex                // not held across calls
	stores []*internalpb.StoreStatus // immutable; those that take data
	asked  time.Time                 // when the period began
	asking chan struct{}             // closed when the call for new figures ends; nil without one
	sent   [2]uint64                 // in this period, and in the previous one
}

// awaitRoom returns nil once the rows of a command may be written, or a *rpcerr.DiskFullError. total is LoadRequest.total_bytes.
func (r *Restores) awaitRoom(ctx context.Context, cmd *mvcc.Command, total uint64) error {
	if cmd.AsTable {
		return r.awaitBytes(ctx, cmd.Route.Key, uint64(cmd.Price), total)
	}
	return r.AwaitRoom(ctx, cmd.Route.Key, uint64(cmd.Price), total)
}

// AwaitRoom is like awaitRoom, for rows that go through the log of the range with a replicated key.
func (r *Restores) AwaitRoom(ctx context.Context, key []byte, bytes, total uint64) error {
	return r.awaitBytes(ctx, key, bytes*loggedCopies, total)
}

func (r *Restores) awaitBytes(ctx context.Context, key []byte, bytes, total uint64) error {
	for total = cmp.Or(total, math.MaxUint64); ; {
		all, err := r.room.figures(ctx, r.Admin.Cluster)
		if err != nil {
			return err
		}
		if _, room := tightest(all, total); room >= bytes && r.room.spend(bytes, room) {
			return nil
		}
		ranges, err := r.Admin.Steps.Lookup(ctx, key, 1) // the router's cache may predate the range's move
		if err != nil {
			return status.Errorf(codes.Unavailable, "find the range of a row: %v", err)
		}
		others := func(s *internalpb.StoreStatus) bool {
			return len(ranges) > 0 && !slices.ContainsFunc(ranges[0].Desc.GetReplicas(),
				func(p *internalpb.Replica) bool { return p.StoreId == s.Store.GetStoreId() })
		}
		store, room := tightest(slices.DeleteFunc(slices.Clone(all), others), total)
		if room < bytes {
			return &rpcerr.DiskFullError{DiskFull: &vipkvpb.DiskFull{StoreIds: []uint64{store}, NeededBytes: bytes, FreeBytes: room}}
		}
		if r.room.spend(bytes, room) {
			return nil
		}
		if err := (wait.Real{}).Sleep(ctx, roomPeriod/4); err != nil {
			return err
		}
	}
}

// tightest returns the store with the least room for a load of the given size.
func tightest(stores []*internalpb.StoreStatus, total uint64) (store, room uint64) {
	room = math.MaxUint64
	for _, s := range stores {
		if n := diskroom.ForLoad(s.AvailableBytes, s.ReserveBytes, total); n < room {
			store, room = s.Store.GetStoreId(), n
		}
	}
	return store, room
}

// spend counts a write and returns true, unless this node has used its share of the room.
func (l *loadRoom) spend(bytes, room uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if recent := l.sent[0] + l.sent[1]; recent > 0 && recent+bytes > room/uint64(max(len(l.stores), 1)) {
		return false
	}
	l.sent[0] += bytes
	return true
}

// figures returns the stores that loaded rows can fill. A store below its reserve gets no rows: its ranges either do without it,
// or refuse all new data.
func (l *loadRoom) figures(ctx context.Context, cluster Cluster) ([]*internalpb.StoreStatus, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.asking != nil {
		asking := l.asking
		l.mu.Unlock()
		<-asking // within roomTimeout
		if l.mu.Lock(); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	if time.Since(l.asked) < roomPeriod {
		return l.stores, nil
	}
	l.asking = make(chan struct{})
	l.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, roomTimeout)
	view, err := cluster.ViewPart(limited, &internalpb.ClusterViewRequest{WithoutRanges: true, OnlyHeartbeats: true})
	cancel()
	l.mu.Lock()
	close(l.asking)
	if l.asking = nil; err != nil {
		return nil, status.Errorf(codes.Unavailable, "find the free disk space: %v", err)
	}
	l.stores = slices.DeleteFunc(slices.Clone(view.Stores), func(s *internalpb.StoreStatus) bool {
		return s.State != vipkvpb.NodeState_NODE_STATE_LIVE || s.CapacityBytes == 0 || s.LowDisk
	})
	if time.Since(l.asked) > 2*roomPeriod {
		l.sent[0] = 0
	}
	l.asked, l.sent = time.Now(), [2]uint64{0, l.sent[0]}
	return l.stores, nil
}
