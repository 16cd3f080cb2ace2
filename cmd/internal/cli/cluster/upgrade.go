package cluster

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const upgradeStatusHelp = `Shows the cluster's version, the binary of each node, and what an upgrade
waits for. The exit code is 0 in every step. With --json, the field "step" is one of:

  none      the cluster is at the newest version that its nodes know
  binaries  some nodes still run an older binary
  ready     all nodes run the new binary; vipkv upgrade finish comes next
  formats   the upgrade is being finished: nodes raise the format of their directories
  adoption  the upgrade is being finished: nodes learn of the new version`

const upgradeFinishHelp = `Raises the cluster's version once all nodes run the new binary. That makes
the new features available. It cannot be undone: older binaries refuse the data directories
afterwards. Until this command runs, each node can be rolled back to its old binary.

The cluster keeps serving. The command asks before it begins, and waits until all nodes use the
new version. If it is interrupted, the cluster continues by itself. A node that is down delays the
end until it returns or is removed.`

// upgradePoll is the interval at which the progress of an upgrade, or of a changed setting, is read.
const upgradePoll = 200 * time.Millisecond

func newUpgrade(a *cli.App) *cobra.Command {
	return cli.NewGroup("upgrade", "Show and finish an upgrade of the cluster",
		newUpgradeStatus(a), newUpgradeFinish(a))
}

func newUpgradeStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the cluster's version, and what an upgrade waits for",
		Long: upgradeStatusHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, u, err := openUpgraded(c.Context(), a, (*client.Admin).UpgradeStatus)
			if err != nil {
				return err
			}
			defer cl.Close()
			if a.JSON {
				return a.PrintJSON(upgradeJSON(u))
			}
			if err := a.Printf("cluster version %d\n\n", u.Version); err != nil {
				return err
			}
			if err := a.Table(upgradeRows(u)); err != nil {
				return err
			}
			return a.Printf("\n%s\n", upgradeStep(u))
		},
	}
}

// openUpgraded opens a client and makes a first call, which nodes with an older binary may lack. If it meets such a
// node, it tries the endpoints one by one.
func openUpgraded[T any](
	ctx context.Context, a *cli.App, first func(*client.Admin, context.Context) (T, error),
) (cl *client.Client, answer T, err error) {
	if cl, err = a.Open(ctx); err != nil {
		return nil, answer, err
	}
	if answer, err = first(cl.Admin(), ctx); err == nil {
		return cl, answer, nil
	}
	cl.Close()
	if status.Code(err) != codes.Unimplemented {
		return nil, answer, err
	}
	credential, err := a.ResolveCredential()
	if err != nil {
		return nil, answer, err
	}
	for _, endpoint := range a.ResolveEndpoints() {
		if cl, err = a.OpenWith(ctx, []string{endpoint}, credential, a.Timeout); err != nil {
			continue
		}
		if answer, err = first(cl.Admin(), ctx); err == nil {
			return cl, answer, nil
		}
		cl.Close()
		if code, _ := cli.Explain(err); code != cli.ExitUnavailable && status.Code(err) != codes.Unimplemented {
			return nil, answer, err
		}
	}
	return nil, answer, cli.Failf(cli.ExitConflict, "start the nodes with the new binary, or give one that runs it "+
		"with --endpoints; vipkv node list shows their binaries",
		"the cluster is at version 1, and the nodes that answered run an older binary without this command")
}

