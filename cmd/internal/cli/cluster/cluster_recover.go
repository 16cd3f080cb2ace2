package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/recovery"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const clusterRecoverHelp = `Makes a new cluster from the nodes that are left when a majority is lost for
good. This is the last resort: acknowledged writes may be missing. If a lost node or its disk
can come back, start it instead, and nothing is lost.

Stop all remaining nodes, and bring their data directories to one machine. Then:

  vipkv cluster recover plan  --keyfile ./keyfile ./store
  vipkv cluster recover apply --keyfile ./keyfile --out ./recovered ./store=10.0.0.1:7401
  vipkv start --data ./recovered/node1 ...
  vipkv cluster recover confirm

plan shows what may be lost. apply builds the new cluster from copies: it never changes the
survivors' directories, and can be repeated after an interruption. Then let new nodes join.`

const recoverApplyHelp = `Shows the plan, asks for consent, and builds the new cluster in the directory
--out, which must not exist and needs as much space as the survivors have data. For each
survivor, give the address at which other nodes will reach it (--listen-peer or --advertise-peer).

  vipkv cluster recover apply --keyfile ./keyfile --out ./recovered ./store=10.0.0.1:7401

The survivors' directories are only read. After an interruption, run the same command again.
The new cluster replaces the old one: a lost node that returns stops serving when it meets the new
cluster, and keeps its data. For a drill, give --rehearsal, which stops no node.`

const recoverConfirmHelp = `Resumes the tenants that a recovery, or vipkv restore --keep-credentials, has suspended. It also
admits the restored credentials of operators. It needs the admin credential.

The last changes to credentials, token keys, roles and tenants may have been lost, so a revoked
credential may be valid again. Repeat these changes first, and replay the erasures with
vipkv conversation erase-user --replay FILE --tenant NAME.
vipkv tenant resume NAME resumes a single tenant.`

func newClusterRecover(a *cli.App) *cobra.Command {
	c := cli.NewGroup("recover", "Make a new cluster from the nodes left after the loss of a majority",
		newRecoverPlan(a), newRecoverApply(a), newRecoverConfirm(a))
	c.Long = clusterRecoverHelp
	return c
}

// recoveryConfig parses arguments of the form DIR=ADDRESS. Unless needsAddress is set, DIR alone will do.
func recoveryConfig(a *cli.App, keyfile string, args []string, needsAddress bool) (recovery.Config, error) {
	cfg := recovery.Config{Keyfile: keyfile, Progress: func(step string, done, total int64) {
		a.ShowProgress(cli.ProgressBar(uint64(done), uint64(total)) + step)
	}}
	if keyfile == "" {
		return cfg, cli.Usagef("give the cluster's keyfile", "--keyfile is missing")
	}
	addresses := map[string]bool{}
	for _, arg := range args {
		survivor := node.Copy{DataDir: arg}
		if i := strings.LastIndex(arg, "="); i > 0 {
			if host, port, err := net.SplitHostPort(arg[i+1:]); err == nil && host != "" && port != "" {
				survivor = node.Copy{DataDir: arg[:i], PeerAddress: arg[i+1:]}
			}
		}
		if needsAddress && (survivor.PeerAddress == "" || addresses[survivor.PeerAddress]) {
			return cfg, cli.Usagef("DIR=HOST:PORT", "%q needs a directory, and a peer address of its own", arg)
		}
		addresses[survivor.PeerAddress] = true
		cfg.Survivors = append(cfg.Survivors, survivor)
	}
	return cfg, nil
}

func newRecoverPlan(a *cli.App) *cobra.Command {
	var keyfile string
	c := &cobra.Command{
		Use: "plan --keyfile FILE DIR...", Short: "Show what a recovery would keep and may lose; changes nothing",
		Long: "Reads the data directories of all remaining nodes, which must be stopped, and shows\n" +
			"which keys may lack writes. It changes nothing.\n\n" +
			"  vipkv cluster recover plan --keyfile ./keyfile ./store",
		Args: cli.ArgsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := recoveryConfig(a, keyfile, args, false)
			if err != nil {
				return err
			}
			plan, err := recovery.Examine(c.Context(), cfg)
			a.ShowProgress("")
			if err != nil {
				return recoveryError(err)
			}
			if a.JSON {
				return a.PrintJSON(planJSON(plan))
			}
			return printPlan(a, plan)
		},
	}
	c.Flags().StringVar(&keyfile, "keyfile", "", "the cluster's keyfile")
	return c
}

func newRecoverApply(a *cli.App) *cobra.Command {
	var keyfile, out string
	var yes, rehearsal bool
	c := &cobra.Command{
		Use: "apply --keyfile FILE --out DIR DIR=ADDRESS...", Short: "Build the new cluster from copies of the survivors",
		Long: recoverApplyHelp, Args: cli.ArgsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := recoveryConfig(a, keyfile, args, true)
			if err != nil {
				return err
			}
			if out == "" {
				return cli.Usagef("give a new directory for the recovered nodes", "--out is missing")
			}
			cfg.Rehearsal = rehearsal
			result, err := recovery.Apply(c.Context(), cfg, out, func(plan *recovery.Plan) error {
				a.ShowProgress("")
				return agreeToPlan(c.Context(), a, plan, yes)
			})
			a.ShowProgress("")
			if err != nil {
				return recoveryError(err)
			}
			return printRecovered(a, result)
		},
	}
	c.Flags().StringVar(&keyfile, "keyfile", "", "the cluster's keyfile")
	c.Flags().StringVar(&out, "out", "", "new directory for the recovered nodes")
	c.Flags().BoolVar(&yes, "yes", false, "accept the possible losses without a question")
	c.Flags().BoolVar(&rehearsal, "rehearsal", false, "make a copy for a drill, which never stops the nodes of the old cluster")
	return c
}

func recoveryError(err error) error {
	switch {
	case errors.Is(err, recovery.ErrNotNeeded), errors.Is(err, fs.ErrExist):
		return cli.Failf(cli.ExitConflict, "", "%w", err)
	case errors.Is(err, engine.ErrLocked):
		return cli.Failf(cli.ExitDirectory, "stop all remaining nodes first, and give each directory once", "%w", err)
	}
	return err
}

// agreeToPlan shows the plan, and asks for consent unless yes is set.
func agreeToPlan(ctx context.Context, a *cli.App, plan *recovery.Plan, yes bool) error {
	if !a.JSON {
		if err := printPlan(a, plan); err != nil {
			return err
		}
	}
	if yes {
		return nil
	}
	if f, isFile := a.In.(*os.File); a.JSON || !isFile || !term.IsTerminal(int(f.Fd())) {
		return cli.Usagef("read vipkv cluster recover plan, then give --yes", "nothing was recovered: that needs consent")
	}
	if a.Confirm(ctx, "\nRecover, and accept these losses?") {
		return nil
	}
	return cmp.Or(ctx.Err(), cli.Failf(cli.ExitOther, "", "nothing was recovered"))
}

func newRecoverConfirm(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "confirm", Short: "Resume the tenants that a recovery has suspended", Long: recoverConfirmHelp,
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			done, err := cl.Admin().ConfirmRecovery(c.Context())
			if err != nil {
				return err
			}
			text := fmt.Sprintf("tenants resumed: %d\n", len(done.Resumed))
			for _, name := range done.Kept {
				text += fmt.Sprintf("%s was changed since the recovery, and stays suspended until vipkv tenant resume %s\n", name, name)
			}
			return a.Result(cli.Object{"resumed": append([]string{}, done.Resumed...), "kept": append([]string{}, done.Kept...)},
				"%s", text)
		},
	}
}
