package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/contexts"
	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// The commands in this file change the plan of a running demo. The demo follows its plan (demo.follow), and answers in
// the file Dir.running.

const demoAddHelp = `Adds nodes to the demo that is running, and returns when they have joined. The demo keeps
them and their labels for its later runs.

  vipkv demo add
  vipkv demo add --nodes 3 --locality pool=vip,zone=a`

func newDemoAdd(a *cli.App) *cobra.Command {
	var dir string
	var locality []string
	var count int
	c := &cobra.Command{
		Use: "add", Short: "Add nodes to the running demo", Long: demoAddHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			labels, err := cli.ParseLabels("locality", locality)
			if err != nil {
				return err
			}
			text := schedule.Labels(labels).String()
			if strings.ContainsAny(text, "\"\r\n") {
				return cli.Usagef("", "--locality must not contain quotes or line breaks")
			}
			var added []uint64
			err = changeDemo(c.Context(), a, dir, func(p *demoPlan) (err error) {
				have := len(p.Nodes)
				if count < 1 || count > demoNodesMax-have {
					return cli.Usagef("", "--nodes must be at least 1; the demo has %d nodes, and may have %d", have, demoNodesMax)
				}
				if *p, err = planDemo(have+count, *p, freeAddresses); err != nil {
					return err
				}
				for i := have; i < len(p.Nodes); i++ {
					p.Nodes[i].Locality, added = text, append(added, uint64(i+1))
				}
				return nil
			})
			if err != nil {
				return err
			}
			return a.Result(cli.Object{"nodes": added, "locality": labels}, "%s joined the demo\n", cli.NodeList(added))
		},
	}
	c.Flags().IntVar(&count, "nodes", 1, "number of new nodes")
	c.Flags().StringArrayVar(&locality, "locality", nil, "their labels: KEY=VALUE,...")
	demoDirFlag(c, &dir)
	return c
}

// newDemoSwitch returns vipkv demo stop or vipkv demo start.
func newDemoSwitch(a *cli.App, stop bool) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use: "start NODE", Short: "Start a node of the running demo that was stopped", Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := cli.NodeArgument(args[0])
			if err != nil {
				return err
			}
			err = changeDemo(c.Context(), a, dir, func(p *demoPlan) error {
				if id > uint64(len(p.Nodes)) {
					return cli.Failf(cli.ExitNotFound, "", "the demo has no node %d", id)
				}
				if !stop && !p.Nodes[id-1].Stopped {
					return cli.Failf(cli.ExitConflict, "", "node %d was not stopped by vipkv demo stop", id)
				}
				p.Nodes[id-1].Stopped = stop
				return nil
			})
			if err != nil {
				return err
			}
			return a.Result(cli.Object{"node": id, "stopped": stop}, "node %d is %s\n", id,
				map[bool]string{true: "stopped", false: "started"}[stop])
		},
	}
	if stop {
		c.Use, c.Short = "stop NODE", "Stop a node of the running demo, also for its later runs"
	}
	demoDirFlag(c, &dir)
	return c
}

func demoDirFlag(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "data", "", "the demo's directory (default: that of the context)")
}

// changeDemo changes the plan of the running demo in dir, or of the context's demo, and waits until the demo follows it.
func changeDemo(ctx context.Context, a *cli.App, dir string, change func(*demoPlan) error) error {
	if dir == "" {
		set, err := contexts.Load(contexts.Path(a.Env))
		if err != nil {
			return err
		}
		name := a.NamedContext()
		if name == "" {
			name = set.Selected
		}
		if dir = set.Contexts[name].Demo; dir == "" {
			return cli.Usagef("give the demo's directory with --data", "the context is not that of a demo")
		}
	}
	notRunning := func() error {
		if (contexts.Context{Demo: dir}).Stale() {
			return cli.Failf(cli.ExitUnavailable, "start it: vipkv demo --data "+cli.ShellQuote(dir), "no demo runs in %s", dir)
		}
		return nil
	}
	if err := notRunning(); err != nil {
		return err
	}
	if _, err := Dir(dir).changePlan(change); err != nil {
		return err
	}
	return a.AwaitProgress(ctx, demoReadyTimeout, "see the demo's output, and the nodes' logs in "+dir, func() (cli.Progress, error) {
		if err := notRunning(); err != nil {
			return cli.Progress{}, errors.New(err.Error()) // without its exit code, with which the waiting would go on
		}
		plan, err := loadDemoPlan(Dir(dir).plan())
		if err != nil {
			return cli.Progress{}, err
		}
		var running []int
		b, err := input.ReadSmall(Dir(dir).running())
		if err == nil {
			err = input.DecodeJSON(b, &running)
		} else if errors.Is(err, os.ErrNotExist) {
			return cli.Progress{Text: "waiting until the demo is ready"}, nil
		}
		return cli.Progress{Done: err == nil && slices.Equal(running, plan.wanted()), Text: "waiting for the demo"}, err
	})
}

