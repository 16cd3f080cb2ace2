package compat_test

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// loadedVersion is the version of the rows that loadTenant loads.
const loadedVersion = 400_000_000_000_000_000

// loadedTenants are the names of the tenants from addLoaded: a complete one, and one that is still restoring.
func loadedTenants() []string { return []string{"loaded", "loading"} }

func beginLoad(t *testing.T, admin *client.Admin, name string) *load.Loader {
	l, err := load.Begin(t.Context(), admin, &vipkvpb.BeginRestoreRequest{Name: name,
		Origin: &vipkvpb.TenantOrigin{Kind: "import", Tenant: "sample", At: loadedVersion, DomainIds: []uint64{7}}}, load.Settings{})
	must(t, err)
	t.Cleanup(l.Close)
	return l
}

func finishLoad(t *testing.T, l *load.Loader) {
	must(t, l.Record([]byte("room"), &vipkvpb.Record{Seq: 8, Body: []byte("hello"), Version: loadedVersion}))
	must(t, l.Head([]byte("room"), &vipkvpb.HeadResponse{FloorSeq: 8, LastSeq: 8}))
	_, err := l.Finish(t.Context())
	must(t, err)
}

func addLoaded(t *testing.T, admin *client.Admin) {
	finishLoad(t, beginLoad(t, admin, loadedTenants()[0]))
	beginLoad(t, admin, loadedTenants()[1])
}

// checkLoaded completes the second tenant of addLoaded, and reads both.
func checkLoaded(t *testing.T, admin *client.Admin, base *client.Client) {
	for i, name := range loadedTenants() {
		l := beginLoad(t, admin, name)
		if l.Finished() != (i == 0) {
			t.Fatalf("tenant %s is %v", name, l.Tenant().Phase)
		}
		if !l.Finished() {
			finishLoad(t, l)
		}
		made, err := admin.CreateCredential(t.Context(), client.Owner{Tenant: name}, "")
		must(t, err)
		c := base.WithCredential(made.Credential)
		page, err := c.Read(t.Context(), "room", client.ReadOptions{})
		must(t, err)
		if r := page.Records; len(r) != 1 || r[0].Seq != 8 || r[0].Version != loadedVersion || string(r[0].Body) != "hello" {
			t.Errorf("tenant %s has %v", name, r)
		}
		if _, err := c.GetAt(t.Context(), []byte("k"), loadedVersion); !errors.As(err, new(*rpcerr.BelowSafePointError)) {
			t.Errorf("tenant %s answers a read from before its history with %v", name, err)
		}
	}
}
