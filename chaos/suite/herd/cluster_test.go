//go:build linux

package herd_test

import (
	"net/rpc"
	"os"
	"os/exec"
	"syscall"
	"testing"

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
	sites      []*proc.Cluster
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
	c := proctest.NewCluster(w.t, proc.Options{Binary: *binary, Keyfile: keyfile, CPU: new(0.0)})
	w.sites, w.endpoints = append(w.sites, c), append(w.endpoints, c.Endpoints()...)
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
	for _, site := range w.sites {
		must(w.t, site.LimitCPU(share))
	}
}

// startClients builds the clients' program, with the SDK of a commit unless that is empty, and starts it.
func (w *world) startClients(commit string) {
	t := w.t
	cmd := exec.CommandContext(t.Context(), proctest.BuildWithSDK(t, commit, "chaos/measure", "chaos/workload/chat", "chaos/suite/herd"))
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
