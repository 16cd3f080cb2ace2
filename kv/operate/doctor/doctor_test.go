package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// want checks that the only finding is "check: part of the text", and has a remedy. An empty fault means no finding.
func want(t *testing.T, r *Report, fault string) {
	t.Helper()
	check, text, _ := strings.Cut(fault, ": ")
	if f := r.Findings; fault == "" && len(f) > 0 || fault != "" &&
		(len(f) != 1 || f[0].Check != check || !strings.Contains(f[0].Text, text) || f[0].Remedy == "") {
		t.Errorf("want %q, got %+v", fault, f)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEachFaultOfAMachineIsNamed(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	for fault, plant := range map[string]func(*Machine) error{
		"":                           func(*Machine) error { return nil },
		"keyfile: no such file":      func(m *Machine) error { return os.Remove(m.Keyfile) },
		"keyfile: chmod":             func(m *Machine) error { return os.Chmod(m.Keyfile, 0o644) },
		"keyfile: is not a keyfile":  func(m *Machine) error { return os.WriteFile(m.Keyfile, []byte("{"), 0o600) },
		"identity: lies in the data": func(m *Machine) error { m.Identity = identity.Dir(m.DataDir + "/id"); return nil },
		"identity: damaged": func(m *Machine) error {
			return errors.Join(m.Identity.Make(), os.WriteFile(filepath.Join(string(m.Identity), "member.pem"), []byte("x"), 0o600))
		},
		"directory: not a VIPKV store": func(m *Machine) error { return os.MkdirAll(m.DataDir+"/photos", 0o700) },
		"space: takes no new data":     func(m *Machine) error { m.DiskReserveBytes = 1 << 60; return nil },
		"ports: address already in":    func(m *Machine) error { m.Listen["listen"] = taken.Addr().String(); return nil },
		"sync: input/output error": func(m *Machine) error {
			m.FS = faultfs.InjectFS(m.FS, faultfs.FaultRule{Ops: faultfs.FaultWrite, Err: syscall.EIO})
			return nil
		},
		"join: refused": func(m *Machine) error {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			must(t, err)
			m.Join = []string{taken.Addr().String(), l.Addr().String()}
			return l.Close()
		},
	} {
		synctest.Test(t, func(t *testing.T) { // so that a busy disk is not slow
			dir := t.TempDir()
			m := Machine{FS: engine.DefaultFS(), DataDir: dir + "/data", Keyfile: dir + "/keyfile", DiskReserveBytes: 1,
				Identity: identity.DirFor(dir + "/data"), Listen: map[string]string{"listen": "127.0.0.1:0"}}
			must(t, encryption.CreateKeyfile(m.Keyfile))
			must(t, plant(&m))
			r := NewReport()
			r.CheckMachine(t.Context(), m)
			want(t, r, fault)
			if left, _ := filepath.Glob(dir + "/vipkv-doctor-*"); left != nil {
				t.Errorf("left %v", left)
			}
		})
	}
}

func TestASlowDiskIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func() bool { <-time.After(80 * time.Millisecond); return false }
		r := NewReport()
		r.checkDisk(Machine{DataDir: t.TempDir(), DiskReserveBytes: 1,
			FS: faultfs.InjectFS(engine.DefaultFS(), faultfs.FaultRule{Ops: faultfs.FaultWrite, Active: slow})})
		want(t, r, "sync: takes 80ms")
	})
}

// answers are those of a cluster of two nodes.
type answers struct {
	status    *vipkvpb.StatusResponse
	upgrade   *vipkvpb.Upgrade
	setting   *vipkvpb.Setting
	key       *vipkvpb.RootKeyInfo
	authority *vipkvpb.Authority
	second    client.EndpointState
	end       time.Time
	role      *vipkvpb.Role // of the tenant acme
}

func (a *answers) Status(context.Context) (*vipkvpb.StatusResponse, error) { return a.status, nil }
func (a *answers) UpgradeStatus(context.Context) (*vipkvpb.Upgrade, error) { return a.upgrade, nil }
func (a *answers) Authority(context.Context) (*vipkvpb.Authority, error)   { return a.authority, nil }

func (a *answers) ListSettings(context.Context) (*vipkvpb.Settings, error) {
	return &vipkvpb.Settings{Settings: []*vipkvpb.Setting{a.setting, {Name: "disk-reserve-bytes", Value: "1GiB"}}}, nil
}

func (a *answers) ListRootKeys(context.Context) ([]*vipkvpb.RootKeyInfo, error) {
	return []*vipkvpb.RootKeyInfo{a.key}, nil
}

