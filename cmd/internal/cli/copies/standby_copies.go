package copies

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/operate/sites"
	gates "github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const standbyAddHelp = `Copies a tenant to the other cluster of the pair, which then follows its writes. The tenant keeps
serving. The command waits for the first copy; until that is complete, the standby cannot take over.

The copy requires the labels of the tenant's placement policy. If the other cluster's nodes have
other labels, give those with --require, or none with --require ''.

--all also covers future tenants, except restores, clones and imports.

--max-lag bounds the loss in a promotion: the primary refuses writes while its standby is further
behind, also if that is down. The command waits until the standby is within the bound. Repeat it
for another bound; vipkv standby resume --lift-max-lag lifts it without the other cluster.`

func newStandbyAdd(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "add NAME|--all", Short: "Give a tenant a standby", Long: standbyAddHelp,
		Example: "  vipkv standby add bank --from east --to west\n  vipkv standby add --all --from east --to west"}
	to := c.Flags().String("to", "", "the other cluster (default: the peer)")
	require := c.Flags().String("require", "", "the labels of the nodes for the copy, KEY=VALUE,... (default: those of the tenant's policy)")
	maxLag := c.Flags().Duration("max-lag", 0, "refuse writes while the standby is further behind, 5s to 24h; 0: never (default: unchanged)")
	s.waitFlags(c)
	return s.onSite(c, "from", "the cluster that serves the tenant", "all tenants, also those that are created later", func(ctx context.Context) (err error) {
		req := &vipkvpb.AddStandbyRequest{Tenants: s.tenants, OverridePlacement: c.Flags().Changed("require")}
		if c.Flags().Changed("max-lag") {
			if req.MaxLagMs, err = s.checkMaxLag(ctx, *maxLag); err != nil {
				return err
			}
		}
		if *require != "" {
			if req.Require, err = cli.ParseLabels("require", []string{*require}); err != nil {
				return err
			}
		}
		if c.Flags().Changed("to") {
			if err := s.checkPeer(ctx, *to); err != nil {
				return err
			}
		}
		status, err := s.admin.AddStandby(ctx, req)
		if err != nil {
			return err
		}
		names := sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_PRIMARY)
		if status, err = s.await(ctx, names, sites.Protected, "copying"); err != nil {
			return err
		}
		return a.Result(standbyJSON(status), "%s %s the standby of %s\n%s", status.Summary.GetPeer(), s.isOrBecomes(), tenantsText(names),
			s.leftOut(status))
	})
}

// checkMaxLag returns a bound in milliseconds. It fails if an older node would ignore it.
func (s *standbyCall) checkMaxLag(ctx context.Context, bound time.Duration) (*int64, error) {
	if bound != 0 && (bound < 5*time.Second || bound > 24*time.Hour) {
		return nil, cli.Usagef("", "--max-lag must be from 5s to 24h, or 0 for no bound")
	}
	site, err := s.admin.Site(ctx)
	if err == nil && site.ClusterVersion < uint32(gates.Readiness) {
		err = cli.Failf(cli.ExitConflict, "see vipkv upgrade status", "--max-lag needs the cluster version %d", gates.Readiness)
	}
	return new(bound.Milliseconds()), err
}

func (s *standbyCall) isOrBecomes() string {
	if s.noWait {
		return "is becoming"
	}
	return "is"
}

// checkPeer fails unless name is the name of the cluster's peer, or a context that leads to it.
func (s *standbyCall) checkPeer(ctx context.Context, name string) error {
	status, err := s.admin.StandbyStatus(ctx, s.tenants.Name)
	if err != nil || status.Summary == nil || status.Summary.Peer == name { // without a peer, the cluster says what to do
		return err
	}
	cl, err := openSite(ctx, s.App, name)
	if err != nil {
		return err
	}
	defer cl.Close()
	other, err := cl.Admin().Site(ctx)
	if err == nil && other.ClusterId != status.Summary.PeerClusterId {
		return cli.Failf(cli.ExitConflict, "a cluster has one peer", "%s is paired with %s, and not with %s", status.Summary.Name, status.Summary.Peer, name)
	}
	return err
}

const standbyRejoinHelp = `Makes a former primary the standby of the cluster that was promoted. The tenant may have writes
there that the new primary lacks. So the command first clones it to NAME-lost, for inspection, and
then copies it anew. The clone has no credential, and gets the tenant's later erasures. Delete it
when you are done.

The command also renews a stale standby, which cannot follow any more. That needs no clone.
If its primary was rolled back, the standby has the newer data, and the command needs --discard.