func newUpgradeFinish(a *cli.App) *cobra.Command {
	yes, wait := false, 5*time.Minute
	c := &cobra.Command{
		Use: "finish", Short: "Raise the cluster's version; this cannot be undone",
		Long: upgradeFinishHelp, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, u, err := openUpgraded(c.Context(), a, (*client.Admin).UpgradeStatus)
			if err != nil {
				return err
			}
			defer cl.Close()
			switch u.Step {
			case vipkvpb.UpgradeStep_UPGRADE_STEP_BINARIES:
				return cli.Failf(cli.ExitConflict, "vipkv upgrade status shows the binary of each node",
					"the upgrade cannot be finished yet: it waits for the new binary on %s", cli.NodeList(u.WaitingFor))
			case vipkvpb.UpgradeStep_UPGRADE_STEP_READY:
				if err := confirmUpgrade(c.Context(), a, u, yes); err != nil {
					return err
				}
				if u, err = cl.Admin().FinishUpgrade(c.Context(), u.Available); err != nil {
					return err
				}
			}
			return awaitUpgrade(c.Context(), a, cl.Admin(), u, time.Now().Add(wait))
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask; needed in scripts")
	c.Flags().Var(input.DurationFlag(&wait), "wait", "maximum time to wait until all nodes use the new version")
	return c
}

// confirmUpgrade says what cannot be undone, and asks for consent unless yes is set.
func confirmUpgrade(ctx context.Context, a *cli.App, u *vipkvpb.Upgrade, yes bool) error {
	f, isFile := a.In.(*os.File)
	asks := !yes && isFile && term.IsTerminal(int(f.Fd()))
	if asks || !a.JSON {
		a.Note(fmt.Sprintf("This raises the cluster from version %d to version %d, and cannot be undone:\n"+
			"older binaries will refuse the data directories, and cannot join. The only way back is a\n"+
			"copy made before this step, such as of all data directories while the cluster was stopped.",
			u.Version, u.Available))
		for _, n := range u.Nodes {
			if !n.Live {
				a.Note(fmt.Sprintf("Node %d is not live. The upgrade will wait until it returns or is removed.", n.Id))
			}
		}
	}
	if yes {
		return nil
	}
	if !asks {
		return cli.Usagef("give --yes to finish it", "the upgrade was not finished: it cannot be undone, and needs consent")
	}
	if a.Confirm(ctx, "Finish the upgrade?") {
		return nil
	}
	return cli.Failf(cli.ExitOther, "", "the upgrade was not finished; nothing was changed")
}

// awaitUpgrade prints the steps of an upgrade that is being finished, until it has ended.
func awaitUpgrade(ctx context.Context, a *cli.App, admin *client.Admin, u *vipkvpb.Upgrade, deadline time.Time) error {
	const continues = "the cluster continues by itself, and vipkv upgrade status shows the step; " +
		"start a node that is down, or remove it with vipkv node remove"
	for shown := ""; u.Step == vipkvpb.UpgradeStep_UPGRADE_STEP_FORMATS ||
		u.Step == vipkvpb.UpgradeStep_UPGRADE_STEP_ADOPTION; {
		if text := upgradeStep(u); text != shown && !a.JSON {
			a.Note(text)
			shown = text
		}
		if time.Now().After(deadline) {
			return cli.Failf(cli.ExitUnavailable, continues, "the upgrade has not ended yet: %s", upgradeStep(u))
		}
		select {
		case <-time.After(upgradePoll):
		case <-ctx.Done():
			return cli.Failf(cli.ExitOther, continues, "interrupted after the upgrade has begun")
		}
		var err error
		if u, err = admin.UpgradeStatus(ctx); err != nil {
			return cli.Failf(cli.ExitUnavailable, continues, "the upgrade has begun, but its step is not known: %w", err)
		}
	}
	return a.Result(upgradeJSON(u), "all nodes use cluster version %d\n", u.Version)
}

// upgradeStep describes the step of an upgrade in a sentence.
func upgradeStep(u *vipkvpb.Upgrade) string {
	waiting := ""
	if len(u.WaitingFor) > 0 {
		waiting = "; waiting for " + cli.NodeList(u.WaitingFor)
	}
	switch u.Step {
	case vipkvpb.UpgradeStep_UPGRADE_STEP_NONE:
		return "no upgrade waits: the cluster is at the newest version that its nodes know"
	case vipkvpb.UpgradeStep_UPGRADE_STEP_BINARIES:
		return fmt.Sprintf("the upgrade to version %d waits for the new binary on %s; each node can still go back",
			u.Available, cli.NodeList(u.WaitingFor))
	case vipkvpb.UpgradeStep_UPGRADE_STEP_READY:
		return fmt.Sprintf("the upgrade to version %d waits for vipkv upgrade finish; each node can still go back",
			u.Available)
	case vipkvpb.UpgradeStep_UPGRADE_STEP_FORMATS:
		return fmt.Sprintf("finishing, 1 of 2: the nodes raise their directories to format %d%s", u.Target, waiting)
	case vipkvpb.UpgradeStep_UPGRADE_STEP_ADOPTION:
		return fmt.Sprintf("finishing, 2 of 2: the nodes begin to use version %d%s", u.Version, waiting)
	}
	return "step " + proto.Word(u.Step) + waiting
}

func upgradeRows(u *vipkvpb.Upgrade) [][]string {
	reported := func(v uint32) string {
		if v == 0 {
			return "-"
		}
		return cli.U64(uint64(v))
	}
	rows := [][]string{{"NODE", "LIVE", "BINARY", "KNOWS", "FORMAT", "USES"}}
	for _, n := range u.Nodes {
		live := "no"
		if n.Live {
			live = "yes"
		}
		rows = append(rows, []string{
			cli.U64(n.Id), live, cli.Quote([]byte(n.Binary)), reported(n.Newest), reported(n.Format), reported(n.Version)})
	}
	return rows
}

func upgradeJSON(u *vipkvpb.Upgrade) cli.Object {
	nodes := []cli.Object{}
	for _, n := range u.Nodes {
		nodes = append(nodes, cli.Object{"id": n.Id, "live": n.Live, "binary": n.Binary,
			"newest": n.Newest, "format": n.Format, "version": n.Version})
	}
	o := cli.Object{"version": u.Version, "target": u.Target, "available": u.Available, "step": proto.Word(u.Step),
		"waiting_for": append([]uint64{}, u.WaitingFor...), "nodes": nodes}
	if u.Since != 0 {
		o["since"] = cli.U64(u.Since) // a string, because many readers of JSON round large numbers
	}
	return o
}
