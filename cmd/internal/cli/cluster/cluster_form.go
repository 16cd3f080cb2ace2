package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node/identity"
)

const clusterFormHelp = `Makes one cluster of the nodes whose data directories are given. It suits
nodes on one machine, such as those of a compose file. Their identity directories must have the
default name, DATA.identity.

If none of the nodes belongs to a cluster, the first creates one. Then each node that belongs to
no cluster joins. So the command can be repeated, and a node that has lost its directories joins
the others. --credential names the file to which the first node writes the admin credential.`

func newClusterForm(a *cli.App) *cobra.Command {
	var wait time.Duration
	var stay bool
	c := &cobra.Command{
		Use: "form DATA...", Short: "Make one cluster of several nodes on this machine", Long: clusterFormHelp,
		Example: "  vipkv cluster form node1 node2 node3 --credential @node1.identity/admin.credential",
		Args:    cli.ArgsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			var fresh []identity.Dir
			for i, data := range args {
				dir := identity.DirFor(data)
				if slices.ContainsFunc(args[:i], func(other string) bool { return identity.DirFor(other) == dir }) {
					return cli.Usagef("", "%s is given twice", data)
				}
				member, err := dir.Member()
				if err != nil {
					return err
				}
				if member == nil {
					fresh = append(fresh, dir)
				}
			}
			created := len(fresh) == len(args)
			if created {
				if err := instructNode(c.Context(), a, fresh[0], identity.Instruction{Init: true}, wait); err != nil {
					return err
				}
				fresh = fresh[1:]
			}
			if err := joinNodes(c.Context(), a, fresh, wait); err != nil {
				return err
			}
			err := a.Result(cli.Object{"nodes": len(args), "created": created, "joined": len(fresh)},
				"the %d nodes belong to a cluster; %d have joined now\n", len(args), len(fresh))
			if err == nil && stay {
				<-c.Context().Done()
			}
			return err
		},
	}
	c.Flags().DurationVar(&wait, "wait", 2*time.Minute, "maximum time to wait for each node")
	c.Flags().BoolVar(&stay, "stay", false, "keep running until a signal, since compose up --wait fails if a service exits")
	return c
}

// joinNodes lets the nodes with the given identity directories join the cluster, one after the other.
func joinNodes(ctx context.Context, a *cli.App, dirs []identity.Dir, wait time.Duration) error {
	if len(dirs) == 0 {
		return nil
	}
	a.Timeout = max(a.Timeout, wait) // the members may be starting too
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, dir := range dirs {
		t, err := cl.Admin().CreateJoinToken(ctx, 0, time.Hour)
		if err != nil {
			return err
		}
		if err := instructNode(ctx, a, dir, identity.Instruction{Join: t.Join, Token: t.Token}, wait); err != nil {
			return err
		}
	}
	return nil
}
