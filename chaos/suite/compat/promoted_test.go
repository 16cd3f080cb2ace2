package compat_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The sample of a promotion has the clusters of pairSample. West was promoted, east has the clone bank-lost, and both have made
// a backup. West has shredded the tenant gone while east, which has its standby, was stopped.

// TestWriteSampleOfAPromotion is a part of make sample. It writes with this build.
func TestWriteSampleOfAPromotion(t *testing.T) {
	file := fmt.Sprintf("testdata/promoted-%d.tar.gz", version.Newest)
	if _, err := os.Stat(file); err == nil || *writer == "" {
		t.Skip("needs -writer, and a format without a sample")
	}
	inPair(t, func(p pairSample) { p.writePromoted(file) })
}

func TestSamplesOfPromotionsContinue(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters for each sample")
	}
	files, err := filepath.Glob("testdata/promoted-*.tar.gz")
	must(t, err)
	own := filepath.Join(t.TempDir(), "this-build")
	inPair(t, func(p pairSample) { p.writePromoted(own) })
	for _, file := range append(files, own) {
		t.Run(filepath.Base(file), func(t *testing.T) { inPair(t, func(p pairSample) { p.openPromoted(file) }) })
	}
}

func (p pairSample) succeeds(_ any, err error) {
	p.t.Helper()
	must(p.t, err)
}

func (p pairSample) backUp(site *client.Client) {
	objects, err := store.Open(p.t.Context(), "dir:"+p.path("backups"), store.Options{})
	must(p.t, err)
	job := backup.NewJob(backup.Config{Admin: site.Admin(), Archive: archive.New(objects), Name: "job", Tenants: []string{"bank"},
		FullAfter: 100, Hold: 25 * time.Hour})
	if result, err := job.Run(p.t.Context(), false); err != nil || len(result.Gaps) > 0 {
		p.t.Errorf("the backup: %+v, %v", result, err)
	}
}

func (p pairSample) writePromoted(file string) {
	t, ctx, bank, gone := p.t, p.t.Context(), &vipkvpb.TenantChoice{Name: "bank"}, &vipkvpb.TenantChoice{Name: "gone"}
	must(t, encryption.CreateKeyfile(p.path("keyfile")))
	east, stopEast := p.start("east", eastPort, true)
	west, stopWest := p.start("west", westPort, true)
	must(t, sites.Pair(ctx, sites.Site{Name: "east", Admin: east.Admin()}, sites.Site{Name: "west", Admin: west.Admin()}))
	for site, choice := range map[*client.Client]*vipkvpb.TenantChoice{east: bank, west: gone} {
		_, credential, err := site.Admin().CreateTenant(ctx, choice.Name)
		must(t, err)
		must(t, os.WriteFile(p.path(choice.Name), []byte(credential), 0o600))
		p.succeeds(site.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice}))
	}
	p.append(eastPort, 1)
	p.backUp(east)
	time.Sleep(5 * time.Second)
	stopEast()
	p.succeeds(west.Admin().PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: bank, AcceptLoss: true}))
	p.backUp(west)
	east, stopEast = p.start("east", eastPort, false)
	paired, err := east.Admin().StandbyStatus(ctx, "bank")
	must(t, err)
	p.succeeds(sites.KeepLost(ctx, east.Admin(), paired.Tenants[0]))
	p.succeeds(east.Admin().RejoinStandby(ctx, &vipkvpb.RejoinStandbyRequest{Tenants: bank}))
	time.Sleep(10 * time.Second)
	p.backUp(east)
	stopEast()
	p.succeeds(west.Admin().RemoveStandby(ctx, &vipkvpb.RemoveStandbyRequest{Tenants: gone, Force: true}))
	p.succeeds(west.Admin().ShredTenant(ctx, "gone", 0))
	stopWest()
	packDir(t, p.dir, file)
}

func (p pairSample) openPromoted(file string) {
	t, ctx := p.t, p.t.Context()
	must(t, compat.Unpack(file, p.dir))
	time.Sleep(time.Hour) // each bubble begins at the same time
	east, stopEast := p.start("east", eastPort, false)
	defer stopEast()
	_, stopWest := p.start("west", westPort, false)
	defer stopWest()
	c := p.client(westPort, "bank")
	defer c.Close()
	p.succeeds(c.Redact(ctx, "log", 1))
	p.checkPromotedBranch(c)
	p.switchTo(east)
	p.backUp(east)
	var states []vipkvpb.RecordState
	must(t, restore.EachChange(ctx, east.Admin(), "bank-lost", 0, func(c *vipkvpb.Change) error {
		states = append(states, c.Record.GetState())
		return nil
	}))
	if !slices.Equal(states, []vipkvpb.RecordState{vipkvpb.RecordState_RECORD_REDACTED}) {
		t.Errorf("the records of the clone are %v", states)
	}
	if losses, err := sites.Losses(ctx, east.Admin(), ""); err != nil || len(losses) != 1 {
		t.Errorf("the losses are %v, %v", losses, err)
	}
	if _, err := east.Admin().GetTenant(ctx, "gone"); status.Code(err) != codes.NotFound {
		t.Errorf("the copy of the shredded tenant: %v", err)
	}
}
