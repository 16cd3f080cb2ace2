package main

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

func newClusterRecover(a *app) *cobra.Command {
	c := newGroup("recover", "Make a new cluster from the nodes left after the loss of a majority",
		newRecoverPlan(a), newRecoverApply(a), newRecoverConfirm(a))
	c.Long = clusterRecoverHelp
	return c
}

// recoveryConfig parses arguments of the form DIR=ADDRESS. Unless needsAddress is set, DIR alone will do.
func (a *app) recoveryConfig(keyfile string, args []string, needsAddress bool) (recovery.Config, error) {
	cfg := recovery.Config{Keyfile: keyfile, Progress: func(step string, done, total int64) {
		a.showProgress(progressBar(uint64(done), uint64(total)) + step)
	}}
	if keyfile == "" {
		return cfg, usagef("give the cluster's keyfile", "--keyfile is missing")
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
			return cfg, usagef("DIR=HOST:PORT", "%q needs a directory, and a peer address of its own", arg)
		}
		addresses[survivor.PeerAddress] = true
		cfg.Survivors = append(cfg.Survivors, survivor)
	}
	return cfg, nil
}

func newRecoverPlan(a *app) *cobra.Command {
	var keyfile string
	c := &cobra.Command{
		Use: "plan --keyfile FILE DIR...", Short: "Show what a recovery would keep and may lose; changes nothing",
		Long: "Reads the data directories of all remaining nodes, which must be stopped, and shows\n" +
			"which keys may lack writes. It changes nothing.\n\n" +
			"  vipkv cluster recover plan --keyfile ./keyfile ./store",
		Args: argsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := a.recoveryConfig(keyfile, args, false)
			if err != nil {
				return err
			}
			plan, err := recovery.Examine(c.Context(), cfg)
			a.showProgress("")
			if err != nil {
				return recoveryError(err)
			}
			if a.json {
				return a.printJSON(planJSON(plan))
			}
			return a.printPlan(plan)
		},
	}
	c.Flags().StringVar(&keyfile, "keyfile", "", "the cluster's keyfile")
	return c
}

func newRecoverApply(a *app) *cobra.Command {
	var keyfile, out string
	var yes, rehearsal bool
	c := &cobra.Command{
		Use: "apply --keyfile FILE --out DIR DIR=ADDRESS...", Short: "Build the new cluster from copies of the survivors",
		Long: recoverApplyHelp, Args: argsBetween(1, -1),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := a.recoveryConfig(keyfile, args, true)
			if err != nil {
				return err
			}
			if out == "" {
				return usagef("give a new directory for the recovered nodes", "--out is missing")
			}
			cfg.Rehearsal = rehearsal
			result, err := recovery.Apply(c.Context(), cfg, out, func(plan *recovery.Plan) error {
				a.showProgress("")
				return a.agreeToPlan(c.Context(), plan, yes)
			})
			a.showProgress("")
			if err != nil {
				return recoveryError(err)
			}
			return a.printRecovered(result)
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
		return failf(exitConflict, "", "%w", err)
	case errors.Is(err, engine.ErrLocked):
		return failf(exitDirectory, "stop all remaining nodes first, and give each directory once", "%w", err)
	}
	return err
}

// agreeToPlan shows the plan, and asks for consent unless yes is set.
func (a *app) agreeToPlan(ctx context.Context, plan *recovery.Plan, yes bool) error {
	if !a.json {
		if err := a.printPlan(plan); err != nil {
			return err
		}
	}
	if yes {
		return nil
	}
	if f, isFile := a.in.(*os.File); a.json || !isFile || !term.IsTerminal(int(f.Fd())) {
		return usagef("read vipkv cluster recover plan, then give --yes", "nothing was recovered: that needs consent")
	}
	if a.confirm(ctx, "\nRecover, and accept these losses?") {
		return nil
	}
	return cmp.Or(ctx.Err(), failf(exitOther, "", "nothing was recovered"))
}

func newRecoverConfirm(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "confirm", Short: "Resume the tenants that a recovery has suspended", Long: recoverConfirmHelp,
		Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			cl, err := a.open(c.Context())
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
			return a.result(object{"resumed": append([]string{}, done.Resumed...), "kept": append([]string{}, done.Kept...)},
				"%s", text)
		},
	}
}