func TestEachFaultOfAClusterIsNamed(t *testing.T) {
	for fault, plant := range map[string]func(*answers, *vipkvpb.Node){
		"": func(a *answers, _ *vipkvpb.Node) { // having only two nodes is no fault
			a.status.Problems = []string{"needs 3 replicas"}
			a.status.ProblemDetails = []*vipkvpb.Problem{problem.New(problem.Replicas, 1, "needs 3 replicas")}
		},
		"health: 1 of 2 voters": func(a *answers, _ *vipkvpb.Node) {
			a.status.Problems, a.status.UnderReplicated = []string{"1 of 2 voters"}, 1
			a.status.ProblemDetails = []*vipkvpb.Problem{problem.New(problem.Replicas, 1, "1 of 2 voters")}
		},
		"clocks: ahead": func(a *answers, _ *vipkvpb.Node) {
			a.status.Problems = []string{"ahead"}
			a.status.ProblemDetails = []*vipkvpb.Problem{problem.New(problem.NodeClock, 2, "ahead")}
		},
		`credentials: abc ("web") of tenant acme is still in use, but is valid only until 1970-01-01T00:00:01Z`: func(a *answers, _ *vipkvpb.Node) {
			a.status.ExpiringCredentials = []*vipkvpb.ExpiringCredential{{Tenant: "acme", Credential: &vipkvpb.Credential{Id: "abc", Label: "web", ExpiresMs: 1000}}}
		},
		"key services: sealed": func(a *answers, _ *vipkvpb.Node) {
			a.status.Problems = []string{"sealed"}
			a.status.ProblemDetails = []*vipkvpb.Problem{problem.New(problem.KeyService, 0, "sealed")}
		},
		`roles: web of tenant acme denies only the names that begin with "a/,b/"`: func(a *answers, _ *vipkvpb.Node) {
			a.role.Deny = grants("a/,b/", "a/,b/", "c/", "\x00,")
		},
		"health: of an older node":      func(a *answers, _ *vipkvpb.Node) { a.status.Problems = []string{"of an older node"} },
		"reachability: node 2 is live":  func(a *answers, _ *vipkvpb.Node) { a.second.Err = errors.New("refused") },
		"reachability: node 1 answers":  func(a *answers, _ *vipkvpb.Node) { a.second.Node = 1 },
		"certificates: of node 2 ends":  func(a *answers, _ *vipkvpb.Node) { a.end = time.Now().Add(time.Hour) },
		"certificates: still trusted":   func(a *answers, _ *vipkvpb.Node) { a.authority.OldFingerprint = "ab" },
		"versions: v2 on the nodes [2]": func(_ *answers, n *vipkvpb.Node) { n.Version = "v2" },
		"versions: know version 3":      func(a *answers, _ *vipkvpb.Node) { a.upgrade.Available = 3 },
		"settings: 1h on the nodes [2]": func(_ *answers, n *vipkvpb.Node) { n.Pins = map[string]string{"history": "1h"} },
		"settings: an earlier value":    func(a *answers, _ *vipkvpb.Node) { a.setting.Restart = []uint64{2} },
		"space: node 2 has 1200 MiB":    func(_ *answers, n *vipkvpb.Node) { n.DiskFreeBytes = 1200 << 20 },
		"root keys: [2] lack":           func(a *answers, _ *vipkvpb.Node) { a.key.MissingOn = []uint64{2} },
	} {
		node := func(id uint64, address string) *vipkvpb.Node {
			return &vipkvpb.Node{Id: id, ClientAddress: address, State: vipkvpb.NodeState_NODE_STATE_LIVE, DiskFreeBytes: 1 << 40}
		}
		later := time.Now().Add(20 * 24 * time.Hour)
		a := &answers{&vipkvpb.StatusResponse{PlacementLeaderNode: 1, Nodes: []*vipkvpb.Node{node(1, "a"), node(2, "b")}},
			&vipkvpb.Upgrade{}, &vipkvpb.Setting{Name: "history", Value: "15m"}, &vipkvpb.RootKeyInfo{}, &vipkvpb.Authority{},
			client.EndpointState{Node: 2}, later, &vipkvpb.Role{Name: "web"}}
		plant(a, a.status.Nodes[1])
		r := NewReport()
		must(t, r.CheckCluster(t.Context(), Cluster{Admin: a,
			Probe: func(_ context.Context, address string) client.EndpointState {
				return map[string]client.EndpointState{"a": {Node: 1}, "b": a.second}[address]
			},
			CertificateEnd: func(_ context.Context, address string) (time.Time, error) {
				return map[string]time.Time{"a": later, "b": a.end}[address], nil
			}}, Member{}))
		want(t, r, fault)
	}
}
