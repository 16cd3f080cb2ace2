package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	vnode "github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// waitTimeout is the timeout for a node to join, or for a cluster to become healthy.
	waitTimeout = 5 * time.Minute // a very slow machine needs minutes
	stopTimeout = 2 * time.Minute // for a graceful shutdown
	callTimeout = 2 * time.Minute // for one call of a client, including its retries
	// The nodes' ports are lower than the kernel's ephemeral ports, so that no outgoing connection takes the port of a
	// stopped node.
	portsFrom, portsTo = 12000, 30000
	portDraws          = 1000 // random ports that FreeAddresses tries before it gives up
)

// Options configures a Cluster.
type Options struct {
	// Binary is the path of vipkv. Required.
	Binary string
	// Dir is an existing directory for all files. Required.
	Dir string
	// Keyfile is the path of another cluster's keyfile. Default: a new one in Dir.
	Keyfile string
	// Nodes is the number of nodes at the start. Default 3.
	Nodes int
	// Set holds tunables (configuration settings) for all nodes, as KEY=VALUE arguments of the flag --set.
	Set []string
	// Env, when set, returns additional environment variables for a node.
	Env func(node int) []string
	// Args, when set, returns additional arguments of vipkv start for a node.
	Args func(node int) []string
	// Wrapper, when set, returns a command that gets a node's command line as further arguments, and replaces itself by it.
	Wrapper func(node int) []string
	// AdvertisePeer, when set, gets the peer address of each new node, and returns the address at which the others reach it.
	AdvertisePeer func(listen string) string
	// Clocks enables SetClock. Binary must be built with the tag chaos.
	Clocks bool
	// CPU, when set, is the share of a core to which each node is held at first; see LimitCPU. It needs root, and excludes Site.Enter.
	CPU *float64
	// Site, when set, is called for each new node, and returns the network and the disk on which that node runs.
	Site func(node int) (Site, error)
}

// Site describes the network and the disk on which a node runs. Without Options.Site, a node listens on loopback and
// keeps its data in Options.Dir.
type Site struct {
	IP   string // address to listen on; empty: loopback
	Data string // data directory
	// Enter moves the calling thread into the site's namespace and control groups. See Spec.Enter.
	Enter func() error
}

// addresses returns the client, peer and HTTP addresses for a process. A site with its own IP uses port, port+1 and
// port+2. On loopback, the ports are chosen at random.
func (s Site) addresses(port int) ([]string, error) {
	if s.IP == "" {
		return FreeAddresses(3)
	}
	at := func(port int) string { return net.JoinHostPort(s.IP, strconv.Itoa(port)) }
	return []string{at(port), at(port + 1), at(port + 2)}, nil
}

// node is one node. Nodes count from 1, so node n is nodes[n-1].
type node struct {
	client, peer, http string // addresses
	advertisedPeer     string // see Options.AdvertisePeer
	site               Site
	binary             string   // see SetBinary; empty: Options.Binary
	process            *Process // nil before the first start
}

// Cluster is a running cluster of real processes on this machine. Only one goroutine may use it; its clients are safe
// for concurrent use.
type Cluster struct {
	*observe.View

	opts  Options
	nodes []*node
	cpu   cpuLimit
}

// New creates a cluster, starts it, and waits until it is healthy. If New fails, it closes the cluster itself; the logs
// stay in Options.Dir.
func New(ctx context.Context, o Options) (c *Cluster, err error) {
	o.Nodes = cmp.Or(o.Nodes, 3)
	c = &Cluster{opts: o}
	if o.CPU != nil {
		c.cpu.share = *o.CPU
	}
	c.View = observe.New(c, o.Dir, waitTimeout)
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if o.Keyfile == "" {
		out, err := exec.CommandContext(ctx, o.Binary, "keyfile", "create", c.Keyfile()).CombinedOutput()
		if err != nil {
			return c, fmt.Errorf("make the keyfile: %w: %s", err, out)
		}
	}
	for n := 1; n <= o.Nodes; n++ {
		if _, err := c.AddNode(ctx); err != nil {
			return c, err
		}
	}
	return c, c.WaitHealthy(ctx, o.Nodes)
}

// Close kills all processes and closes the clients. The files stay.
func (c *Cluster) Close() error { return errors.Join(c.KillAll(), c.CloseClients(), c.cpu.close()) }

