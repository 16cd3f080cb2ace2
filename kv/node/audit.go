package node

import (
	"context"
	"encoding/hex"
	"time"

	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
)

// AuditDir is the directory of a node's audit files, within its data directory.
const AuditDir = "audit"

// openAudit begins this process's audit record.
func (n *Node) openAudit() (err error) {
	n.audit, err = audit.Open(audit.Config{Node: n.id.Member.Node, Key: audit.NewKey(n.keyfile.Pepper()),
		Dir:   audit.Dir{FS: n.cfg.FS, Path: n.cfg.FS.PathJoin(n.cfg.DataDir, AuditDir)},
		Start: map[string]string{"version": n.cfg.Version, "cluster": hex.EncodeToString(n.id.Member.Cluster[:])},
		Now:   time.Now, Keep: n.cfg.AuditKeep, Logger: n.log, Registerer: n.metrics,
		ClusterVersion: func() version.Version { return n.member.Version() }})
	return err
}

// recordAct is an act.Sink.
func (n *Node) recordAct(a act.Act) { n.audit.Record(a) }

func (n *Node) copyAudit(ctx context.Context) error { return n.audit.Copy(ctx, n.internal) }

// recordKeyLoad records that the node has unwrapped a tenant's keys, or has failed to.
func (n *Node) recordKeyLoad(t proto.TenantID, err error) {
	if t != keys.InternalTenant {
		n.recordAct(act.Act{Kind: act.Key, Name: "LoadKeys", TenantID: t, Outcome: status.Code(rpcerr.Encode(err)).String()})
	}
}
