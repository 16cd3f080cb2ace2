package compat_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/suite/compat"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The sample of unfinished work has the clusters of pairSample. West is in the middle of the first copy of the tenant bank. In east,
// a suspension holds up a pass of the key rotation of the tenant mail.

// unfinishedRanges is the number of ranges of each tenant. Each has one key.
const unfinishedRanges = 32

// TestWriteSampleOfUnfinishedWork is a part of make sample. It writes with this build.
func TestWriteSampleOfUnfinishedWork(t *testing.T) {
	file := fmt.Sprintf("testdata/unfinished-%d.tar.gz", version.Newest)
	if _, err := os.Stat(file); err == nil || *writer == "" {
		t.Skip("needs -writer, and a format without a sample")
	}
	inPair(t, func(p pairSample) { p.writeUnfinished(file) })
}

func TestSamplesOfUnfinishedWorkContinue(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters for each sample")
	}
	files, err := filepath.Glob("testdata/unfinished-*.tar.gz")
	must(t, err)
	own := filepath.Join(t.TempDir(), "this-build")
	inPair(t, func(p pairSample) { p.writeUnfinished(own) })
	for _, file := range append(files, own) {
		t.Run(filepath.Base(file), func(t *testing.T) { inPair(t, func(p pairSample) { p.openUnfinished(file) }) })
	}
}

func (p pairSample) createWithRanges(east *client.Client, name string) {
	ctx := p.t.Context()
	made, credential, err := east.Admin().CreateTenant(ctx, name)
	must(p.t, err)
	must(p.t, os.WriteFile(p.path(name), []byte(credential), 0o600))
	c := p.client(eastPort, name)
	defer c.Close()
	for i := range unfinishedRanges {
		key := fmt.Append(nil, i)
		if p.succeeds(c.Put(ctx, key, key, client.PutOptions{})); i > 0 {
			p.succeeds(east.Admin().SplitRange(ctx, keys.Plain(proto.TenantID(made.Id), key)))
		}
	}
}

func (p pairSample) checkKeyOfEachRange(port int, name string) {
	c := p.client(port, name)
	defer c.Close()
	for i := range unfinishedRanges {
		key := fmt.Append(nil, i)
		if item, err := c.Get(p.t.Context(), key); err != nil || !bytes.Equal(item.Value, key) {
			p.t.Errorf("%s: the key %s is %+v, %v", name, key, item, err)
		}
	}
}

// isMidCopy reports whether the first copy has some rows, and lacks others.
func (p pairSample) isMidCopy(west *client.Client) bool {
	st, err := west.Admin().StandbyStatus(p.t.Context(), "")
	must(p.t, err)
	return len(st.Tenants) > 0 && st.Tenants[0].Copy.GetDoneBytes() > 0
}

func (p pairSample) keysOfMail(east *client.Client) *vipkvpb.TenantKeysInfo {
	info, err := east.Admin().TenantKeys(p.t.Context(), "mail")
	must(p.t, err)
	return info
}

func (p pairSample) awaitThat(what string, holds func() bool) {
	if !observe.Poll(p.t.Context(), patience, holds) {
		p.t.Fatal("gave up waiting until " + what)
	}
}

func (p pairSample) writeUnfinished(file string) {
	const addr = "127.0.0.1"
	t, ctx, network := p.t, p.t.Context(), bubble.NewNetwork(1)
	p.host = network.AddHost(addr)
	must(t, encryption.CreateKeyfile(p.path("keyfile")))
	east, stopEast := p.start("east", eastPort, true)
	west, stopWest := p.start("west", westPort, true)
	must(t, sites.Pair(ctx, sites.Site{Name: "east", Admin: east.Admin()}, sites.Site{Name: "west", Admin: west.Admin()}))
	p.createWithRanges(east, "bank")
	p.createWithRanges(east, "mail")
	p.succeeds(east.Admin().RotateTenantKeys(ctx, "mail", ""))
	p.succeeds(east.Admin().SuspendTenant(ctx, "mail"))
	p.awaitThat("the pass has begun", func() bool { return p.keysOfMail(east).Rotation.GetPass() != nil })
	time.Sleep(10 * time.Second) // the placement driver hears of all ranges

	network.Delay(addr, addr, 100*time.Millisecond) // the copy needs at least seven round trips, and a look at it one
	p.succeeds(east.Admin().AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: "bank"}}))
	p.awaitThat("the copy has some rows", func() bool { return p.isMidCopy(west) })
	network.Firewall(addr, addr, true)
	stopWest()
	stopEast()
	packDir(t, p.dir, file)
}

func (p pairSample) openUnfinished(file string) {
	t, ctx := p.t, p.t.Context()
	must(t, compat.Unpack(file, p.dir))
	time.Sleep(time.Hour) // each bubble begins at the same time
	west, stopWest := p.start("west", westPort, false)
	defer stopWest()
	if !p.isMidCopy(west) {
		t.Error("the progress of the first copy is lost")
	}
	east, stopEast := p.start("east", eastPort, false)
	defer stopEast()
	if info := p.keysOfMail(east); info.Rotation.GetPass() == nil || len(info.DataKeys) != 2 {
		t.Errorf("the keys in the middle of a rotation are %v", info)
	}
	p.succeeds(east.Admin().ResumeTenant(ctx, "mail"))
	p.awaitThat("the old key is retired", func() bool { return len(p.keysOfMail(east).DataKeys) == 1 })
	p.switchTo(west)
	p.checkKeyOfEachRange(eastPort, "mail")
	p.checkKeyOfEachRange(westPort, "bank")
}
