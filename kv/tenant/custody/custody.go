// Package custody rotates and shreds tenants' encryption keys. Package encryption makes the keys, and package tenant
// stores them.
//
// The life of a rotation, which the leader of the system range carries out (Keeper.Run):
//
//  1. tenant.Registry.BeginRotation stores a new KEK and DEK. The old DEK still seals.
//  2. When every node has confirmed that it can open values of the new DEK, and every replica of the system range has
//     it, that DEK becomes active.
//  3. When every node has confirmed that it seals with it, passes over the tenant's data reseal older values in place.
//     All leaders of its ranges work at once. A pass ends when no span of keys is pending, whatever the ranges have done.
//  4. When a pass other than the first has found nothing to reseal, and every replica has the resealed values, the old
//     keys and the record's past are erased.
//
// Each step is stored together with its change of the keys, so any node can continue after a crash. A node that does
// not answer holds up steps 2 and 3, because it may be cut off and still have the old keys. A node that starts or joins
// later reads the new record.
//
// To test: go test ./chaos/bubble ./chaos/suite/standby/pairs -run KeyRotation; with a real Vault, go test -tags integration ./chaos/suite/custody.
package custody

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Config has the dependencies of a Keeper. All but Audit and AwaitStandby are required.
type Config struct {
	Cluster  string // the cluster's id
	Self     proto.NodeID
	Registry *tenant.Registry
	Keyring  *encryption.Keyring
	Ranges   spans.Lister
	Services *encryption.Services
	// View lists the members and ranges, and Dial connects to one.
	View func(context.Context) (*internalpb.ClusterViewResponse, error)
	Dial func(proto.StoreID) (grpc.ClientConnInterface, error)
	// Send executes a command on the leader of its range.
	Send func(context.Context, *mvcc.Command) (*mvcc.Response, error)
	// EraseHistory deletes all but the newest version of a record of the system tenant.
	EraseHistory func(ctx context.Context, key string) error
	// Signer returns the authority that clients know the cluster by.
	Signer func(context.Context) (*authority.Authority, error)
	// AwaitStandby returns nil once a tenant's standby, if it has one, has its present keys and rows. It calls waits at most
	// once, when it has done its costly reads and begins to wait.
	AwaitStandby func(ctx context.Context, t proto.TenantID, waits func()) error
	// MaxLag returns the bound on the lag of a tenant's standby, or 0. It must not block.
	MaxLag func(proto.TenantID) time.Duration
	// IsLeader reports whether this node leads the system range. It is harmless if two nodes believe so.
	IsLeader       func() bool
	ClusterVersion version.Source
	Audit          act.Sink
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Keeper is one node's part in the custody of keys. It implements internalpb.KeyholderServer.
type Keeper struct {
	internalpb.UnimplementedKeyholderServer
	cfg     Config
	metrics metrics

	turns *wait.Turns[struct{}] // see turnsMax
	busy  sync.Map              // by store, a channel of capacity 1; see paced
}

// New returns a Keeper.
func New(cfg Config) *Keeper {
	return &Keeper{cfg: cfg, metrics: newMetrics(cfg.Registerer), turns: wait.NewTurns[struct{}](turnsMax, nil)}
}

// Describe returns the names and states of a tenant's keys.
func (k *Keeper) Describe(ctx context.Context, name string) (*vipkvpb.TenantKeysInfo, error) {
	record, err := k.cfg.Registry.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	rot, err := k.cfg.Registry.RotationOf(ctx, proto.TenantID(record.Id))
	if err == nil && rot == nil { // it may just have ended
		record, err = k.cfg.Registry.ByID(ctx, proto.TenantID(record.Id))
	}
	if err != nil {
		return nil, err
	}
	keys := record.Keys
	if keys == nil {
		return nil, &tenant.DeletingError{Name: name}
	}
	info := &vipkvpb.TenantKeysInfo{Tenant: name, DomainId: keys.DomainId, KeyService: encryption.ServiceOf(keys)}
	if rot != nil {
		info.Rotation = rot.Progress
	}
	for _, dek := range keys.Deks {
		for _, kek := range keys.Keks {
			if kek.Id != dek.KekId {
				continue
			}
			key := &vipkvpb.DataKeyInfo{Id: dek.Id, Active: encryption.IsActive(dek), CreatedMs: dek.CreatedMs,
				KeyService: kek.Service, KeyName: kek.KeyName, KeyVersion: kek.RootVersion}
			if kek.Service != encryption.KeyfileService {
				if key.InheritedFrom, err = k.cfg.Registry.InheritedFrom(ctx, kek.MadeBy); err != nil {
					return nil, err
				}
			}
			info.DataKeys = append(info.DataKeys, key)
		}
	}
	return info, nil
}

func (k *Keeper) audit(name string, t proto.TenantID, details map[string]string) {
	k.cfg.Audit.Record(act.Act{Kind: act.Admin, Name: name, Outcome: act.OK, TenantID: t, Details: details})
}
