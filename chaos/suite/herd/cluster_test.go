//go:build linux

package herd_test

import (
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const tenant = "app"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// world is a cluster of three nodes with one tenant, and what a row adds.
type world struct {
	*proc.Cluster
	t          *testing.T
	endpoints  []string // of all sites
	credential string
	groups     []*limits.Group
	standby    *client.Admin
	clients    *rpc.Client // of a herd.Clients
	capacity   float64
}

func newWorld(t *testing.T) *world {
	w := &world{t: t}
	w.Cluster = w.startSite("")
	var err error
	w.credential, err = w.NewTenant(t.Context(), tenant)
	must(t, err)
	return w
}

func (w *world) startSite(keyfile string) *proc.Cluster {
	dir, first := w.t.TempDir(), len(w.groups)
	for range 3 {
		group, err := limits.New(fmt.Sprint("node", len(w.groups)))
		if err != nil {
			w.t.Fatalf("this test needs root, and cgroups of version 1: %v", err)
		}
		w.t.Cleanup(func() { must(w.t, group.Close()) })
		w.groups = append(w.groups, group)
	}
	c := proctest.NewCluster(w.t, proc.Options{Binary: *binary, Dir: dir, Keyfile: keyfile, Site: func(n int) (proc.Site, error) {
		return proc.Site{Data: filepath.Join(dir, fmt.Sprint("node", n)), Enter: w.groups[first+n-1].Enter}, nil
	}})
	w.endpoints = append(w.endpoints, c.Endpoints()...)
	return c
}

// addStandby starts a second cluster, and waits for the tenant's copy there.
func (w *world) addStandby() {
	ctx := w.t.Context()
	east, err := w.Admin(ctx)
	must(w.t, err)
	w.standby, err = w.startSite(w.Keyfile()).Admin(ctx)
	must(w.t, err)
	must(w.t, sites.Pair(ctx, sites.Site{Name: "east", Admin: east}, sites.Site{Name: "west", Admin: w.standby}))
	_, err = east.AddStandby(ctx, &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: tenant}})
	must(w.t, err)
	must(w.t, sites.Await(ctx, east, []string{tenant}, sites.Following))
}

// limitCPU holds each node to a share of a core. 0 lifts the limit.
func (w *world) limitCPU(share float64) {
	for _, group := range w.groups {
		must(w.t, group.LimitCPU(share))
	}
}

// startClients builds the clients' program, with the SDK of a commit unless that is empty, and starts it.
func (w *world) startClients(commit string) {
	t, source := w.t, "../../.."
	run := func(name string, args ...string) {
		if code, _, stderr := proctest.Run(t, exec.CommandContext(t.Context(), name, args...)); code != 0 {
			t.Fatalf("%s: %s", name, stderr)
		}
	}
	if commit != "" {
		old := t.TempDir()
		run(source+"/tools/checkout.sh", old, commit)
		for _, folder := range []string{"/chaos/measure", "/chaos/suite/herd"} {
			must(t, os.CopyFS(old+folder, os.DirFS(source+folder)))
		}
		source = old
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(t.TempDir(), "clients"))
	run("go", "build", "-C", source, "-buildvcs=false", "-o", cmd.Path, "./chaos/suite/herd/testdata/program")
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	must(t, err)
	theirs := os.NewFile(uintptr(ends[1]), "test")
	defer theirs.Close()
	w.clients, cmd.ExtraFiles, cmd.Stderr = rpc.NewClient(os.NewFile(uintptr(ends[0]), "clients")), []*os.File{theirs}, os.Stderr
	must(t, cmd.Start())
	t.Cleanup(func() {
		w.clients.Close()
		cmd.Wait() // the test's context has killed it
	})
}

// call calls a method of herd.Clients.
func (w *world) call(method string, argument, result any) {
	w.t.Helper()
	must(w.t, w.clients.Call("Clients."+method, argument, result))
}
