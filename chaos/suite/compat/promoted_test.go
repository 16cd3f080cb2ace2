package compat_test

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
// a backup. West has shredded the tenant gone while east, which has its standby, was stopped. East's superseded copy of idle
// has got a redaction, and its shred of doomed-lost is unfinished.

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
	idle, doomed := &vipkvpb.TenantChoice{Name: "idle"}, &vipkvpb.TenantChoice{Name: "doomed"}
	for choice, site := range map[*vipkvpb.TenantChoice]*client.Client{bank: east, idle: east, doomed: east, gone: west} {
		_, credential, err := site.Admin().CreateTenant(ctx, choice.Name)
		must(t, err)
		must(t, os.WriteFile(p.path(choice.Name), []byte(credential), 0o600))
		p.succeeds(site.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: choice}))
	}
	p.append(eastPort, 1)
	c := p.client(eastPort, "idle")
	p.succeeds(c.Append(ctx, "log", []client.Record{{Body: []byte("x")}, {Body: []byte("y")}}, client.AppendOptions{}))
	must(t, c.Close())
	p.backUp(east)
	time.Sleep(5 * time.Second)
	stopEast()
	p.succeeds(west.Admin().PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: &vipkvpb.TenantChoice{All: true}, AcceptLoss: true}))
	p.redact("idle", 1)
	shredding := p.stallAt("shredding the clone")
	p.backUp(west)
	east, stopEast = p.start("east", eastPort, false)
	for _, name := range []string{"bank", "doomed"} {
		paired, err := east.Admin().StandbyStatus(ctx, name)
		must(t, err)
		p.succeeds(sites.KeepLost(ctx, east.Admin(), paired.Tenants[0]))
	}
	p.succeeds(east.Admin().RejoinStandby(ctx, &vipkvpb.RejoinStandbyRequest{Tenants: bank}))
	time.Sleep(10 * time.Second)
	p.backUp(east)
	p.succeeds(west.Admin().RemoveStandby(ctx, &vipkvpb.RemoveStandbyRequest{Tenants: doomed, Force: true}))
	p.succeeds(west.Admin().ShredTenant(ctx, "doomed", 0))
	select {
	case <-shredding:
	case <-time.After(time.Minute):
		t.Error("east has not begun to shred its clone")
	}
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
	time.Sleep(10 * time.Second) // without west, only the stored order leads to the shred
	if clone, err := east.Admin().GetTenant(ctx, "doomed-lost"); clone.GetPhase() != vipkvpb.TenantPhase_TENANT_PHASE_DELETING {
		t.Errorf("the clone of the shredded tenant: %v, %v", clone, err)
	}
	_, stopWest := p.start("west", westPort, false)
	defer stopWest()
	p.redact("bank", 1)
	promoted := p.client(westPort, "bank")
	defer promoted.Close()
	p.checkPromotedBranch(promoted)
	p.switchTo(east)
	p.backUp(east)
	p.checkRedacted(east, "bank-lost", 1)
	if losses, err := sites.Losses(ctx, east.Admin(), "bank"); err != nil || len(losses) != 1 {
		t.Errorf("the losses are %v, %v", losses, err)
	}
	if _, err := east.Admin().GetTenant(ctx, "gone"); status.Code(err) != codes.NotFound {
		t.Errorf("the copy of the shredded tenant: %v", err)
	}
	p.redact("idle", 2)
	time.Sleep(10 * time.Second)
	p.checkRedacted(east, "idle", 2)
	c := p.client(eastPort, "bank")
	defer c.Close()
	if eras, err := c.Eras(ctx); err != nil || len(eras) != 2 {
		t.Errorf("the eras are %v, %v", eras, err)
	}
}

// stallAt makes the sites that start later stall the task that logs a text. A stop that begins meanwhile cancels the task, and
// still ends within the node's limit for a stop.
func (p *pairSample) stallAt(text string) <-chan struct{} {
	reached := make(chan struct{}, 8)
	p.log = slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if strings.Contains(a.Value.String(), text) {
			reached <- struct{}{}
			time.Sleep(15 * time.Second)
		}
		return a
	}})
	return reached
}

func (p pairSample) redact(tenant string, seq uint64) {
	c := p.client(westPort, tenant)
	defer c.Close()
	p.succeeds(c.Redact(p.t.Context(), "log", seq))
}

// checkRedacted requires that a tenant has n records, which are all redacted.
func (p pairSample) checkRedacted(site *client.Client, tenant string, n int) {
	var states []vipkvpb.RecordState
	must(p.t, restore.EachChange(p.t.Context(), site.Admin(), tenant, 0, func(c *vipkvpb.Change) error {
		states = append(states, c.Record.GetState())
		return nil
	}))
	if !slices.Equal(states, slices.Repeat([]vipkvpb.RecordState{vipkvpb.RecordState_RECORD_REDACTED}, n)) {
		p.t.Errorf("the records of %s are %v", tenant, states)
	}
}

// The promoted site is lost before the upgrade is finished.
func TestSupersededCopyOfAnOlderPairServesAgain(t *testing.T) {
	inPair(t, func(p pairSample) {
		ctx, promote := p.t.Context(), &vipkvpb.PromoteStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: "bank"}, AcceptLoss: true, Force: true}
		must(p.t, compat.Unpack(fmt.Sprintf("testdata/pair-%d.tar.gz", version.Standby), p.dir))
		time.Sleep(time.Hour)
		east, stopEast := p.start("east", eastPort, false)
		p.succeeds(east.Admin().PromoteStandby(ctx, promote))
		west, stopWest := p.start("west", westPort, false)
		defer stopWest()
		stopEast()
		if _, err := west.Admin().PromoteStandby(ctx, promote); !strings.Contains(fmt.Sprint(err), "upgrade") {
			p.t.Errorf("before the upgrade: %v", err)
		}
		p.succeeds(west.Admin().FinishUpgrade(ctx, 0))
		time.Sleep(5 * time.Second)
		p.succeeds(west.Admin().PromoteStandby(ctx, promote))
		p.append(westPort, 4)
	})
}