// Keyfile returns the path of the cluster's keyfile.
func (c *Cluster) Keyfile() string {
	return cmp.Or(c.opts.Keyfile, filepath.Join(c.opts.Dir, "keyfile"))
}

// DataDir returns the data directory of a node.
func (c *Cluster) DataDir(n int) string { return c.nodes[n-1].site.Data }

// Log returns the path of the file that receives a node's standard output and standard error.
func (c *Cluster) Log(n int) string { return filepath.Join(c.opts.Dir, fmt.Sprintf("node%d.log", n)) }

// Len returns the number of nodes ever added, including stopped nodes.
func (c *Cluster) Len() int { return len(c.nodes) }

// Endpoint returns a node's address for clients.
func (c *Cluster) Endpoint(n int) string { return c.nodes[n-1].client }

// HTTP returns a node's address for metrics and health.
func (c *Cluster) HTTP(n int) string { return c.nodes[n-1].http }

// Peer returns a node's address for other nodes.
func (c *Cluster) Peer(n int) string { return c.nodes[n-1].peer }

// Endpoints returns the client addresses of all nodes.
func (c *Cluster) Endpoints() (out []string) {
	for _, n := range c.nodes {
		out = append(out, n.client)
	}
	return out
}

// ClientOptions implements observe.Cluster. The timeout is long, so that calls do not fail on a slow machine.
func (c *Cluster) ClientOptions() client.Options {
	return client.Options{Endpoints: c.Endpoints(), Timeout: callTimeout}
}

// NewTenantClient creates a tenant and returns a client for it. Unlike the client from View.Tenant, this client has the
// SDK's default timeout, and the caller must close it.
func (c *Cluster) NewTenantClient(ctx context.Context, tenant string) (*client.Client, error) {
	credential, err := c.NewTenant(ctx, tenant)
	if err != nil {
		return nil, err
	}
	return client.Open(ctx, client.Options{Endpoints: c.Endpoints(), Credential: credential})
}

// Process returns a node's latest process, or nil before its first start.
func (c *Cluster) Process(n int) *Process { return c.nodes[n-1].process }

// Running reports whether a node's process runs.
func (c *Cluster) Running(n int) bool {
	p := c.nodes[n-1].process
	return p != nil && p.Running()
}

// Retune replaces Options.Set. A node gets the new tunables at its next start.
func (c *Cluster) Retune(set ...string) { c.opts.Set = set }

// SetBinary makes a node run another build of vipkv, from its next start on.
func (c *Cluster) SetBinary(n int, path string) { c.nodes[n-1].binary = path }

// Identity returns a node's identity directory.
func (c *Cluster) Identity(n int) identity.Dir { return identity.DirFor(c.DataDir(n)) }

// JoinToken creates a token that lets a node join. It is valid for an hour.
func (c *Cluster) JoinToken() (string, error) {
	member, err := c.memberIdentity()
	if err != nil {
		return "", err
	}
	return vnode.JoinToken(c.Keyfile(), member, peering.Token{Expires: time.Now().Add(time.Hour)})
}

// memberIdentity returns the identity directory of a node that belongs to the cluster. Normally this is node 1; if node
// 1 has lost its identity, memberIdentity uses the first node that still has one.
func (c *Cluster) memberIdentity() (identity.Dir, error) {
	for n := range c.nodes {
		dir := c.Identity(n + 1)
		if id, err := dir.Member(); id != nil || err != nil {
			return dir, err
		}
	}
	return "", errors.New("no node has the identity of a member")
}

// invite prepares node n's identity directory, so that the node joins the cluster when it starts. It does nothing if
// the node already belongs to a cluster.
func (c *Cluster) invite(n int) error {
	if n == 1 {
		return nil
	}
	var join []string
	for _, other := range c.nodes[:n-1] {
		join = append(join, other.peer)
	}
	member, err := c.memberIdentity()
	if err != nil {
		return err
	}
	return vnode.Invite(c.Keyfile(), member, c.Identity(n), join)
}

// Start starts a node that is not running. A node other than node 1 joins the cluster if it is not yet a member.
func (c *Cluster) Start(n int) error {
	if err := c.invite(n); err != nil {
		return fmt.Errorf("invite node %d: %w", n, err)
	}
	return c.Launch(n)
}

