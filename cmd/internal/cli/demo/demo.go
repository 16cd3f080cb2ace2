package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/cluster"
	"github.com/vipkv/vipkv/cmd/internal/cli/start"
	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/importer"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	demoTenant       = "demo"
	demoReadyTimeout = 2 * time.Minute
	demoPoll         = 200 * time.Millisecond // interval between checks whether the cluster is ready
	// demoRepairTimeout is how long a demo that has run before waits for missing replicas once its nodes are live. A
	// stopped node or a tenant's policy may keep them missing.
	demoRepairTimeout = 10 * time.Second
	demoNodesMax      = 32
)

const demoHelp = `Runs a cluster on this machine, with each node as a child process, and creates
a tenant "demo". Ctrl-C stops all nodes. A node that ends is started again after 2 s, unless
--no-restart is given.

The directory --data holds the keyfile, the credentials, the certificate for clients in other
languages (ca.crt), the nodes' addresses (demo.json, api.json), their logs (nodeN.log) and their data
(node1, node2, ...). A second run with the same directory starts the same cluster again. While it
runs, vipkv demo add, stop and start change its nodes.

The demo saves its addresses and credentials as the context "demo", and selects it unless another
context is selected. Other vipkv commands then need no flags: see vipkv context. The nodes share
the block cache that a single node would have on this machine.

With --standby, the demo runs two paired clusters in the folders east and west, and west is the
tenant's standby. It saves the contexts "east" and "west", and "both" for the tenant's commands.

With --json, the command prints one line when the cluster is ready, and one line each time it
has started a node again: {"event":"restarted","node":1,"pid":4711}. With --no-restart it prints
a line for each node that has ended: {"event":"exited",...}.`

// demo holds the state of one run of vipkv demo.
type demo struct {
	a   *cli.App
	dir Dir
	// absolute is dir as an absolute path, for commands that run in other directories.
	absolute Dir
	plan     demoPlan
	site     demoSite
	// plaintext is true if the nodes serve clients without TLS.
	plaintext    bool
	restartDelay time.Duration // delay before a node that has ended is restarted; 0: no restart
	set          []string      // the values of --set, passed on to every node
	corsOrigins  []string      // the values of --cors-origin, likewise
	noContext    bool          // --no-context
	exe          string        // path of this program

	// The goroutine that brings the cluster up and then follows the plan owns plan and these.
	stops map[int]func() // for each node that was started: stops it, and waits for its end
	ready Ready
	start func(node int)

	mu struct {
		sync.Mutex
		pids  []int // pids[n-1] is the process id of node n; 0: not running
		ready bool  // true once announce has printed the cluster's addresses
	}
}

func newDemo(a *cli.App) *cobra.Command {
	d := &demo{a: a}
	var nodes int
	var dir string
	var noRestart, standby bool
	c := &cobra.Command{
		Use: "demo --data DIR", Short: "Run a cluster on this machine", Long: demoHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if dir == "" {
				return cli.Usagef("vipkv demo --nodes 3 --data ./demo", "--data is missing")
			}
			if nodes < 0 || nodes > demoNodesMax || (nodes == 0 && c.Flags().Changed("nodes")) {
				return cli.Usagef("", "--nodes must be 1 to %d", demoNodesMax)
			}
			if _, err := start.ParsePairs("set", d.set); err != nil {
				return err
			}
			var err error
			if d.corsOrigins, err = start.ParseOrigins("--cors-origin", input.List(d.corsOrigins)); err != nil {
				return err
			}
			if d.plaintext, err = a.ResolvePlaintext(); err != nil {
				return err
			}
			d.dir, d.restartDelay = Dir(dir), demoRestartAfter
			if noRestart {
				d.restartDelay = 0
			}
			if standby || d.dir.site("east").hasPlan() && !d.dir.hasPlan() {
				return d.runSites(c.Context(), nodes)
			}
			if err := d.prepare(nodes); err != nil {
				return err
			}
			return d.run(c.Context())
		},
	}
	f := c.Flags()
	f.IntVar(&nodes, "nodes", 0, "number of nodes (default: that of the last run, or 3)")
	f.StringVar(&dir, "data", "", "directory for everything that the demo stores")
	f.BoolVar(&standby, "standby", false, "run two paired clusters, each with --nodes nodes")
	f.BoolVar(&noRestart, "no-restart", false, "do not start a node again after it has ended")
	f.BoolVar(&d.noContext, "no-context", false, "do not save or select a context")
	f.StringSliceVar(&d.corsOrigins, "cors-origin", nil, start.CorsOriginUsage)
	f.StringArrayVar(&d.set, "set", nil,
		"a setting for the nodes, KEY=VALUE; can be repeated (see vipkv start)")
	c.AddCommand(newDemoAdd(a), newDemoSwitch(a, true), newDemoSwitch(a, false))
	return c
}

