package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/store"
)

const backupPruneHelp = `Deletes old backups. Each point in time within --keep stays restorable, and each tenant keeps its
newest intact chain, however old. Prune verifies a chain before it deletes older ones.

A deleted tenant keeps its last chain until "vipkv backup forget". Prune copies that chain out of
the backups that it shares with other tenants, and deletes those.

Backups that an object lock or a policy protects stay restorable. Prune names them, deletes the
others, and exits with 1.`

const backupForgetHelp = `Deletes a tenant's wrapped keys from the destination, with all their versions. Its backups there
can never be opened again, and prune deletes them. Copies of the destination are not affected.

TENANT is the domain from "vipkv backup list", or the tenant's last name. A name is accepted only
if one tenant has it, and a later backup of all tenants shows that this tenant is gone.`

func newBackupPrune(a *app) *cobra.Command {
	var o archive.PruneOptions
	c := &cobra.Command{Use: "prune --from DESTINATION --keep TIME", Short: "Delete the backups that the recovery window does not need",
		Long: backupPruneHelp, Example: "  vipkv backup prune --from dir:/var/backups/vipkv --keep 30d", Args: argsBetween(0, 0)}
	c.Flags().DurationVar(&o.Keep, "keep", 0, "the recovery window to keep, such as 30d")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be deleted")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		if !c.Flags().Changed("keep") || o.Keep < 0 {
			return usagef("for example --keep 30d", "--keep is missing or negative")
		}
		var read atomic.Int64
		o.Now, o.Progress = time.Now(), func(n int64) { read.Add(n) }
		stop := a.showEvery(func() string { return "verified " + size(uint64(read.Load())) })
		pruned, err := ar.Prune(ctx, o)
		if stop(); err != nil {
			return err
		}
		switch err := a.printPruned(pruned, o.DryRun); {
		case err != nil:
			return err
		case len(pruned.Problems) > 0:
			return explainKept(pruned.Problems[0])
		case len(pruned.Locked) > 0:
			return failf(exitOther, "choose a --keep that is longer than the object lock, or allow deletions",
				"runs or keys that could not be deleted: %d; the first: %s", len(pruned.Locked), pruned.Locked[0])
		}
		return nil
	})
}

// explainKept returns the error for the first problem for which prune has kept more.
func explainKept(problem error) error {
	if errors.Is(problem, store.ErrFull) {
		return failf(exitDiskFull, "repeat the command, which may now find enough space", "more was kept: %s", problem)
	}
	return failf(exitCorrupt, "vipkv backup verify lists all damage", "more was kept, because of damage: %s", problem)
}

func (a *app) printPruned(pruned archive.Pruned, dryRun bool) error {
	text, repacked := "deleted", "repacked"
	if dryRun {
		text, repacked = "would delete", "would repack"
	}
	if text += fmt.Sprintf(" %d runs, %s", len(pruned.Runs), size(uint64(max(pruned.Bytes, 0)))); len(pruned.Repacked) > 0 {
		text += fmt.Sprintf("; %s %d runs without the tenants that no longer need them", repacked, len(pruned.Repacked))
	}
	ended, lines := []object{}, []string{}
	for _, t := range pruned.Ended {
		ended = append(ended, object{"name": t.Name, "domain": archive.DomainText(t.Domain), "last_time": archive.Clock(t.Newest())})
		lines = append(lines, fmt.Sprintf("tenant %s is gone, and keeps its last chain, of %s, until: vipkv backup forget %s",
			quote([]byte(t.Name)), archive.Clock(t.Newest()), archive.DomainText(t.Domain)))
	}
	for _, line := range slices.Concat(firstLines(lines), firstLines(errorTexts(pruned.Locked))) {
		text += "\n" + line
	}
	return a.result(object{"runs": append([]string{}, pruned.Runs...), "repacked": append([]string{}, pruned.Repacked...),
		"bytes": pruned.Bytes, "dry_run": dryRun, "ended": ended, "locked": errorTexts(pruned.Locked),
		"problems": errorTexts(pruned.Problems)}, "%s\n", text)
}

func newBackupForget(a *app) *cobra.Command {
	var yes bool
	c := &cobra.Command{Use: "forget TENANT --from DESTINATION --yes", Short: "Make a deleted tenant's backups unreadable for good",
		Long: backupForgetHelp, Example: "  vipkv backup forget acme --from dir:/var/backups/vipkv --yes", Args: argsBetween(1, 1)}
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the backups become unreadable")
	return a.withArchive(c, func(ctx context.Context, ar *archive.Archive, args []string) error {
		if args[0] == "" {
			return usagef("give the domain from vipkv backup list", "the tenant's name is empty")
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
			return usagef("give --yes", "this makes all backups of tenant %s (domain %s, last backed up at %s) in %s unreadable for good",
				t.Name, domain, archive.Clock(t.Newest()), ar)
		}
		if err := ar.Forget(ctx, t.Domain); err != nil {
			return err
		}
		return a.result(object{"name": t.Name, "domain": domain, "forgotten": true},
			"the keys of tenant %s are deleted from %s\n", t.Name, ar)
	})
}