The old copy can be promoted until the new one is complete, so the cluster needs space for both.`

func newStandbyRejoin(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "rejoin NAME|--all", Short: "Make a former primary the standby, and keep its lost writes",
		Long: standbyRejoinHelp, Example: "  vipkv standby rejoin bank --on east"}
	discard := c.Flags().Bool("discard", false, "do not keep the lost writes")
	deleteFirst := c.Flags().Bool("delete-first", false, "delete the old copy at once, although nothing can be promoted until the new one is complete")
	s.waitFlags(c)
	return s.onSite(c, "on", "the former primary", "all superseded and stale tenants", func(ctx context.Context) error {
		status, err := s.admin.StandbyStatus(ctx, s.tenants.Name)
		if err != nil {
			return err
		}
		if status, err = s.await(ctx, sites.Names(status), knowsItsRole, "asking the peer about"); err != nil {
			return err
		}
		if err := s.awaitLink(ctx); err != nil { // before any clone is made
			return err
		}
		clones, notes := map[string]string{}, ""
		for i, t := range status.Tenants {
			if *discard || t.Role != vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED {
				continue
			}
			a.ShowProgress(cli.ProgressBar(uint64(i), uint64(len(status.Tenants))) + "cloning tenant " + t.Name)
			if clones[t.Name], err = sites.KeepLost(ctx, s.admin, t); err != nil {
				return err
			}
			notes += fmt.Sprintf("tenant %s keeps the lost writes of %s, until vipkv tenant delete %[1]s\n", clones[t.Name], t.Name)
		}
		names := sites.Names(status, vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED, vipkvpb.PairRole_PAIR_ROLE_STANDBY)
		if _, err = s.admin.RejoinStandby(ctx, &vipkvpb.RejoinStandbyRequest{Tenants: s.tenants, Discard: *discard, DeleteFirst: *deleteFirst}); err != nil {
			return err
		}
		if *discard { // the discarded copy may be the only one with an erasure
			defer a.NoteReplay("NAME")
		}
		if status, err = s.await(ctx, names, sites.Following, "copying"); err != nil {
			return err
		}
		o := standbyJSON(status)
		o["clones"] = clones
		return a.Result(o, "%s%s %s the standby of %s\n", notes, status.Summary.GetName(), s.isOrBecomes(), tenantsText(names))
	})
}

// awaitLink fails if the cluster has a peer that does not answer within seconds.
func (s *standbyCall) awaitLink(ctx context.Context) error {
	for began := time.Now(); ; {
		status, err := s.admin.StandbyStatus(ctx, s.tenants.Name)
		if err != nil || status.Summary == nil || status.Summary.Connected {
			return err
		}
		if time.Since(began) > 10*time.Second || (wait.Real{}).Sleep(ctx, 200*time.Millisecond) != nil {
			return cli.Failf(cli.ExitConflict, "repair the link; if the other cluster is lost, see vipkv standby promote --help",
				"%s does not reach %s: %s", status.Summary.Name, status.Summary.Peer, status.Summary.LinkError)
		}
	}
}

const standbyRemoveHelp = `Deletes the standby's copy of a tenant. The primary serves on, unpaired. After a switch, this
completes the move of a tenant. A key in Vault is not deleted.

If the other cluster is lost for good, run the command with --force on the primary. That ends the
pairing, and deletes nothing. On the standby, NAME --force deletes a stale, superseded or unfinished
copy without asking the primary, even if it is the last one.`

func newStandbyRemove(a *cli.App) *cobra.Command {
	s := &standbyCall{App: a}
	c := &cobra.Command{Use: "remove NAME|--all", Short: "Delete a tenant's standby", Long: standbyRemoveHelp,
		Example: "  vipkv standby remove bank --on east"}
	force := c.Flags().Bool("force", false, "do without the other cluster")
	s.waitFlags(c)
	return s.onSite(c, "on", "the standby", "all copies in this cluster; new tenants get none either", func(ctx context.Context) error {
		status, err := s.admin.RemoveStandby(ctx, &vipkvpb.RemoveStandbyRequest{Tenants: s.tenants, Force: *force})
		if err != nil {
			return err
		}
		var names, paired []string
		for _, t := range status.Tenants {
			if t.State == vipkvpb.PairState_PAIR_STATE_REMOVING {
				names = append(names, t.Name)
			} else {
				paired = append(paired, t.Name)
			}
		}
		left := namesLine("left out, and still paired", paired)
		if status, err = s.await(ctx, names, sites.Removed, "deleting the copy of"); err != nil {
			return err
		}
		which := "tenant " + s.tenants.Name
		if s.tenants.All && *force {
			which = "all tenants that the cluster serves"
		} else if s.tenants.All {
			which = "any tenant"
		}
		switch {
		case len(status.Tenants) > 0:
			return a.Result(standbyJSON(status), "deleting the copy of %s\n%s", tenantsText(sites.Names(status)), left)
		case *force:
			return a.Result(standbyJSON(status), "the pairing of %s has ended\n%s", which, left)
		}
		return a.Result(standbyJSON(status), "the cluster is no longer the standby of %s\n%s", which, left)
	})
}
