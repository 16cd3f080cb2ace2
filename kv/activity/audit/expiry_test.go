package audit

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/act"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func spool(t *testing.T) *os.File {
	f, err := os.CreateTemp(t.TempDir(), "spool")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// fill adds records, and waits until they are copied.
func (n *testNode) fill(records int) {
	for range records {
		n.Log.Record(act.Act{Kind: act.Admin, Name: "Filler", Outcome: act.OK})
	}
	pass(time.Second)
}

func (n *testNode) files() map[uint64]Files {
	return map[uint64]Files{1: func(after string) (*vipkvpb.AuditPage, error) {
		return n.ReadAuditFile(n.t.Context(), &vipkvpb.ReadAuditFileRequest{NodeId: 1, After: after})
	}}
}

// overtaken is a cluster in which something happens before one of the reads.
type overtaken struct {
	*testNode
	reads  int // that come first
	happen func()
}

func (o *overtaken) ReadAudit(ctx context.Context, req *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error) {
	if o.reads == 0 {
		o.happen()
	}
	o.reads--
	return o.testNode.ReadAudit(ctx, req)
}

func TestExpiryIsNoTampering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := &memStream{}
		n := start(t, Dir{engine.MemFS(), "audit"}, stream)
		n.fill(batchMax + 100)
		expiring := func(from, to uint64, reads int) Cluster {
			stream.expired = from
			return &overtaken{n, reads, func() {
				stream.expired = min(to, uint64(len(stream.bodies)))
				if to <= uint64(len(stream.bodies)) {
					n.fill(1)
				}
			}}
		}
		const all = 2 * batchMax
		for _, c := range []struct {
			from, to uint64
			reads    int
		}{{0, 5, 0}, {5, 9, 0}, {0, batchMax + 50, 1}, {0, all, 0}, {5, all, 1}} {
			if c.from == 0 && c.to == all {
				n.stop() // it would copy the lost records again, and the next cases bring the first copies back
				report, err := VerifyCluster(t.Context(), expiring(0, all, 0), n.files())
				if err != nil {
					t.Fatal(err)
				}
				want(t, "records that are too new to expire", report, "cut-off: the node shows")
				pass(keepMin)
			}
			report, err := VerifyCluster(t.Context(), expiring(c.from, c.to, c.reads), n.files())
			if err != nil {
				t.Fatal(c, err)
			}
			want(t, fmt.Sprint("verify ", c), report)
			var export bytes.Buffer
			records, err := Export(t.Context(), expiring(c.from, c.to, c.reads), &export, spool(t))
			if left := len(stream.bodies) - int(stream.expired); err != nil || records != left {
				t.Fatalf("%v: exported %d of %d records: %v", c, records, left, err)
			}
			if report, err = verifyExport(export.Bytes(), testKey()); err != nil {
				t.Fatal(c, err)
			}
			want(t, fmt.Sprint("export ", c), report)
		}

		stream.bodies[9], stream.bodies[batchMax+59] = nil, nil
		report, err := VerifyCluster(t.Context(), expiring(0, batchMax+50, 1), n.files())
		if err != nil {
			t.Fatal(err)
		}
		want(t, "gaps on both sides of an expiry", report, "removed: /10 of", "removed: /1060 of")
	})
}

func TestAllRecordsOfAQuietNodeMayExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream := &memStream{}
		n := start(t, Dir{engine.MemFS(), "audit"}, stream)
		n.fill(1)
		n.stop()
		stream.expired = uint64(len(stream.bodies))
		want(t, "too early", n.verify(), "cut-off: the node shows")
		pass(keepMin)
		want(t, "after the shortest retention", n.verify())
	})
}

func TestFilesThatANodeRemovesDuringAVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, stream := Dir{engine.MemFS(), "audit"}, &memStream{}
		stream.down.Store(true)
		for range filesKept + 5 {
			start(t, dir, stream).stop()
		}
		report, err := VerifyFiles(func(after string) (*vipkvpb.AuditPage, error) {
			page, err := dir.Page(testKey(), after)
			if err == nil {
				err = dir.prune(ID{Run: time.Now().Add(time.Hour).UnixMilli()})
			}
			return page, err
		})
		if err != nil || report.Records != 2*(filesKept+1) {
			t.Fatal(report, err)
		}
		want(t, "files", report)
	})
}
