package compat_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// The sample of a pair has two clusters of one node. Its tenant has switched from east to west, and its last write is only in west's journal.
// From the gate Readiness on, it has a bound on the lag, and east is in the middle of a rejoin of the tenant mail.
// From the gate Branches on, it has another tenant, which west has promoted.

// TestWriteSampleOfAPair is a part of make sample. It writes with this build.
func TestWriteSampleOfAPair(t *testing.T) {
	archive := fmt.Sprintf("testdata/pair-%d.tar.gz", version.Newest)
	if _, err := os.Stat(archive); err == nil || *writer == "" {
		t.Skip("needs -writer, and a format without a sample")
	}
	inPair(t, func(p pairSample) { p.write(archive) })
}

func TestSamplesOfPairsSwitch(t *testing.T) {
	archives, err := filepath.Glob("testdata/pair-*.tar.gz")
	must(t, err)
	own := filepath.Join(t.TempDir(), "this-build")
	inPair(t, func(p pairSample) { p.write(own) })
	for _, archive := range append(archives, own) {
		t.Run(filepath.Base(archive), func(t *testing.T) { inPair(t, func(p pairSample) { p.open(archive) }) })
	}
}

const sampleMaxLagMs int64 = 60_000

const eastPort, westPort = 100, 200

type pairSample struct {
	t    *testing.T
	dir  string
	host *bubble.Host
	log  slog.Handler
}

func inPair(t *testing.T, f func(pairSample)) {
	runtime.GC() // as in TestSamplesOpenWhole
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		f(pairSample{t, t.TempDir(), bubble.NewNetwork(1).AddHost("127.0.0.1"), slog.DiscardHandler})
		time.Sleep(time.Minute)
	})
}

func (p pairSample) path(name string) string { return filepath.Join(p.dir, name) }

func (p pairSample) client(port int, credentialFile string) *client.Client {
	text, err := os.ReadFile(p.path(credentialFile))
	must(p.t, err)
	c, err := client.Open(p.t.Context(), client.Options{Endpoints: []string{fmt.Sprint("127.0.0.1:", port)},
		Credential: strings.TrimSpace(string(text)), Dial: p.host.Dial, Timeout: time.Minute})
	must(p.t, err)
	return c
}

// start runs a site, and returns a client with its admin credential.
func (p pairSample) start(name string, port int, found bool, amend ...func(*node.Config)) (_ *client.Client, stop func()) {
	addr := func(n int) string { return fmt.Sprint("127.0.0.1:", port+n) }
	result := make(chan error, 2)
	cfg := node.Config{DataDir: p.path(name), Keyfile: p.path("keyfile"), Listen: addr(0), ListenPeer: addr(1), ListenHTTP: addr(2),
		Net: p.host, Tunables: node.DefaultTunables(), Logger: slog.New(p.log), Ready: func(node.Addresses) { result <- nil }}
	for _, f := range amend {
		f(&cfg)
	}
	if cfg.Init = found; found {
		cfg.AdminCredentialOut = p.path(name + ".admin")
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	go func() { result <- node.Run(ctx, cfg) }()
	must(p.t, <-result)
	time.Sleep(5 * time.Second) // a new cluster writes the credential
	c := p.client(port, name+".admin")
	return c, func() {
		must(p.t, c.Close())
		cancel()
		must(p.t, <-result)
		must(p.t, os.RemoveAll(filepath.Join(cfg.DataDir, engine.Ballast)))
	}
}

func (p pairSample) switchTo(site *client.Client) {
	time.Sleep(10 * time.Second)
	_, err := site.Admin().SwitchStandby(p.t.Context(), &vipkvpb.SwitchStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: "bank"}})
	must(p.t, err)
}

func (p pairSample) append(port int, want uint64) {
	c := p.client(port, "bank")
	defer c.Close()
	got, err := c.Append(p.t.Context(), "log", []client.Record{{Body: []byte("x")}}, client.AppendOptions{})
	if err != nil || got.FirstSeq != want {
		p.t.Errorf("record %d got the number %d: %v", want, got.FirstSeq, err)
	}
}

