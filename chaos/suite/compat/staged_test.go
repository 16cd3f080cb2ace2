package compat_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The sample of a staged table has one node, which has stopped between the commit of the table's entry and its ingest.

// TestWriteSampleOfAStagedTable is a part of make sample. It writes with this build.
func TestWriteSampleOfAStagedTable(t *testing.T) {
	file := fmt.Sprintf("testdata/staged-%d.tar.gz", version.Newest)
	if _, err := os.Stat(file); err == nil || *writer == "" {
		t.Skip("needs -writer, and a format without a sample")
	}
	inPair(t, func(p pairSample) { p.writeStaged(file) })
}

func TestSamplesOfStagedTablesAreIngested(t *testing.T) {
	files, err := filepath.Glob("testdata/staged-*.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatal("no sample:", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) { inPair(t, func(p pairSample) { p.openStaged(file) }) })
	}
}

type neverIngests struct{ engine.Engine }

func (neverIngests) AddTable(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

func (p pairSample) writeStaged(file string) {
	must(p.t, encryption.CreateKeyfile(p.path("keyfile")))
	east, stop := p.start("east", eastPort, true, func(cfg *node.Config) {
		cfg.WrapEngine = func(e engine.Engine) engine.Engine { return neverIngests{e} }
	})
	ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Second)
	defer cancel()
	made, err := east.Admin().BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: "loading", Origin: &vipkvpb.TenantOrigin{Kind: "import"}})
	must(p.t, err)
	start := keys.TenantPrefix(proto.TenantID(made.Id))
	p.succeeds(east.Admin().PrepareLoad(ctx, &vipkvpb.PrepareLoadRequest{TenantId: made.Id, Key: start, Start: start}))
	rows := &vipkvpb.LoadRequest{TenantId: made.Id, AsTable: true, Items: []*vipkvpb.Item{{Key: []byte("k"), Value: []byte("staged")}}}
	if _, err := east.Admin().Load(ctx, rows); err == nil {
		p.t.Error("the row went through the log")
	}
	stop()
	packDir(p.t, p.dir, file)
}

func (p pairSample) openStaged(file string) {
	t, ctx := p.t, p.t.Context()
	must(t, compat.Unpack(file, p.dir))
	time.Sleep(time.Hour) // each bubble begins at the same time
	east, stop := p.start("east", eastPort, false)
	defer stop()
	loading, err := east.Admin().GetTenant(ctx, "loading")
	must(t, err)
	p.succeeds(east.Admin().FinishRestore(ctx, loading))
	made, err := east.Admin().CreateCredential(ctx, client.Owner{Tenant: "loading"}, "")
	must(t, err)
	if item, err := east.WithCredential(made.Credential).Get(ctx, []byte("k")); err != nil || string(item.Value) != "staged" {
		t.Errorf("the row is %+v, %v", item, err)
	}
	p.awaitThat("the table is removed", func() bool {
		left, err := os.ReadDir(p.path("east/staged"))
		return err == nil && len(left) == 0
	})
}
