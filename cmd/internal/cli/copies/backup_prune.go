package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
)

const backupPruneHelp = `Deletes old backups. Each point in time within --keep stays restorable, and each tenant keeps its
newest intact chain, however old. Prune verifies a chain before it deletes older ones.

Prune names each tenant whose last chain is older than --keep, such as a deleted one or one of a
lost cluster. That chain stays until "vipkv backup forget". Prune copies it out of the backups
that it shares with other tenants, and deletes those.

Backups that an object lock or a policy protects stay restorable. Prune names them, deletes the
others, and exits with 1.`

const backupForgetHelp = `Deletes a tenant's wrapped keys from the destination, with all their versions. Its backups there
can never be opened again, and prune deletes them. Copies of the destination are not affected.

TENANT is the domain from "vipkv backup list", or the tenant's last name. A name is accepted only
if one tenant has it, and a later backup of all tenants shows that this tenant is gone.

--cluster retires the backups of a lost cluster. It forgets the tenants of that cluster that were
deleted, or that another cluster has restored and backed up here. It names the others.`

func newBackupPrune(a *cli.App) *cobra.Command {
	var o archive.PruneOptions
	c := &cobra.Command{Use: "prune --from DESTINATION --keep TIME", Short: "Delete the backups that the recovery window does not need",
		Long: backupPruneHelp, Example: "  vipkv backup prune --from dir:/var/backups/vipkv --keep 30d", Args: cli.ArgsBetween(0, 0)}
	c.Flags().DurationVar(&o.Keep, "keep", 0, "the recovery window to keep, such as 30d")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be deleted")
	return withArchive(a, c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		if !c.Flags().Changed("keep") || o.Keep < 0 {
			return cli.Usagef("for example --keep 30d", "--keep is missing or negative")
		}
		var read atomic.Int64
		o.Now, o.Progress = time.Now(), func(n int64) { read.Add(n) }
		stop := a.ShowEvery(func() string { return "verified " + cli.Size(uint64(read.Load())) })
		pruned, err := ar.Prune(ctx, o)
		if stop(); err != nil {
			return err
		}
		noteArchived(a, pruned.Archived, "their runs stay until they expire or are brought back")
		switch err := printPruned(a, pruned, o.DryRun); {
		case err != nil:
			return err
		case len(pruned.Problems) > 0:
			return explainKept(pruned.Problems[0])
		case len(pruned.Locked) > 0:
			return cli.Failf(cli.ExitOther, "choose a --keep that is longer than the object lock, or allow deletions",
				"runs or keys that could not be deleted: %d; the first: %s", len(pruned.Locked), pruned.Locked[0])
		}
		return nil
	})
}

// explainKept returns the error for the first problem for which prune has kept more.
func explainKept(problem error) error {
	if errors.Is(problem, store.ErrFull) {
		return cli.Failf(cli.ExitDiskFull, "repeat the command, which may now find enough space", "more was kept: %s", problem)
	}
	if errors.Is(problem, store.ErrArchived) {
		return cli.Failf(cli.ExitOther, archivedHint, "more was kept: %s", problem)
	}
	return cli.Failf(cli.ExitCorrupt, "vipkv backup verify lists all damage", "more was kept, because of damage: %s", problem)
}

func printPruned(a *cli.App, pruned archive.Pruned, dryRun bool) error {
	text, repacked := "deleted", "repacked"
	if dryRun {
		text, repacked = "would delete", "would repack"
	}
	if text += fmt.Sprintf(" %s, %s", cli.Plural(len(pruned.Runs), "run"), cli.Size(uint64(max(pruned.Bytes, 0)))); len(pruned.Repacked) > 0 {
		text += fmt.Sprintf("; %s %s without the tenants that no longer need them", repacked, cli.Plural(len(pruned.Repacked), "run"))
	}
	for _, line := range slices.Concat(keptLines(pruned.Ended), keptLines(pruned.Stale), firstLines(errorTexts(pruned.Locked))) {
		text += "\n" + line
	}
	return a.Result(cli.Object{"runs": append([]string{}, pruned.Runs...), "repacked": append([]string{}, pruned.Repacked...),
		"bytes": pruned.Bytes, "dry_run": dryRun, "ended": lastChainsJSON(pruned.Ended), "stale": lastChainsJSON(pruned.Stale),
		"locked": errorTexts(pruned.Locked), "problems": errorTexts(pruned.Problems), "archived": errorTexts(pruned.Archived)}, "%s\n", text)
}

