//go:build integration

package custody

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	patience = 2 * time.Minute
	// The lifetimes of the keys in the nodes' memory, and of their token unless they renew it.
	checkEvery, grace, tokenPeriod = 500 * time.Millisecond, 6 * time.Second, 12 * time.Second
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, try func() error) {
	t.Helper()
	var err error
	if !observe.Poll(t.Context(), patience, func() bool { err = try(); return err == nil }) {
		t.Fatalf("%s: %v", what, err)
	}
}

// server is a Vault on loopback that keeps its data in files.
type server struct {
	*api.Client // has the root token
	t           *testing.T
	dir         string
	unsealKey   string
	process     *proc.Process
}

func newServer(t *testing.T) *server {
	addrs, err := proc.FreeAddresses(1)
	must(t, err)
	v := &server{t: t, dir: t.TempDir()}
	must(t, os.WriteFile(filepath.Join(v.dir, "vault.hcl"), fmt.Appendf(nil,
		"disable_mlock = true\ndisable_clustering = true\napi_addr = %q\nstorage \"file\" { path = %q }\n"+
			"listener \"tcp\" {\naddress = %q\ntls_disable = true\n}\n",
		"http://"+addrs[0], filepath.Join(v.dir, "data"), addrs[0]), 0o600))
	v.Client, err = api.NewClient(&api.Config{Address: "http://" + addrs[0]})
	must(t, err)
	t.Cleanup(v.stop)
	v.start()
	must(t, v.Sys().Mount("transit", &api.MountInput{Type: "transit"}))
	v.setPolicy(strings.NewReplacer())
	return v
}

// start starts the server, initialises it the first time, and unseals it.
func (v *server) start() {
	binary, err := exec.LookPath("vault")
	must(v.t, err)
	v.process, err = proc.Spec{Binary: binary, Args: []string{"server", "-config", filepath.Join(v.dir, "vault.hcl")},
		Log: filepath.Join(v.dir, "log")}.Start()
	must(v.t, err)
	await(v.t, "Vault listens", func() error { _, err := v.Sys().SealStatus(); return err })
	if v.unsealKey == "" {
		keys, err := v.Sys().Init(&api.InitRequest{SecretShares: 1, SecretThreshold: 1})
		must(v.t, err)
		v.unsealKey = keys.Keys[0]
		v.SetToken(keys.RootToken)
	}
	_, err = v.Sys().Unseal(v.unsealKey)
	must(v.t, err)
}

func (v *server) stop() {
	if v.process != nil && v.process.Running() {
		must(v.t, v.process.Kill())
	}
}

// setPolicy stores the policy that is shipped, with changes.
func (v *server) setPolicy(changes *strings.Replacer) {
	policy, err := os.ReadFile("../../../deploy/vault-policy.hcl")
	must(v.t, err)
	must(v.t, v.Sys().PutPolicy("vipkv", changes.Replace(string(policy))))
}

// issueToken writes a new periodic token for the nodes.
func (v *server) issueToken(period time.Duration) {
	secret, err := v.Auth().Token().Create(&api.TokenCreateRequest{Policies: []string{"vipkv"}, Period: period.String()})
	must(v.t, err)
	must(v.t, os.WriteFile(filepath.Join(v.dir, "token"), []byte(secret.Auth.ClientToken+"\n"), 0o600))
}

// world is a cluster whose nodes know a Vault as "bank".
type world struct {
	*proc.Cluster
	t                     *testing.T
	vault                 *server
	binary, dir, services string
}

func newWorld(t *testing.T, binary string, nodes int) *world {
	w := &world{t: t, vault: newServer(t), binary: binary, dir: t.TempDir()}
	w.vault.issueToken(time.Hour)
	w.services = filepath.Join(w.vault.dir, "key-services.yaml")
	must(t, os.WriteFile(w.services, fmt.Appendf(nil, "bank:\n  address: %s\n  token-file: token\n  check-every: %v\n  grace: %v\n",
		w.vault.Address(), checkEvery, grace), 0o600))
	w.Cluster = proctest.NewCluster(t, proc.Options{Binary: binary, Dir: w.dir, Nodes: nodes,
		Args: func(int) []string { return []string{"--key-services", w.services} }})
	return w
}

// try runs a command as the administrator. The error includes what the command has printed.
func (w *world) try(args ...string) (stdout string, err error) {
	cli := proctest.CLI{T: w.t, Binary: w.binary, Endpoints: w.Endpoints(), Credential: "@" + w.AdminFile, Dir: w.dir, Timeout: patience}
	code, stdout, stderr := cli.Run(args...)
	if code != 0 {
		err = fmt.Errorf("vipkv %s: exit status %d\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout, err
}

func (w *world) run(args ...string) string {
	w.t.Helper()
	out, err := w.try(args...)
	must(w.t, err)
	return out
}

// fails requires that a command fails, and says why.
func (w *world) fails(why string, args ...string) {
	w.t.Helper()
	if _, err := w.try(args...); err == nil || !strings.Contains(err.Error(), why) {
		w.t.Fatalf("vipkv %s must fail with %q: %v", strings.Join(args, " "), why, err)
	}
}

// tenant is a tenant whose key "k" has its name as the value.
type tenant struct {
	*client.Client
	name, credential string
}

func (w *world) create(name, service string) tenant {
	w.t.Helper()
	words := strings.Fields(w.run("tenant", "create", name, "--key-service", service))
	a := tenant{name: name, credential: words[len(words)-1]}.at(w.t, w.Endpoints()...)
	await(w.t, "the first put", func() error {
		_, err := a.Put(w.t.Context(), []byte("k"), []byte(name), client.PutOptions{})
		return err
	})
	return a
}

// at returns the tenant with a client of other endpoints. It gives up soon.
func (a tenant) at(t *testing.T, endpoints ...string) tenant {
	var err error
	a.Client, err = client.Open(t.Context(), client.Options{Endpoints: endpoints, Credential: a.credential, Timeout: 2 * time.Second})
	must(t, err)
	t.Cleanup(func() { must(t, a.Close()) })
	return a
}

func (a tenant) read(t *testing.T) error {
	item, err := a.Get(t.Context(), []byte("k"))
	if err == nil && string(item.Value) != a.name {
		t.Errorf("the value of %s is %q", a.name, item.Value)
	}
	return err
}

// awaitRefusal waits until a read fails for a reason.
func (a tenant) awaitRefusal(t *testing.T, reason string) {
	t.Helper()
	await(t, a.name+" is refused", func() error {
		if err := a.read(t); err == nil || !strings.Contains(err.Error(), reason) {
			return errors.Join(fmt.Errorf("want %q", reason), err)
		}
		return nil
	})
}

// keepBusy reads and writes as the tenant until stop is called. Any error fails the test.
func (w *world) keepBusy(a tenant) (stop func()) {
	patient, err := w.Open(a.credential)
	must(w.t, err)
	a.Client = patient
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			_, err := a.Put(w.t.Context(), []byte("busy"), []byte("v"), client.PutOptions{})
			if err = errors.Join(err, a.read(w.t)); err != nil {
				if w.t.Context().Err() == nil {
					w.t.Errorf("tenant %s: %v", a.name, err)
				}
				return
			}
			select {
			case <-quit:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() { close(quit); <-done }
}
