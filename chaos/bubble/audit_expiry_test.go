package bubble_test

import (
	"bytes"
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pausedAudit is a cluster in which something happens between a manifest and the reads of its records.
type pausedAudit struct {
	audit.Cluster
	beforeRead func()
}

func (p pausedAudit) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	p.beforeRead()
	return p.Cluster.ReadAudit(ctx, req)
}

func TestAuditRecordsExpireWhileTheyAreRead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx := options(t), t.Context()
		o.Amend = func(_ int, cfg *node.Config) { cfg.RetentionEvery = 2 * time.Second }
		c := sure(bubble.New(ctx, 1, o))(t)
		defer func() { must(t, c.Close()) }()
		admin, ahead := sure(c.Admin(ctx))(t), time.Duration(0)
		sure(admin.ChangeSettings(ctx, map[string]string{"audit-keep": "30d"}))(t)
		age := func() (floor uint64) { // each correction also adds records
			ahead += 20 * 24 * time.Hour
			c.SetClock(1, ahead)
			time.Sleep(5 * time.Second)
			sure(admin.CorrectClock(ctx))(t)
			time.Sleep(15 * time.Second)
			return sure(admin.ReadAudit(ctx, &vipkvpb.ReadAuditRequest{NodeId: 1}))(t).Lines[0].Position
		}
		floor := age()
		expiring := func() audit.Cluster {
			return pausedAudit{admin, sync.OnceFunc(func() {
				before := floor
				if floor = age(); floor <= before {
					t.Errorf("the oldest record is still at %d", floor)
				}
			})}
		}
		wantClean := func(report *audit.Report, err error) {
			t.Helper()
			if err != nil || report.Records == 0 || report.Findings != nil {
				t.Errorf("got %+v, %v", report, err)
			}
		}
		for range 2 { // a read from the start skips expired records, and a read from a later position fails
			wantClean(audit.VerifyCluster(ctx, expiring(), map[uint64]audit.Files{1: func(after string) (*vipkvpb.AuditPage, error) {
				return admin.ReadAuditFile(ctx, &vipkvpb.ReadAuditFileRequest{NodeId: 1, After: after})
			}}))
		}

		var export bytes.Buffer
		spool := sure(os.CreateTemp(t.TempDir(), "spool"))(t)
		defer spool.Close()
		sure(audit.Export(ctx, expiring(), &export, spool))(t)
		wantClean(audit.VerifyExport(&export, "export", func(lines [][]byte) (*vipkvpb.AuditPage, error) {
			return admin.CheckAudit(ctx, lines)
		}))

		if found := sure(audit.List(ctx, expiring(), audit.Filter{Until: time.Now()}))(t); len(found) == 0 {
			t.Error("a search finds none of the remaining records")
		}
	})
}
