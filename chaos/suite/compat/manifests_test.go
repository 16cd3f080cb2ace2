package compat_test

import (
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Further destinations in a sample of users' files.
const (
	movedDir   = "backups-moved"   // has the tenant of addAdopted, by its former cluster and by the sample's
	omittedDir = "backups-omitted" // has a run that lacks a tenant
)

// addManifests writes a manifest with the sources of a restored tenant, and one with the name of an omitted tenant.
func addManifests(t *testing.T, former *proc.Cluster, cli proctest.CLI) {
	cli.Expect(0, "", "backup", "run", "--to", "dir:"+movedDir, "--tenant", "adopted")

	_, err := former.NewTenant(t.Context(), "abroad")
	must(t, err)
	cli.Endpoints = former.Endpoints()
	cli.Credential, err = former.AdminCredential()
	must(t, err)
	root, err := former.Open(cli.Credential)
	must(t, err)
	_, err = root.Admin().PlaceTenant(t.Context(), "abroad", &vipkvpb.PlacementPolicy{Require: map[string]string{"region": "eu"}})
	must(t, err)
	if cli.Command("backup", "run", "--to", "dir:"+omittedDir).Run() == nil {
		t.Fatal("a job without a region has backed up a tenant that requires one")
	}
	checkManifests(t, cli.Dir)
}

func checkManifests(t *testing.T, dir string) {
	read := func(name string) *archive.Catalog {
		objects, err := store.Open(t.Context(), "dir:"+filepath.Join(dir, name), store.Options{})
		must(t, err)
		catalog, err := archive.New(objects).Catalog(t.Context())
		must(t, err)
		return catalog
	}
	moved := read(movedDir)
	if len(moved.Tenants) != 2 || len(moved.MovedFrom(moved.Tenants[1])) != 1 || !moved.Runs[0].ClusterRecords {
		t.Errorf("the %d tenants in %s are not one and its successor, with the cluster's records", len(moved.Tenants), movedDir)
	}
	if absent := read(omittedDir).AbsentAt(0); len(absent) != 1 || absent[0].Name != "abroad" {
		t.Errorf("the omitted tenants are %+v", absent)
	}
}

func TestSampleManifestsNameSourcesAndOmissions(t *testing.T) {
	samples, err := filepath.Glob("testdata/files-*.tar.gz")
	must(t, err)
	for _, sample := range samples {
		if c := unpack(t, sample); c.Format >= version.Succession {
			checkManifests(t, c.dir)
		}
	}
}
