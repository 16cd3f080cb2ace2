package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/kv/node/succession"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/lineage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// openLineage reads the cluster's lineage, and makes the guard that handshakes need.
func (n *Node) openLineage() (err error) {
	n.lineage, err = succession.OpenLineage(succession.LineageConfig{Cluster: n.id.Member.Cluster, Engine: n.engine,
		System: func() tenant.SystemKV { return n.member.SystemKV() }, NowMs: n.member.ClusterMs,
		ClusterVersion: n.member.Version, Events: n.events.Record})
	if err != nil {
		return err
	}
	n.guard = succession.NewGuard(succession.GuardConfig{Lineage: n.lineage, Node: n.id.Member.Node, Identity: n.identityDir,
		Peers: n.member.Peers(), Stop: n.fail, Leads: n.member.LeadsSystemRange,
		Probe: func(ctx context.Context, to member.Target) (peering.Peer, error) {
			return n.conns.handshake(ctx, to, internalpb.Purpose_PROBE)
		},
		Events: n.events.Record, Logger: n.log, Registerer: n.metrics})
	return nil
}

// waitWhileSuperseded returns when the identity directory has no mark of a successor.
func (n *Node) waitWhileSuperseded(ctx context.Context) error {
	for {
		err := n.identityDir.CheckNotSuperseded()
		superseded, marked := errors.AsType[*identity.SupersededError](err)
		if !marked {
			return err
		}
		n.setWaitReason(fmt.Sprintf("%v. %s", superseded, superseded.Remedy()))
		if err := (wait.Real{}).Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// descent says how a new cluster comes from the old one.
type descent struct {
	kind          string   // lineage.Copy or lineage.Recovery
	peerAddresses []string // of the old cluster's nodes, for a recovery
	boundMs       int64    // the old oracle's bound
}

// record adds the step to the lineage of the stores that make a new cluster.
func (d descent) record(stores []*openedCopy, cluster [16]byte) error {
	r := &internalpb.AncestorRecord{PeerAddresses: d.peerAddresses, Step: &vipkvpb.ClusterAncestor{Kind: d.kind,
		ClusterId: hex.EncodeToString(stores[0].id.ClusterID[:]), HeirId: hex.EncodeToString(cluster[:]),
		At: uint64(proto.MakeTimestamp(d.boundMs, 0)), MadeMs: time.Now().UnixMilli()}}
	var engines []engine.Engine
	for _, o := range stores {
		generation, err := readNumber(o.store, generationRecord)
		if err != nil {
			return fmt.Errorf("%s: %w", o.DataDir, err)
		}
		if engines = append(engines, o.store); d.kind == lineage.Recovery {
			r.Survivors = append(r.Survivors, &internalpb.Survivor{NodeId: uint64(o.id.NodeID), Generation: generation})
		}
	}
	return succession.Found(engines, r)
}