// prepare creates the directory, the plan (the nodes' addresses) and the keyfile, unless they exist. It runs before the
// first node starts.
func (d *demo) prepare(nodes int) (err error) {
	if d.exe, err = os.Executable(); err != nil {
		return fmt.Errorf("find the path of the vipkv executable: %w", err)
	}
	if err := os.MkdirAll(string(d.dir), 0o700); err != nil {
		return err
	}
	absolute, err := filepath.Abs(string(d.dir))
	if err != nil {
		return err
	}
	d.absolute = Dir(absolute)
	if err := node.CheckReleased(engine.DefaultFS(), d.dir.Data(1), d.dir.identity(1)); err != nil {
		return err
	}
	old, err := loadDemoPlan(d.dir.plan())
	if err != nil {
		return err
	}
	if d.plan, err = planDemo(nodes, old, freeAddresses); err != nil {
		return err
	}
	if len(d.plan.Nodes) > len(old.Nodes) {
		if err := cli.WriteJSONFile(d.dir.plan(), d.plan); err != nil {
			return err
		}
	}
	if err := encryption.CreateKeyfile(d.dir.keyfile()); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := os.Remove(d.dir.running()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	d.stops, d.mu.pids = map[int]func(){}, make([]int, len(d.plan.Nodes))
	return nil
}

// run runs the nodes until ctx ends, the cluster fails to become ready, or a node cannot be run (see demoChild.run).
func (d *demo) run(ctx context.Context) error {
	// Without the mark, another demo takes this one's context for stale. The cluster runs all the same.
	if mark, err := contexts.HoldDemo(string(d.dir)); err != nil {
		d.logf("cannot mark the demo as running: %v\n", err)
	} else {
		defer mark.Close()
	}
	g, groupCtx := errgroup.WithContext(ctx)
	start := func(node int) {
		apis, err := d.dir.apiAddresses(d.plan)
		if err != nil {
			g.Go(func() error { return err })
			return
		}
		args := append(d.plan.startArgs(d.dir, node, d.set), "--listen-api", apis[node-1])
		if d.plaintext {
			args = append(args, "--plaintext")
		}
		for _, origin := range d.corsOrigins {
			args = append(args, "--cors-origin", origin)
		}
		child := &demoChild{
			node: node, exe: d.exe, args: args, log: d.dir.log(node),
			restartDelay: d.restartDelay, report: d.handleEvent,
		}
		nodeCtx, cancel := context.WithCancel(groupCtx)
		plan, ended := demoPlan{Nodes: slices.Clone(d.plan.Nodes)}, make(chan struct{})
		d.stops[node] = func() {
			cancel()
			<-ended
		}
		g.Go(func() error {
			defer close(ended)
			defer cancel()
			if err := plan.invite(d.dir, node); err != nil {
				return fmt.Errorf("invite node %d: %w", node, err)
			}
			return child.run(nodeCtx)
		})
	}
	d.start = start
	g.Go(func() error {
		err := d.bringUp(groupCtx, start)
		if err == nil || ctx.Err() != nil {
			return d.follow(groupCtx, start) // keeps the demo running, even if all nodes have ended
		}
		return err
	})
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return err
	}
	d.logf("stopped\n")
	return nil
}

// bringUp starts the nodes, waits until the cluster is healthy, creates the tenant, and prints the addresses.
func (d *demo) bringUp(ctx context.Context, start func(node int)) error {
	// Start all members at once, because the cluster may not answer until a majority is running.
	members := d.plan.lastMember(d.dir)
	for _, node := range d.plan.wanted()[:d.plan.wantedUpTo(members)] {
		start(node)
	}
	for i, n := range d.plan.Nodes {
		if n.Stopped {
			d.logf("node %d stays stopped until vipkv demo start %[1]d\n", i+1)
		}
	}
	readyBy := time.Now().Add(demoReadyTimeout)
	admin, err := d.awaitAdminCredential(ctx, readyBy)
	if err != nil {
		return err
	}
	endpoints, http := d.plan.endpoints()
	cl, err := d.a.OpenWith(ctx, endpoints, admin, 5*time.Second)
	if err != nil {
		return err
	}
	defer cl.Close()
	for node := members + 1; node <= len(d.plan.Nodes); node++ {
		// The nodes join one after the other, so that the demo's node n gets node id n.
		if err := d.wait(ctx, cl, readyBy, func(s *vipkvpb.StatusResponse) string {
			d.stopRemoved(s, members)
			return notLiveReason(s, d.plan.wantedUpTo(node-1))
		}); err != nil {
			return err
		}
		if !d.plan.Nodes[node-1].Stopped {
			start(node)
		}
	}
	repairBy := time.Now().Add(demoRepairTimeout)
	if err := d.wait(ctx, cl, readyBy, func(s *vipkvpb.StatusResponse) string {
		d.stopRemoved(s, members)
		nodes := len(d.plan.wanted())
		switch reason := unhealthyReason(s, nodes); {
		case notLiveReason(s, nodes) != "" || s.Ranges == 0 || members == 1:
			repairBy = time.Now().Add(demoRepairTimeout)
			return reason
		case reason != "" && time.Now().Before(repairBy):
			return reason
		case reason != "":
			d.logf("continuing with %s: see vipkv status\n", reason)
		}
		return ""
	}); err != nil {
		return err
	}
	credential, err := d.ensureTenant(ctx, cl.Admin())
	if err != nil {
		return err
	}
	ready := Ready{
		Endpoints: endpoints, HTTP: http, Tenant: demoTenant, Credential: credential, AdminCredential: admin,
	}
	if err := d.addAPI(&ready); err != nil {
		return err
	}
	if !d.plaintext {
		ready.CA = d.dir.authority()
		text, err := cluster.AuthorityPEM(ctx, cl)
		if err != nil {
			return err
		}
		if err := cluster.WriteAuthority(ready.CA, text); err != nil {
			return err
		}
	}
	if upgrade, err := cl.Admin().UpgradeStatus(ctx); err != nil {
		d.logf("cannot tell whether an upgrade waits to be finished; see vipkv upgrade status: %v\n", err)
	} else {
		ready.UpgradeWaits = upgradeWaits(upgrade)
	}
	if ready.Console, err = d.startConsole(ctx, endpoints, admin, credential); err != nil {
		return err
	}
	d.saveContext(&ready)
	d.ready = ready
	return d.announce(ready)
}