// changePlan changes the saved plan under a lock, and returns the new plan.
func (d Dir) changePlan(change func(*demoPlan) error) (demoPlan, error) {
	lock, err := os.OpenFile(d.plan()+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return demoPlan{}, err
	}
	defer lock.Close()
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		return demoPlan{}, fmt.Errorf("lock the demo's plan: %w", err)
	}
	p, err := loadDemoPlan(d.plan())
	if err == nil {
		err = change(&p)
	}
	if err != nil {
		return p, err
	}
	return p, cli.WriteJSONFile(d.plan(), p)
}

// wanted returns the numbers of the nodes that should run.
func (p demoPlan) wanted() []int {
	nodes := []int{}
	for i, n := range p.Nodes {
		if !n.Stopped {
			nodes = append(nodes, i+1)
		}
	}
	return nodes
}

// follow starts and stops nodes as the saved plan says, until ctx ends. It is called when the cluster is ready.
func (d *demo) follow(ctx context.Context, start func(node int)) error {
	var reported []int
	for first, failure := true, ""; (wait.Real{}).Sleep(ctx, demoPoll) == nil; {
		plan, err := loadDemoPlan(d.dir.plan())
		if err == nil && len(plan.Nodes) < len(d.plan.Nodes) {
			err = errors.New("the demo's plan has lost nodes")
		}
		if err != nil {
			if err.Error() != failure {
				d.logf("the nodes stay as they are: %v\n", err)
			}
			failure = err.Error()
			continue
		}
		d.plan = plan
		if !d.applyPlan(start) {
			continue
		}
		if wanted := plan.wanted(); first || !slices.Equal(wanted, reported) {
			if d.ready.Endpoints = plan.endpointsOf(wanted); len(wanted) > 0 && (!first || len(wanted) < len(plan.Nodes)) {
				d.saveContext(&d.ready)
			}
			if err := cli.WriteJSONFile(d.dir.running(), wanted); err != nil {
				return err
			}
			first, reported = false, wanted
		}
	}
	return nil
}

// applyPlan stops and starts the nodes that differ from d.plan. A new node starts only when the nodes before it have
// joined, so that the demo's node n gets node id n. settled is false until all have joined.
func (d *demo) applyPlan(start func(node int)) (settled bool) {
	settled = true
	for i, n := range d.plan.Nodes {
		node := i + 1
		stop, runs := d.stops[node]
		switch {
		case n.Stopped && runs:
			stop()
			delete(d.stops, node)
			d.handleEvent(Event{Event: "stopped", Node: node})
		case !n.Stopped:
			member, err := d.dir.identity(node).Member()
			joined := member != nil || err != nil // starting it reports the error
			if !runs && (joined || settled) {
				start(node)
			}
			settled = settled && joined
		}
	}
	return settled
}

// resumeStarted starts the nodes for which vipkv demo start was called while the demo waits for its cluster, which may
// have no quorum without them.
func (d *demo) resumeStarted() {
	saved, _ := loadDemoPlan(d.dir.plan()) // follow reports an error
	for i := range min(len(saved.Nodes), len(d.plan.Nodes)) {
		if d.plan.Nodes[i].Stopped && !saved.Nodes[i].Stopped && d.stops[i+1] == nil {
			d.plan.Nodes[i].Stopped = false
			d.start(i + 1)
		}
	}
}

// stopRemoved marks the nodes that were removed from the cluster as stopped, so that the demo does not wait for them.
func (d *demo) stopRemoved(s *vipkvpb.StatusResponse, upTo int) {
	for _, node := range d.plan.wanted() {
		member, _ := d.dir.identity(node).Member() // the node itself reports an error
		if node > upTo || member == nil || s.PlacementLeaderNode == 0 ||
			slices.ContainsFunc(s.Nodes, func(n *vipkvpb.Node) bool { return n.Id == uint64(member.Member.Node) }) {
			continue
		}
		d.plan.Nodes[node-1].Stopped = true
		d.logf("node %d was removed from the cluster, and stays stopped\n", node)
		if _, err := d.dir.changePlan(func(p *demoPlan) error {
			if node <= len(p.Nodes) {
				p.Nodes[node-1].Stopped = true
			}
			return nil
		}); err != nil {
			d.logf("%v\n", err)
		}
	}
}

// wantedUpTo counts the nodes that should run, up to a number.
func (p demoPlan) wantedUpTo(last int) int {
	return len(demoPlan{Nodes: p.Nodes[:last]}.wanted())
}

func (p demoPlan) endpointsOf(nodes []int) (endpoints []string) {
	for _, node := range nodes {
		endpoints = append(endpoints, p.Nodes[node-1].Listen)
	}
	return endpoints
}