// Launch starts a node that is not running, with additional arguments. Unlike Start, it does not prepare the node to
// join the cluster.
func (c *Cluster) Launch(n int, extraArgs ...string) error {
	if c.Running(n) {
		return fmt.Errorf("node %d is already running", n)
	}
	p, err := c.launch(n, extraArgs)
	if err != nil {
		return fmt.Errorf("node %d: %w", n, err)
	}
	c.nodes[n-1].process = p
	return nil
}

// launch starts a process as node n. A flag in extraArgs overrides the node's usual value of that flag.
func (c *Cluster) launch(n int, extraArgs []string) (*Process, error) {
	at := c.nodes[n-1]
	args := []string{"start", "--data", c.DataDir(n), "--keyfile", c.Keyfile(),
		"--listen", at.client, "--listen-peer", at.peer, "--listen-http", at.http}
	if n == 1 {
		args = append(args, "--init", "--admin-credential-out", c.AdminFile)
	}
	if at.advertisedPeer != "" {
		args = append(args, "--advertise-peer", at.advertisedPeer)
	}
	for _, s := range c.opts.Set {
		args = append(args, "--set", s)
	}
	if c.opts.Args != nil {
		args = append(args, c.opts.Args(n)...)
	}
	var env []string
	if c.opts.Env != nil {
		env = c.opts.Env(n)
	}
	if c.opts.Clocks {
		env = append(env, "VIPKV_FAULT_CLOCK="+c.clockFile(n))
	}
	line := slices.Concat([]string{cmp.Or(at.binary, c.opts.Binary)}, args, extraArgs)
	if c.opts.Wrapper != nil {
		line = slices.Concat(c.opts.Wrapper(n), line)
	}
	return Spec{Binary: line[0], Args: line[1:], Env: env, Log: c.Log(n), Enter: at.site.Enter}.Start()
}

// AddNode starts one more node, waits until the cluster reports it as live, and returns its number. It assumes that the
// number is also the node's id, which is false once a wiped node has joined again.
func (c *Cluster) AddNode(ctx context.Context) (n int, err error) {
	n = len(c.nodes) + 1
	site := Site{Data: filepath.Join(c.opts.Dir, fmt.Sprintf("node%d", n))}
	if c.opts.Site != nil {
		if site, err = c.opts.Site(n); err != nil {
			return 0, fmt.Errorf("site of node %d: %w", n, err)
		}
	}
	if c.opts.CPU != nil {
		if site.Enter, err = c.cpu.add(); err != nil {
			return 0, err
		}
	}
	addrs, err := site.addresses(portsFrom)
	if err != nil {
		return 0, err
	}
	c.nodes = append(c.nodes, &node{client: addrs[0], peer: addrs[1], http: addrs[2], site: site})
	if c.opts.AdvertisePeer != nil {
		c.nodes[n-1].advertisedPeer = c.opts.AdvertisePeer(addrs[1])
	}
	if err := c.Start(n); err != nil {
		return n, err
	}
	if err := c.OpenAdmin(); err != nil {
		return n, err
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	label := fmt.Sprintf("wait for node %d to join", n)
	return n, c.WaitStatus(ctx, waitTimeout, label, func(s *vipkvpb.StatusResponse) string {
		if !c.Running(n) {
			giveUp()
			return fmt.Sprintf("node %d has ended", n)
		}
		if !slices.Contains(observe.LiveNodes(s), n) {
			return "the node is not live"
		}
		return ""
	})
}

// WaitHealthy waits until at least the given number of nodes are live, all running nodes accept connections, and all
// ranges have a leader and all their replicas. The cluster's report may be as old as the nodes' last heartbeats, so it
// may miss a short outage.
func (c *Cluster) WaitHealthy(ctx context.Context, live int) error {
	const label = "wait for a healthy cluster"
	return c.WaitStatus(ctx, waitTimeout, label, func(s *vipkvpb.StatusResponse) string {
		if reason := observe.UnhealthyReason(s, live); reason != "" {
			return reason
		}
		for n := range c.nodes {
			if c.Running(n+1) && !observe.Listens(ctx, c.Endpoint(n+1)) {
				return fmt.Sprintf("node %d does not listen", n+1)
			}
		}
		return ""
	})
}

// clockFile returns the path of the file from which node n reads the offset of its clock.
func (c *Cluster) clockFile(n int) string {
	return filepath.Join(c.opts.Dir, fmt.Sprintf("clock%d", n))
}

// SetClock offsets a node's wall clock by d from the real time. 0 removes the offset.
func (c *Cluster) SetClock(n int, d time.Duration) error {
	if !c.opts.Clocks {
		return errors.New("SetClock requires Options.Clocks")
	}
	next := c.clockFile(n) + ".next"
	if err := os.WriteFile(next, []byte(d.String()), 0o600); err != nil {
		return err
	}
	return os.Rename(next, c.clockFile(n))
}

// Kill kills a node by SIGKILL and waits until it has ended.
func (c *Cluster) Kill(n int) error {
	if err := c.nodes[n-1].process.Kill(); err != nil {
		return fmt.Errorf("kill node %d: %w", n, err)
	}
	return nil
}

// Stop sends SIGTERM to nodes, one right after the other, and waits for them. Each must end with exit code 0.
func (c *Cluster) Stop(nodes ...int) error {
	if err := c.Signal(syscall.SIGTERM, nodes...); err != nil {
		return err
	}
	return c.WaitEnded(0, nodes...)
}

// Signal sends a signal to nodes, one right after the other.
func (c *Cluster) Signal(s syscall.Signal, nodes ...int) error {
	for _, n := range nodes {
		if err := c.Process(n).Signal(s); err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
	}
	return nil
}

// WaitEnded waits for nodes to exit. Each must have the given exit code; -1 means killed by a signal.
func (c *Cluster) WaitEnded(want int, nodes ...int) error {
	for _, n := range nodes {
		if code, err := c.Process(n).Wait(stopTimeout); err != nil || code != want {
			return cmp.Or(err, fmt.Errorf("node %d ended with code %d instead of %d", n, code, want))
		}
	}
	return nil
}

// KillAll sends SIGKILL to all nodes, one right after the other, and waits until they have ended.
func (c *Cluster) KillAll() (err error) {
	started := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.process == nil })
	for _, n := range started {
		_ = n.process.Signal(syscall.SIGKILL) // Kill below sends it again and reports errors
	}
	for _, n := range started {
		err = errors.Join(err, n.process.Kill())
	}
	return err
}

