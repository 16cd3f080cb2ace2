package node

import (
	"context"
	"encoding/hex"
	"errors"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/backup/clusterrecords"
	"github.com/vipkv/vipkv/kv/backup/restore/unseal"
	"github.com/vipkv/vipkv/kv/backup/source"
	"github.com/vipkv/vipkv/kv/gateway/admin"
	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// openBackups makes the Backup service.
func (n *Node) openBackups() (err error) {
	if n.backupCodec, err = encryption.NewCodec(); err != nil {
		return err
	}
	n.backups = source.New(source.Config{Reader: source.Reader{Send: n.member.Router().Send},
		Standbys: follow.Reader{KV: n.member.SystemKV(), Fences: n.standby.fences}, HistoryMs: n.cfg.History.Milliseconds(),
		KV: n.member.SystemKV(), Registry: n.registry, Domain: n.backupDomain, ClusterRecords: n.clusterRecords(),
		Now: n.member.Commits().Begin, NowMs: n.member.ClusterMs, Yield: n.member.Yield, Events: n.events.Record, Use: n.member.ViewUse,
		Ranges: n.tenantRanges(), LeaderAddress: n.member.Router().LeaderEndpoint,
		ClusterID: hex.EncodeToString(n.id.Member.Cluster[:]), ClusterVersion: n.member.Version, InUseSince: n.member.InUseSince})
	return n.metrics.Register(n.backups)
}

// backupDomain returns a tenant's keys for a backup. The keyring refuses those of a suspended tenant, so they are
// unwrapped for each call, and never cached. So are those of a standby, whose nodes take no part in a rotation.
func (n *Node) backupDomain(ctx context.Context, t proto.TenantID) (*encryption.Domain, error) {
	if !n.standby.fences.Pairing(t).Standby {
		d, err := n.keyring.Domain(ctx, t)
		if _, inactive := errors.AsType[*rpcerr.TenantStateError](err); !inactive {
			return d, err
		}
	}
	record, err := n.registry.ByID(ctx, t)
	if err != nil {
		return nil, err
	}
	if err := source.CheckPhase(record); err != nil {
		return nil, err
	}
	d, err := encryption.Unlock(ctx, n.keyServices, record.Keys, encryption.Options{Codec: n.backupCodec})
	n.recordKeyLoad(t, err)
	return d, err
}

func (n *Node) backupSealerFor(ctx context.Context, t proto.TenantID) (mvcc.Sealer, error) {
	d, err := n.backupDomain(ctx, t)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// clusterRecords returns the service that backs up and restores the records that belong to no tenant.
func (n *Node) clusterRecords() *clusterrecords.Service {
	return &clusterrecords.Service{KV: n.member.SystemKV(), Registry: n.registry, Usage: n.internal, Keyfile: n.keyfile,
		Codec: n.backupCodec, Authority: n.authority.export, Adopt: n.authority.adopt, AdoptionTime: signersCheckEvery + time.Second,
		Now: n.member.Commits().Begin, ClusterID: hex.EncodeToString(n.id.Member.Cluster[:]), ClusterVersion: n.member.Version,
		Reports: report.NewCopier(n.reportConfig()), Events: n.events.Record}
}

// restores returns the Restore service.
func (n *Node) restores() *admin.Restores {
	return &admin.Restores{Admin: n.admin, Gateway: n.gateway, Now: n.member.Commits().Begin, LoadRecords: n.clusterRecords().Load,
		Frames: unseal.Opener{Keys: n.keyServices, Audit: n.recordAct}, ClusterID: hex.EncodeToString(n.id.Member.Cluster[:])}
}