// ensureTenant creates the demo's tenant if necessary, and returns its credential.
func (d *demo) ensureTenant(ctx context.Context, admin *client.Admin) (string, error) {
	if d.site.credential != "" {
		return d.site.credential, nil
	}
	creds, err := cli.LoadCredentials(d.dir.credentials())
	if err != nil {
		return "", err
	}
	credential, _, err := importer.EnsureTenant(ctx, admin, demoTenant, creds.ByTenant[demoTenant])
	if err != nil {
		return "", err
	}
	return credential, creds.Set(demoTenant, credential)
}

// awaitAdminCredential returns the admin credential. It waits for the file that node 1 writes when it creates the
// cluster.
func (d *demo) awaitAdminCredential(ctx context.Context, deadline time.Time) (string, error) {
	for {
		b, err := input.ReadSmall(d.dir.AdminCredential())
		if s := strings.TrimSpace(string(b)); err == nil && s != "" {
			return s, nil
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
		if err := d.waitToRetry(ctx, deadline, "node 1 has not created the cluster yet"); err != nil {
			return "", err
		}
	}
}

// wait polls the cluster's status until check returns "". While the cluster is not ready, check must return the
// reason.
func (d *demo) wait(
	ctx context.Context, cl *client.Client, deadline time.Time, check func(*vipkvpb.StatusResponse) string,
) error {
	for {
		d.resumeStarted()
		s, err := cl.Admin().Status(ctx)
		if code, _ := cli.Explain(err); err != nil && code == cli.ExitDenied {
			return err
		}
		reason := ""
		if err != nil {
			reason = "the status request failed: " + err.Error()
		} else if reason = check(s); reason == "" {
			return nil
		}
		if err := d.waitToRetry(ctx, deadline, reason); err != nil {
			return err
		}
	}
}

// unhealthyReason returns the first problem that keeps the cluster from being ready, or "". It checks first that all
// nodes are live, because s.UnderReplicated is misleading until then: with fewer nodes, the cluster aims for fewer
// replicas per range.
func unhealthyReason(s *vipkvpb.StatusResponse, nodes int) string {
	reason := notLiveReason(s, nodes)
	switch {
	case reason != "":
		return reason
	case s.Ranges == 0: // only the placement driver knows the number of ranges
		return "no placement driver"
	case s.WithoutLeader > 0:
		return fmt.Sprintf("%d ranges without a leader", s.WithoutLeader)
	case s.UnderReplicated > 0:
		return fmt.Sprintf("%d ranges under-replicated", s.UnderReplicated)
	}
	return ""
}

// notLiveReason returns "" if at least the given number of nodes are live, and otherwise a text such as "2 of 3 nodes
// live".
func notLiveReason(s *vipkvpb.StatusResponse, nodes int) string {
	live := 0
	for _, n := range s.Nodes {
		if n.State == vipkvpb.NodeState_NODE_STATE_LIVE {
			live++
		}
	}
	if live < nodes {
		return fmt.Sprintf("%d of %d nodes live", live, nodes)
	}
	return ""
}

// waitToRetry shows why the cluster is not ready, and sleeps for demoPoll. It returns an error if the deadline has
// passed.
func (d *demo) waitToRetry(ctx context.Context, deadline time.Time, reason string) error {
	if time.Now().After(deadline) {
		return cli.Failf(cli.ExitUnavailable, "see the nodes' logs, such as "+d.dir.log(1), "the cluster is not ready after %v: %s",
			demoReadyTimeout, reason)
	}
	d.a.ShowProgress("waiting: " + reason)
	return wait.Real{}.Sleep(ctx, demoPoll)
}
