package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/stopcheck"
	"github.com/vipkv/vipkv/proto/wait"
)

const nodeOKToStopHelp = `Checks that every range keeps its quorum if the node stops now. It changes nothing.
Another node counts only if it runs, its replicas are up to date, and it and the remaining
voters reach each other.

NODE is an id, an address that the node advertises, or its host: vipkv-0 stands for
vipkv-0.vipkv-nodes.db.svc. It may also be one of --endpoints, such as localhost:7400.

The exit code is 0 if the node can be stopped, and 4 if a range needs it. The command then names
one such range. The code is 3 for an unknown node, and 6 if the cluster cannot tell.

Run it before each restart of a rolling upgrade. With --wait, it waits until the node that was
restarted last has caught up:

  vipkv node ok-to-stop 2 --wait 5m && systemctl restart vipkv

The answer is not a lock. Stop one node at a time, and ask again before the next.`

func newNodeOKToStop(a *cli.App) *cobra.Command {
	var limit time.Duration
	c := &cobra.Command{
		Use: "ok-to-stop NODE", Short: "Check that a node can be stopped without a loss of quorum",
		Long: nodeOKToStopHelp, Args: cli.ArgsBetween(1, 1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := cli.NodeArgument(args[0])
			if err != nil && strings.Trim(args[0], "+-0123456789") == "" {
				return err
			}
			if limit < 0 {
				return cli.Usagef("0 asks once", "--wait must not be negative")
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			deadline := time.Now().Add(limit)
			if id == 0 {
				if id, err = findNode(c.Context(), cl, args[0], deadline); err != nil {
					return err
				}
			}
			answer, err := awaitOKToStop(c.Context(), a, cl.Admin(), id, deadline)
			if err != nil {
				return err
			}
			return printOKToStop(a, id, answer)
		},
	}
	c.Flags().DurationVar(&limit, "wait", 0, "maximum time to wait until the node can be stopped (default: ask once)")
	return c
}

// findNode returns the id of the node with an address or a host. Until the deadline, it waits for a cluster that is
// unavailable.
func findNode(ctx context.Context, cl *client.Client, name string, deadline time.Time) (uint64, error) {
	nodes, err := cl.Admin().ListNodes(ctx)
	for err != nil {
		if code, _ := cli.Explain(err); code != cli.ExitUnavailable || !time.Now().Before(deadline) {
			return 0, err
		}
		if err := (wait.Real{}).Sleep(ctx, drainPoll); err != nil {
			return 0, err
		}
		nodes, err = cl.Admin().ListNodes(ctx)
	}
	id, err := stopcheck.Find(nodes, name)
	switch {
	case err == nil:
		return id, nil
	case errors.Is(err, stopcheck.ErrAmbiguous):
		return 0, cli.Usagef("add the port, or give the id from vipkv node list", "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, cli.ProbeTimeout)
	defer cancel()
	for _, s := range cl.Probe(ctx) {
		if s.Endpoint == name && s.Node != 0 {
			return s.Node, nil
		}
	}
	return 0, cli.Failf(cli.ExitNotFound, "vipkv node list shows the ids and addresses", "%w", err)
}

// awaitOKToStop asks until the node can be stopped or the deadline has passed, and returns the last answer. It also
// waits for a cluster that is unavailable.
func awaitOKToStop(
	ctx context.Context, a *cli.App, cluster stopcheck.Cluster, id uint64, deadline time.Time,
) (stopcheck.Answer, error) {
	for shown := ""; ; {
		answer, err := stopcheck.Check(ctx, cluster, id, a.Timeout)
		reason := whyNeeded(answer)
		switch {
		case errors.Is(err, stopcheck.ErrNoSuchNode):
			return answer, cli.Failf(cli.ExitNotFound, "vipkv node list shows the ids", "%w", err)
		case errors.Is(err, stopcheck.ErrUndecided):
			err = cli.Failf(cli.ExitUnavailable, "ask again, or raise --timeout above the heartbeat-interval", "%w", err)
		case err == nil && answer.Needed == 0:
			return answer, nil
		}
		if err != nil {
			if code, _ := cli.Explain(err); code != cli.ExitUnavailable {
				return answer, err
			}
			reason = "the cluster cannot tell yet"
		}
		if !time.Now().Before(deadline) {
			return answer, err
		}
		if reason != shown && !a.JSON {
			a.Note(fmt.Sprintf("waiting to stop node %d: %s", id, reason))
			shown = reason
		}
		if err := (wait.Real{}).Sleep(ctx, drainPoll); err != nil {
			return answer, err
		}
	}
}

// printOKToStop prints the answer, and returns an error if the node is needed.
func printOKToStop(a *cli.App, id uint64, answer stopcheck.Answer) error {
	document := cli.Object{"node": id, "ok_to_stop": answer.Needed == 0, "needed": answer.Needed}
	if answer.Needed == 0 {
		return a.Result(document, "node %d can be stopped: every range keeps its quorum\n", id)
	}
	hint := "--wait waits for the other nodes; vipkv status shows their state"
	if answer.Range != 0 {
		document["range"] = answer.Range
		document["down"] = append([]uint64{}, answer.Down...)
		document["behind"] = append([]uint64{}, answer.Behind...)
		document["unreached"] = append([]uint64{}, answer.Unreached...)
		if len(answer.Down)+len(answer.Unreached)+len(answer.Behind) == 0 {
			hint = "a range needs three replicas to stay available without one of them: add nodes"
		}
	}
	if a.JSON {
		if err := a.PrintJSON(document); err != nil {
			return err
		}
	}
	return cli.Failf(cli.ExitConflict, hint, "node %d cannot be stopped: %s", id, whyNeeded(answer))
}

// whyNeeded describes the ranges that need a node.
func whyNeeded(answer stopcheck.Answer) string {
	text := cli.RangeCount(answer.Needed) + " would have no quorum"
	if answer.Range == 0 {
		return text + "; vipkv range list shows the replicas"
	}
	var causes []string
	for _, n := range answer.Down {
		causes = append(causes, fmt.Sprintf("node %d is down", n))
	}
	for _, n := range answer.Unreached {
		causes = append(causes, fmt.Sprintf("node %d is cut off from another voter", n))
	}
	for _, n := range answer.Behind {
		causes = append(causes, fmt.Sprintf("node %d is catching up", n))
	}
	if causes == nil {
		causes = []string{"it has too few replicas"}
	}
	return fmt.Sprintf("%s (range %d: %s)", text, answer.Range, strings.Join(causes, ", "))
}
