package demo

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/proto/input"
)

// The nodes of a demo share one machine, so they divide one node's default block cache among them. Each gets at least
// demoCacheBytesMin.
const demoCacheBytesMin = 8 << 20

// demoPlan is the content of DIR/demo.json. It records the nodes' addresses, so that the next run uses them again.
type demoPlan struct {
	Nodes []demoNode `json:"nodes"`
}

// demoNode is one node's addresses and labels.
type demoNode struct {
	Listen     string `json:"listen"`
	ListenPeer string `json:"listen_peer"`
	ListenHTTP string `json:"listen_http"`
	Locality   string `json:"locality,omitempty"` // as for vipkv start
	Stopped    bool   `json:"stopped,omitempty"`  // by vipkv demo stop, or because it was removed
}

// Dir is the directory of a demo (--data). Its methods return the paths of the files in it.
type Dir string

func (d Dir) plan() string            { return filepath.Join(string(d), "demo.json") }
func (d Dir) running() string         { return filepath.Join(string(d), "running.json") }
func (d Dir) keyfile() string         { return filepath.Join(string(d), "keyfile") }
func (d Dir) credentials() string     { return filepath.Join(string(d), "credentials.json") }
func (d Dir) AdminCredential() string { return filepath.Join(string(d), "admin.credential") }
func (d Dir) authority() string       { return filepath.Join(string(d), "ca.crt") }
func (d Dir) Data(id int) string      { return filepath.Join(string(d), fmt.Sprintf("node%d", id)) }
func (d Dir) log(id int) string {
	return filepath.Join(string(d), fmt.Sprintf("node%d.log", id))
}

// planDemo returns the plan for n nodes: the old plan, with more nodes added if needed. If n is 0, an existing demo
// keeps its number of nodes, and a new demo gets 3. The function allocate returns the given number of free addresses.
func planDemo(n int, old demoPlan, allocate func(n int) ([]string, error)) (demoPlan, error) {
	have := len(old.Nodes)
	if n == 0 {
		n = 3
		if have > 0 {
			n = have
		}
	}
	if n < have {
		return demoPlan{}, cli.Usagef("leave --nodes out, or choose another --data",
			"the demo in this directory has %d nodes, and cannot shrink to %d", have, n)
	}
	addrs, err := allocate(3 * (n - have)) // a demoNode has three addresses
	if err != nil {
		return demoPlan{}, err
	}
	p := demoPlan{Nodes: slices.Clone(old.Nodes)}
	for a := range slices.Chunk(addrs, 3) {
		p.Nodes = append(p.Nodes, demoNode{Listen: a[0], ListenPeer: a[1], ListenHTTP: a[2]})
	}
	return p, nil
}

func (d Dir) identity(id int) identity.Dir { return identity.DirFor(d.Data(id)) }

// startArgs returns the arguments of one node. Nodes are numbered from 1, and node 1 creates the cluster. The
// parameter set holds the values of --set.
func (p demoPlan) startArgs(dir Dir, id int, set []string) []string {
	n := p.Nodes[id-1]
	args := []string{
		"start", "--data", dir.Data(id), "--keyfile", dir.keyfile(),
		"--listen", n.Listen, "--listen-peer", n.ListenPeer, "--listen-http", n.ListenHTTP,
	}
	if id == 1 {
		args = append(args, "--init", "--admin-credential-out", dir.AdminCredential())
	}
	if n.Locality != "" {
		args = append(args, "--locality="+n.Locality)
	}
	isCache := func(s string) bool { return strings.HasPrefix(s, "cache-bytes=") }
	if !slices.ContainsFunc(set, isCache) {
		cache := max(node.DefaultCacheBytes()/int64(len(p.Nodes)), demoCacheBytesMin)
		args = append(args, "--set", fmt.Sprintf("cache-bytes=%d", cache))
	}
	for _, s := range set {
		args = append(args, "--set", s)
	}
	return args
}

// invite instructs the given node to join the cluster through the nodes with lower numbers. It does nothing if the node
// is already a member.
func (p demoPlan) invite(dir Dir, joiner int) error {
	if joiner == 1 {
		return nil
	}
	var join []string
	for _, other := range p.Nodes[:joiner-1] {
		join = append(join, other.ListenPeer)
	}
	return node.Invite(dir.keyfile(), dir.identity(1), dir.identity(joiner), join)
}

// lastMember returns the highest number of a node that joined the cluster in an earlier run, or 1 if there is none. A
// node whose membership cannot be read counts as a member: starting it will report the error.
func (p demoPlan) lastMember(dir Dir) int {
	for n := len(p.Nodes); n > 1; n-- {
		if member, err := dir.identity(n).Member(); member != nil || err != nil {
			return n
		}
	}
	return 1
}

func (p demoPlan) endpoints() (client, http []string) {
	for _, n := range p.Nodes {
		client, http = append(client, n.Listen), append(http, n.ListenHTTP)
	}
	return client, http
}

// The ports of a demo are below the system's ephemeral port range. Otherwise an outgoing connection could take a node's
// port while the node is stopped.
const demoPortsFrom, demoPortsTo, demoPortAttempts = 12000, 30000, 1000

// freeAddresses returns n free addresses on loopback. Other processes may take them before they are used.
func freeAddresses(n int) (addrs []string, err error) {
	var listeners []net.Listener
	defer func() {
		for _, l := range listeners {
			err = errors.Join(err, l.Close())
		}
	}()
	for range demoPortAttempts {
		if len(addrs) == n {
			return addrs, nil
		}
		addr := fmt.Sprintf("127.0.0.1:%d", demoPortsFrom+rand.IntN(demoPortsTo-demoPortsFrom))
		if l, err := net.Listen("tcp", addr); err == nil {
			listeners, addrs = append(listeners, l), append(addrs, addr)
		}
	}
	return nil, errors.New("cannot find enough free ports on 127.0.0.1")
}

// loadDemoPlan reads DIR/demo.json. If the file does not exist, the plan is empty.
func loadDemoPlan(file string) (p demoPlan, err error) {
	b, err := input.ReadSmall(file)
	if errors.Is(err, os.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return p, fmt.Errorf("read the demo's plan: %w", err)
	}
	if err := input.DecodeJSON(b, &p); err != nil {
		return p, fmt.Errorf("read the demo's plan %s: %w", file, err)
	}
	return p, nil
}
