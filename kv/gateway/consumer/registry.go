package consumer

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// Config has the dependencies of a Registry. All are required.
type Config struct {
	Router *route.Router
	System tenant.SystemKV
	Hub    *watch.Hub
	// Tenant returns a tenant's record.
	Tenant func(context.Context, proto.TenantID) (*internalpb.TenantRecord, error)
	// CheckStorage returns the error for a write of a tenant that is at its storage quota, and otherwise nil.
	CheckStorage func(proto.TenantID) error
	// Now returns a fresh timestamp, and NowMs the cluster's time as this node knows it.
	Now   func(context.Context) (proto.Timestamp, error)
	NowMs func() int64
	// LeadsSystemRange reports whether this node has to move the holds.
	LeadsSystemRange func() bool
	// History is the cluster's setting history. Hold is its setting consumer-hold; see Registry.SetDefaultHold.
	History, Hold  time.Duration
	ClusterVersion version.Source
	Logger         *slog.Logger
}

// Registry registers and lists consumers. Its methods may be called concurrently.
type Registry struct {
	cfg           Config
	defaultHoldMs atomic.Int64
	turns         *wait.Turns[proto.TenantID] // for the requests of tenants to the system range
	survey        atomic.Pointer[survey]      // of Run's last pass; nil unless this node leads the system range

	mu      sync.Mutex
	waiting map[proto.TenantID][]*registration
}

// New returns a registry.
func New(cfg Config) *Registry {
	r := &Registry{cfg: cfg, turns: wait.NewTurns[proto.TenantID](1, wait.Real{}), waiting: map[proto.TenantID][]*registration{}}
	r.SetDefaultHold(cfg.Hold)
	return r
}

// SetDefaultHold sets the time for the consumers that ask for none. It applies from their next registration on.
func (r *Registry) SetDefaultHold(d time.Duration) { r.defaultHoldMs.Store(d.Milliseconds()) }

func (r *Registry) requireGate() error {
	return r.cfg.ClusterVersion.Require(version.Lifecycle, "a registered consumer")
}

// change sends a request to the system range. If the tenant's holds have just been changed, it waits and tries again.
func (r *Registry) change(ctx context.Context, req *internalpb.TenantHoldsRequest) ([]*internalpb.ConsumerHold, error) {
	for {
		resp, err := coordinator.Execute[*internalpb.TenantHoldsResponse](ctx, r.cfg.Router.Send, proto.SystemTenant, req)
		if _, throttled := errors.AsType[*rpcerr.ThrottledError](err); !throttled ||
			(wait.Real{}).Sleep(ctx, max(rpcerr.PauseOf(err), 10*time.Millisecond)) != nil {
			return resp.GetConsumers(), err
		}
	}
}

// holds returns a tenant's holds, in the order of their cursors.
func (r *Registry) holds(ctx context.Context, t proto.TenantID) ([]*internalpb.ConsumerHold, error) {
	if err := r.requireGate(); err != nil {
		return nil, err
	}
	if err := r.turns.Acquire(ctx, t); err != nil {
		return nil, err
	}
	defer r.turns.Release(t)
	return r.change(ctx, &internalpb.TenantHoldsRequest{Tenant: uint32(t)})
}

// find returns the hold of a cursor, or nil.
func find(holds []*internalpb.ConsumerHold, cursor []byte) *internalpb.ConsumerHold {
	if i := slices.IndexFunc(holds, func(h *internalpb.ConsumerHold) bool { return bytes.Equal(h.Name, cursor) }); i >= 0 {
		return holds[i]
	}
	return nil
}

// List returns a tenant's consumers, in the order of their cursors.
func (r *Registry) List(ctx context.Context, t proto.TenantID) ([]*vipkvpb.Consumer, error) {
	holds, err := r.holds(ctx, t)
	if err != nil {
		return nil, err
	}
	var list []*vipkvpb.Consumer
	for _, h := range holds {
		c, _, err := r.describe(ctx, t, h)
		if err != nil {
			return nil, err
		}
		if c != nil {
			list = append(list, c)
		}
	}
	return list, nil
}

// Release ends a consumer's hold, and reports whether it had one.
func (r *Registry) Release(ctx context.Context, t proto.TenantID, cursor []byte) (found bool, err error) {
	holds, err := r.holds(ctx, t)
	if err != nil || find(holds, cursor) == nil {
		return false, err
	}
	_, err = r.change(ctx, &internalpb.TenantHoldsRequest{Tenant: uint32(t), Release: [][]byte{cursor}})
	return true, err
}

// CheckSave checks a Commit that names a cursor. At a full quota, admission has let it pass as one that adds no data,
// and CheckSave refuses it unless the cursor is registered (I3).
func (r *Registry) CheckSave(ctx context.Context, t proto.TenantID, cursor []byte) error {
	full := r.cfg.CheckStorage(t)
	if full == nil || r.requireGate() != nil {
		return full
	}
	holds, err := r.holds(ctx, t)
	if err == nil && find(holds, cursor) == nil {
		return full
	}
	return err
}