// appendToPromoted returns the epoch of the stream.
func (p pairSample) appendToPromoted(expectEpoch []byte) []byte {
	c := p.client(westPort, "promoted")
	defer c.Close()
	got, err := c.Append(p.t.Context(), "log", []client.Record{{}}, client.AppendOptions{ExpectEpoch: expectEpoch})
	must(p.t, err)
	return got.Epoch
}

func (p pairSample) write(archive string) {
	t, ctx := p.t, p.t.Context()
	must(t, encryption.CreateKeyfile(p.path("keyfile")))
	east, stopEast := p.start("east", eastPort, true)
	west, stopWest := p.start("west", westPort, true)
	_, credential, err := east.Admin().CreateTenant(ctx, "bank")
	must(t, err)
	must(t, os.WriteFile(p.path("bank"), []byte(credential), 0o600))
	p.append(eastPort, 1)
	must(t, sites.Pair(ctx, sites.Site{Name: "east", Admin: east.Admin()}, sites.Site{Name: "west", Admin: west.Admin()}))
	_, err = east.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: "bank"}, MaxLagMs: new(sampleMaxLagMs)})
	must(t, err)
	mail := &vipkvpb.TenantChoice{Name: "mail"}
	_, _, err = east.Admin().CreateTenant(ctx, mail.Name)
	must(t, err)
	_, err = east.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: mail})
	must(t, err)
	_, credential, err = east.Admin().CreateTenant(ctx, "promoted")
	must(t, err)
	must(t, os.WriteFile(p.path("promoted"), []byte(credential), 0o600))
	promoted := &vipkvpb.TenantChoice{Name: "promoted"}
	_, err = east.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: promoted})
	must(t, err)
	p.switchTo(west)
	p.append(westPort, 2)
	stopEast()
	_, err = west.Admin().PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: mail, AcceptLoss: true})
	must(t, err)
	east, stopEast = p.start("east", eastPort, false)
	_, err = east.Admin().RejoinStandby(ctx, &vipkvpb.RejoinStandbyRequest{Tenants: mail, Discard: true})
	must(t, err)
	stopEast()
	p.append(westPort, 3)
	_, err = west.Admin().PromoteStandby(ctx, &vipkvpb.PromoteStandbyRequest{Tenants: promoted, AcceptLoss: true})
	must(t, err)
	must(t, os.WriteFile(p.path("epoch"), p.appendToPromoted(nil), 0o600))
	stopWest()
	packDir(t, p.dir, archive)
}

func (p pairSample) open(archive string) {
	must(p.t, compat.Unpack(archive, p.dir))
	time.Sleep(time.Hour) // each bubble begins at the same time
	east, stopEast := p.start("east", eastPort, false)
	defer stopEast()
	before, err := east.Admin().CheckStandby(p.t.Context(), "mail")
	must(p.t, err)
	west, stopWest := p.start("west", westPort, false)
	defer stopWest()
	p.switchTo(east)
	p.append(eastPort, 4)
	site, err := east.Admin().Site(p.t.Context())
	must(p.t, err)
	st, err := east.Admin().CheckStandby(p.t.Context(), "")
	must(p.t, err)
	if site.ClusterVersion >= uint32(version.Readiness) {
		if bank := st.Tenants[0]; bank.MaxLagMs != sampleMaxLagMs || !bank.MaxLagEnforced {
			p.t.Errorf("the bound on the lag is lost: %v", bank)
		}
		if mail := st.Tenants[1]; !before.Tenants[0].KeepsOldCopy || mail.KeepsOldCopy || !sites.Following(mail) {
			p.t.Errorf("the rejoin has gone from %v to %v", before.Tenants, mail)
		}
	}
	if epoch, err := os.ReadFile(p.path("epoch")); !os.IsNotExist(err) {
		must(p.t, err)
		p.appendToPromoted(epoch)
	}
	if v, err := sites.Verify(p.t.Context(), west.Admin(), "bank", nil); err != nil || v.Rows < 4 || len(v.Differences) > 0 {
		p.t.Errorf("the comparison of the sides: %+v, %v", v, err)
	}
}
