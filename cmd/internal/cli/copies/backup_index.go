package copies

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/archive"
)

const backupIndexHelp = `Completes the index of a destination, which keeps list, restore and prune fast when there are many
backups. Backups and prune maintain the index. Run this command after you have copied a
destination, or if an older release has made its backups. If it is interrupted, run it again.

The index is derived from the backups, and no restore needs it.`

func newBackupIndex(a *cli.App) *cobra.Command {
	var o archive.IndexOptions
	c := &cobra.Command{Use: "index --from DESTINATION", Short: "Complete or rebuild the index of a destination",
		Long: backupIndexHelp, Example: "  vipkv backup index --from dir:/var/backups/vipkv", Args: cli.ArgsBetween(0, 0)}
	c.Flags().BoolVar(&o.Rebuild, "rebuild", false, "replace the whole index, as after damage; needs the permission to delete")
	return withArchive(a, c, func(ctx context.Context, ar *archive.Archive, _ []string) error {
		var done, all atomic.Uint64
		o.Now, o.Progress = time.Now(), func(n, of int) {
			all.Store(uint64(of))
			done.Store(uint64(n))
		}
		stop := a.ShowEvery(func() string { return cli.ProgressBar(done.Load(), all.Load()) + "reading manifests" })
		r, err := ar.Index(ctx, o)
		if stop(); err != nil {
			return err
		} else if r.Runs == 0 {
			return cli.Failf(cli.ExitNotFound, "vipkv backup run makes one", "there is no backup in %s", ar)
		}
		err = a.Result(cli.Object{"runs": r.Runs, "stored": r.Stored, "deleted": r.Deleted, "locked": r.Locked},
			"indexed %s: stored %s, deleted %d\n", cli.Plural(r.Runs, "run"), cli.Plural(r.Stored, "object"), r.Deleted)
		if err != nil || !o.Rebuild || r.Locked == 0 {
			return err
		}
		return cli.Failf(cli.ExitOther, "allow deletions, or repeat the command when the object lock has ended",
			"objects of the old index that could not be deleted: %d", r.Locked)
	})
}
