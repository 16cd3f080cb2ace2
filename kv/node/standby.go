package node

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/kv/standby/link"
	"github.com/vipkv/vipkv/kv/standby/pair"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// standby has the node's parts of a pair of clusters.
type standby struct {
	fences *tenant.Fences
	link   link.Server
	pairs  *pair.Service
}

func (n *Node) newFences() *tenant.Fences {
	f := tenant.NewFences(func() tenant.SystemKV { return n.member.SystemKV() })
	f.ForgetKeys = func(t proto.TenantID) { n.keyring.Forget(t) }
	return f
}

// newPairs returns the Standby service. Its function literals use components that are made later.
func (n *Node) newPairs() *pair.Service {
	now, kv := n.member.Commits().Begin, n.member.SystemKV()
	copies := sync.OnceValue(n.restores) // it remembers what first copies have lately written
	s := pair.New(pair.Config{Self: n.id.Member, MemberAuthority: n.id.Authority.Raw,
		KV: kv, EraseHistory: kv.EraseHistory, Registry: n.registry, Fences: n.standby.fences,
		Journal: journal.New(journal.Config{Router: n.member.Router(), Now: now, Fences: n.standby.fences, Ranges: n.tenantRanges()}),
		Dialer:  link.Dialer{Connect: n.conns.connect, Handshake: n.conns.handshaker.CallAsGuest},
		View:    n.member.Cluster().ViewPart, Dial: n.member.Dial, Planner: n.member.Planner(), Term: n.member.SystemTerm,
		Now: now, NowMs: n.member.ClusterMs, Authority: n.authority.export, Adopt: n.authority.share, Refresh: n.refreshAccess,
		AdvanceClock: n.member.AdvanceClock, Lead: n.member.Lead,
		Backups: func(ctx context.Context) (*vipkvpb.ListBackupsResponse, error) {
			return n.backups.ListBackups(ctx, nil)
		},
		Keys: n.keyServices, Codec: n.backupCodec,
		TryKeys: func(ctx context.Context, keys *internalpb.TenantKeys) error {
			return n.custody.TryEverywhere(ctx, keys)
		},
		Restamp: func(ctx context.Context, p *internalpb.PairRecord) error { return n.watches.Consumers.Restamp(ctx, p) },
		Eraser:  func() pair.Eraser { return n.restores() },
		Shred:   n.shredCompletely,
		Split: func(ctx context.Context, key []byte) error {
			_, err := n.admin.SplitRange(ctx, &vipkvpb.SplitRangeRequest{Key: key})
			return err
		},
		AwaitRoom: func(ctx context.Context, key []byte, bytes, total uint64) error {
			return copies().AwaitRoom(ctx, key, bytes, total)
		},
		SafePoints: n.freshSafePoints, ClusterVersion: n.member.Version, Events: n.events.Record, Audit: n.recordAct, Logger: n.log})
	n.metrics.MustRegister(s)
	return s
}

func (n *Node) shredCompletely(ctx context.Context, req *vipkvpb.ShredTenantRequest) error {
	n.log.Info("shredding the clone of a shredded tenant", "tenant", req.Tenant)
	resp, err := n.admin.ShredTenant(ctx, req)
	if err != nil {
		return err
	}
	report, _, err := shredreport.Open(resp.Report)
	if err == nil && !report.Complete {
		err = fmt.Errorf("this can still be read: %s", strings.Join(report.Remaining, " "))
	}
	return err
}

func (n *Node) freshSafePoints(ctx context.Context) (none safepoint.Points, _ error) {
	now, err := n.member.Commits().Begin(ctx)
	if err != nil {
		return none, err
	}
	points, err := hold.Read(ctx, n.member.SystemKV(), now, n.cfg.History)
	if err != nil {
		return none, err
	}
	return points.All, nil
}

// refreshAccess makes the node notice changed credentials and a changed authority at once.
func (n *Node) refreshAccess(ctx context.Context) error {
	if cert := n.certificate.current(); cert != nil && n.certificate.signersChanged(ctx, cert) {
		if err := n.certificate.renew(ctx); err != nil {
			return err
		}
	}
	return n.auth.Refresh(ctx)
}

func (n *Node) serveLink(ctx context.Context) error {
	return n.standby.link.Run(ctx, n.standby.pairs.Peer, n.standby.pairs.Link())
}