// Pause stops a node by SIGSTOP. Its connections stay open, but it does not answer.
func (c *Cluster) Pause(n int) error { return c.Signal(syscall.SIGSTOP, n) }

// Resume continues a paused node.
func (c *Cluster) Resume(n int) error { return c.Signal(syscall.SIGCONT, n) }

// WipeData removes the data and the identity of a stopped node. At the next Start, it joins the cluster as a new node.
// Node 1 does not join, because it is always started with --init.
func (c *Cluster) WipeData(n int) error {
	if c.Running(n) {
		return fmt.Errorf("cannot remove the data of node %d while it is running", n)
	}
	return errors.Join(os.RemoveAll(c.DataDir(n)), os.RemoveAll(string(c.Identity(n))))
}

// Build builds vipkv and writes the binary to path. args are further arguments for go build. Without them, the result
// has no fault points. It is the release build, unless GOFLAGS turns the assertions on, as in make test.
func Build(path string, args ...string) error {
	args = append(append([]string{"build", "-o", path}, args...), "github.com/vipkv/vipkv/cmd/vipkv")
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("build vipkv: %w\n%s", err, out)
	}
	return nil
}

// Logs returns the last 6 KiB of each log file in dir.
func Logs(dir string) string {
	var text strings.Builder
	logs, _ := filepath.Glob(filepath.Join(dir, "*.log")) // fails only for a malformed pattern
	for _, f := range logs {
		tail, err := Tail(f, 6<<10)
		if err != nil {
			tail = err.Error()
		}
		fmt.Fprintf(&text, "--- %s\n%s\n", filepath.Base(f), tail)
	}
	return text.String()
}

// Tail returns the last size bytes of a file.
func Tail(file string, size int) (string, error) {
	b, err := os.ReadFile(file)
	return string(b[max(0, len(b)-size):]), err
}

// FreeAddresses returns n loopback addresses that are not in use now.
func FreeAddresses(n int) (addrs []string, err error) {
	for draws := 0; len(addrs) < n; draws++ {
		if draws == portDraws {
			return nil, errors.New("no free ports")
		}
		a := fmt.Sprintf("127.0.0.1:%d", portsFrom+rand.IntN(portsTo-portsFrom))
		if l, err := net.Listen("tcp", a); err == nil {
			defer l.Close() // stays open until the end, so that the port is not drawn twice
			addrs = append(addrs, a)
		}
	}
	return addrs, nil
}
