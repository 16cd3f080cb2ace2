package load

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/diskroom"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// figuresPeriod is how long the nodes' figures are used. They are themselves up to about that old when they arrive.
	figuresPeriod, figuresTimeout = time.Second, 2 * time.Second
	// loggedCopies is how often an appended row lies on a disk at first: twice in Pebble's log, and in a table.
	loggedCopies = 3
)

// AppendRoom stops bulk data that is written by ordinary calls, while the disks still have room for the tenants that serve. The nodes
// do that for a Loader, but cannot tell such calls from an application's. It is safe for concurrent use.
type AppendRoom struct {
	admin *client.Admin
	begun chan struct{} // closed after the first call for figures, for which all callers wait

	mu      sync.Mutex      // not held across calls
	nodes   []*vipkvpb.Node // immutable
	asked   time.Time       // when the period began
	recent  [2]uint64       // the bytes of this period and of the previous one, which the figures may lack
	total   uint64
	tenants map[string]*vipkvpb.TenantPlacement // those that were needed in this period
}

// NewAppendRoom returns the room of a cluster. It makes no call.
func NewAppendRoom(admin *client.Admin) *AppendRoom {
	return &AppendRoom{admin: admin, begun: make(chan struct{})}
}

// Take returns nil once rows of the given size may be written to a tenant, or a *rpcerr.DiskFullError. It waits only when the room
// is about to run out. While the cluster does not tell its free space, the last figures apply, or none.
func (r *AppendRoom) Take(ctx context.Context, tenant string, rowBytes int) error {
	for bytes := loggedCopies * uint64(rowBytes); ; {
		r.refresh(ctx)
		<-r.begun // within figuresTimeout
		r.mu.Lock()
		nodes, recent, total := r.nodes, r.recent[0]+r.recent[1], r.total+uint64(rowBytes)
		r.mu.Unlock()
		room := uint64(math.MaxUint64)
		if len(tightStores(nodes, recent+bytes, total)) > 0 {
			var policy *vipkvpb.PlacementPolicy
			nodes, policy = r.nodesOf(ctx, tenant, nodes)
			room = mostThatFits(recent+bytes, func(n uint64) bool { return fitsAsPart(nodes, policy, n, total) })
			if room < bytes {
				return &rpcerr.DiskFullError{DiskFull: &vipkvpb.DiskFull{StoreIds: tightStores(nodes, bytes, total), NeededBytes: bytes, FreeBytes: room}}
			}
		}
		if room >= recent+bytes {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.recent[0], r.total = r.recent[0]+bytes, r.total+uint64(rowBytes)
			return nil
		}
		if err := (wait.Real{}).Sleep(ctx, figuresPeriod/4); err != nil {
			return err
		}
	}
}

// tightStores returns the stores that have no room for the next bytes of a load.
func tightStores(nodes []*vipkvpb.Node, bytes, loadBytes uint64) (stores []uint64) {
	for _, n := range nodes {
		if knowsSpace(n) && diskroom.ForLoad(n.DiskFreeBytes, n.DiskReserveBytes, loadBytes) < bytes {
			stores = append(stores, n.StoreId)
		}
	}
	return stores
}

// refresh begins the next period if that is due. Other callers go on with the former figures meanwhile.
func (r *AppendRoom) refresh(ctx context.Context) {
	r.mu.Lock()
	first, due := r.asked.IsZero(), time.Since(r.asked) >= figuresPeriod
	if due {
		r.asked = time.Now()
	}
	r.mu.Unlock()
	if !due {
		return
	} else if first {
		defer close(r.begun)
	}
	ctx, cancel := context.WithTimeout(ctx, figuresTimeout)
	defer cancel()
	nodes, err := r.admin.ListNodes(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.recent, r.tenants = [2]uint64{0, r.recent[0]}, map[string]*vipkvpb.TenantPlacement{}; err == nil {
		r.nodes = nodes
	}
}

// nodesOf returns those of the nodes that have replicas of a tenant, and its policy. It returns all if the cluster does not say.
func (r *AppendRoom) nodesOf(ctx context.Context, tenant string, nodes []*vipkvpb.Node) ([]*vipkvpb.Node, *vipkvpb.PlacementPolicy) {
	r.mu.Lock()
	p, known := r.tenants[tenant]
	r.mu.Unlock()
	if !known {
		ctx, cancel := context.WithTimeout(ctx, figuresTimeout)
		defer cancel()
		p, _ = r.admin.TenantPlacement(ctx, tenant)
		r.mu.Lock()
		r.tenants[tenant] = p
		r.mu.Unlock()
	}
	if len(p.GetNodes()) > 0 {
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *vipkvpb.Node) bool { return !slices.Contains(p.Nodes, n.Id) })
	}
	return nodes, p.GetPolicy()
}