// keptLines says why tenants keep their last chains, and how to delete these.
func keptLines(tenants []*archive.Summary) (lines []string) {
	for _, t := range tenants {
		state, until := "has no newer backup", " it is backed up again or its domain "+archive.DomainText(t.Domain)+" is forgotten"
		if len(t.MovedTo) > 0 {
			state, until = "was restored in another cluster", ": vipkv backup forget --cluster "+t.Cluster()
		} else if t.Gone {
			state, until = "is gone", ": vipkv backup forget "+archive.DomainText(t.Domain)
		}
		lines = append(lines, fmt.Sprintf("tenant %s %s, and keeps its last chain, of %s, until%s",
			cli.Quote([]byte(t.Name)), state, archive.Clock(t.Newest()), until))
	}
	return firstLines(lines)
}

func lastChainsJSON(tenants []*archive.Summary) []cli.Object {
	list := []cli.Object{}
	for _, t := range tenants {
		list = append(list, cli.Object{"name": t.Name, "domain": archive.DomainText(t.Domain), "last_time": archive.Clock(t.Newest()),
			"cluster": t.Cluster(), "moved_to": domainTexts(t.MovedTo)})
	}
	return list
}

func newBackupForget(a *cli.App) *cobra.Command {
	var yes bool
	var cluster string
	c := &cobra.Command{Use: "forget (TENANT | --cluster ID) --from DESTINATION --yes",
		Short: "Make a deleted tenant's backups unreadable for good",
		Long:  backupForgetHelp, Example: "  vipkv backup forget acme --from dir:/var/backups/vipkv --yes", Args: cli.ArgsBetween(0, 1)}
	c.Flags().StringVar(&cluster, "cluster", "", "forget the deleted and the restored tenants of the cluster with this `ID`")
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the backups become unreadable")
	return withArchive(a, c, func(ctx context.Context, ar *archive.Archive, args []string) error {
		switch {
		case (cluster == "") == (len(args) == 0):
			return cli.Usagef("usage: "+c.UseLine(), "give either a tenant or --cluster")
		case cluster != "":
			return forgetCluster(ctx, a, ar, cluster, yes)
		case args[0] == "":
			return cli.Usagef("give the domain from vipkv backup list", "the tenant's name is empty")
		}
		catalog, _, err := catalogOf(ctx, ar, "")
		if err != nil {
			return err
		}
		t, err := catalog.ToForget(args[0])
		if err != nil {
			return err
		}
		domain := archive.DomainText(t.Domain)
		if !yes {
			return cli.Usagef("give --yes", "this makes all backups of tenant %s (domain %s, last backed up at %s) in %s unreadable for good",
				t.Name, domain, archive.Clock(t.Newest()), ar)
		}
		if err := ar.Forget(ctx, t.Domain); err != nil {
			return err
		}
		sources := catalog.MovedFrom(t)
		for _, s := range sources {
			a.Note(fmt.Sprintf("warning: the backups of tenant %s by its former cluster, up to %s, stay readable until: vipkv backup forget %s",
				s.Name, archive.Clock(s.Newest()), archive.DomainText(s.Domain)))
		}
		return a.Result(cli.Object{"name": t.Name, "domain": domain, "forgotten": true, "kept": lastChainsJSON(sources)},
			"the keys of tenant %s are deleted from %s\n", t.Name, ar)
	})
}

func forgetCluster(ctx context.Context, a *cli.App, ar *archive.Archive, id string, yes bool) error {
	catalog, _, err := catalogOf(ctx, ar, "")
	if err != nil {
		return err
	}
	retired, others, err := catalog.OfCluster(id)
	if err != nil {
		return err
	}
	if !yes {
		last, err := catalog.LastRunOf(id)
		if err != nil {
			return err
		}
		return cli.Usagef("give --yes only if that cluster no longer serves: until its next backup, a drill's copies count as successors",
			"this makes the backups of %s of cluster %s in %s unreadable for good, and keeps those of %d; its last backup is of %s",
			cli.Plural(len(retired), "tenant"), id, ar, len(others), archive.Clock(last.To))
	}
	var done atomic.Uint64
	stop := a.ShowEvery(func() string { return cli.ProgressBar(done.Load(), uint64(len(retired))) + "deleting keys" })
	for _, t := range retired {
		if err = ar.Forget(ctx, t.Domain); err != nil {
			err = fmt.Errorf("tenant %s: %w", t.Name, err)
			break
		}
		done.Add(1)
	}
	if stop(); err != nil {
		return err
	}
	var kept []string
	for _, t := range others {
		kept = append(kept, fmt.Sprintf("tenant %s (domain %s) is kept, because it is neither deleted nor has an intact successor here",
			cli.Quote([]byte(t.Name)), archive.DomainText(t.Domain)))
	}
	lines := append([]string{fmt.Sprintf("the keys of %s are deleted from %s", cli.Plural(len(retired), "tenant"), ar)}, firstLines(kept)...)
	return a.Result(cli.Object{"cluster": id, "tenants": lastChainsJSON(retired), "kept": lastChainsJSON(others)}, "%s\n", strings.Join(lines, "\n"))
}
