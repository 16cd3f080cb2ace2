package copies

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto/input"
)

const backupRunHelp = `Backs up a running cluster (needs a credential with the role backup, or the admin credential).

A tenant's first backup is a full one. Later ones store only the changes, and each point in time
between them can be restored. All data stays encrypted with the tenants' keys: keep a copy of
the keyfile apart from the backups.

A large full backup continues after an interruption. Until it ends, the command also makes
incremental backups, at least every five minutes. "vipkv backup status" shows the time left.

Between backups, the cluster keeps old versions for --hold. If none follows, free them with
"vipkv backup release".

In a recovered or copied cluster, a job stops until you give --take-over once, or another
destination. Otherwise its backups would become the newest ones of the former cluster's tenants.`

func newBackup(a *cli.App) *cobra.Command {
	return cli.NewGroup("backup", "Back up a running cluster, and manage the backups",
		newBackupRun(a), newBackupStatus(a), newBackupList(a), newBackupVerify(a), newBackupIndex(a),
		newBackupPrune(a), newBackupForget(a), newBackupRelease(a))
}

func newBackupRun(a *cli.App) *cobra.Command {
	to, cfg := Destination(a), backup.Config{BytesPerSecond: 32 << 20}
	var every time.Duration
	var full bool
	c := &cobra.Command{
		Use: "run --to DESTINATION", Short: "Back up all tenants or some, once or repeatedly", Long: backupRunHelp,
		Example: "  vipkv backup run --to dir:/var/backups/vipkv\n" +
			"  vipkv backup run --to s3://backups/vipkv --s3-endpoint https://s3.example.com --every 1m",
		Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			switch {
			case cfg.Hold < 0 || cfg.Hold > 7*24*time.Hour:
				return cli.Usagef("", "--hold must be between 0 and 7d")
			case every < 0 || every > 0 && every >= cfg.Hold:
				return cli.Usagef("", "--every must be positive, and shorter than --hold")
			case cfg.Parallel < 1 || cfg.Parallel > 16:
				return cli.Usagef("", "--parallel must be between 1 and 16")
			case cfg.FullAfter < 0 || cfg.FullAfterAge < 0:
				return cli.Usagef("", "--full-after and --full-after-age must not be negative")
			case c.Flags().Changed("tenant") && len(cfg.Tenants) == 0:
				return cli.Usagef("without --tenant, all tenants are backed up", "--tenant is empty")
			}
			if cfg.Archive, err = to.Open(c.Context()); err != nil {
				return err
			}
			cl, err := a.Open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			cfg.Admin, cfg.InlineBytes = cl.Admin(), backup.InlineBytesAt(cfg.BytesPerSecond)
			cfg.FullBySize = !c.Flags().Changed("full-after") && !c.Flags().Changed("full-after-size")
			cfg.RatePerNode = !c.Flags().Changed("rate")
			cfg.OnWait = func(error) { a.Note("another process has this job; waiting up to 20 s for it to end") }
			return runBackups(c.Context(), a, backup.NewJob(cfg), full, every)
		},
	}
	to.Add(c, "to")
	f := c.Flags()
	f.StringSliceVar(&cfg.Tenants, "tenant", nil, "back up only these tenants (default: all)")
	f.DurationVar(&every, "every", 0, "repeat at this interval until interrupted, such as 1m")
	f.BoolVar(&full, "full", false, "store each tenant's whole state, which begins a new chain")
	f.IntVar(&cfg.FullAfter, "full-after", 2500, "the number of incremental backups after which a full one follows")
	f.DurationVar(&cfg.FullAfterAge, "full-after-age", 7*24*time.Hour, "also begin a new chain when the last full backup is this old; 0: never")
	f.Var(input.SizeFlag(&cfg.FullAfterBytes), "full-after-size",
		"also begin a new chain when a tenant's incremental backups have stored this much, such as 10GiB "+
			"(default, without --full-after: about half of its full backup)")
	f.BoolVar(&cfg.NewDestination, "new-destination", false, "go ahead although the destination lacks the job's last backup")
	f.BoolVar(&cfg.TakeOver, "take-over", false, "continue the backups of the cluster from which this one was recovered or copied")
	f.DurationVar(&cfg.Hold, "hold", 25*time.Hour, "how long the cluster keeps old versions for the next backup")
	f.StringVar(&cfg.Name, "job", "", "the job's name in status and metrics (default: from destination and tenants)")
	f.StringVar(&cfg.Region, "region", "", "the region of the destination; needed for tenants whose placement requires one")
	f.Var(input.SizeFlag(&cfg.BytesPerSecond), "rate",
		"uncompressed bytes that the whole job reads a second; 0: no limit. If omitted, large full backups apply the default to each node")
	f.IntVar(&cfg.Parallel, "parallel", 4, "the number of tenants that are read at a time")
	return c
}

// reportGaps warns of the chains that a run has not continued, and returns the gaps for --json.
func reportGaps(a *cli.App, found []backup.Gap, damaged []error) []cli.Object {
	gaps, warnings := []cli.Object{}, []string{}
	for _, gap := range found {
		gaps = append(gaps, cli.Object{"tenant": gap.Tenant, "after": uint64(gap.After), "after_time": archive.Clock(gap.After)}.WithText("after"))
		warnings = append(warnings, fmt.Sprintf("tenant %q cannot be restored to the moments between %s and this run: "+
			"the cluster no longer held them, or its chain is damaged", gap.Tenant, archive.Clock(gap.After)))
	}
	for _, damage := range damaged {
		warnings = append(warnings, damage.Error()+"; this run has stored its keys anew, and begun a new chain")
	}
	for _, warning := range firstLines(warnings) {
		if !a.JSON {
			a.Note("warning: " + warning)
		}
	}
	return gaps
}

// firstLines shortens a list that may have a line for each tenant or run.
func firstLines(lines []string) []string {
	const linesMax = 10
	if len(lines) <= linesMax {
		return lines
	}
	return append(lines[:linesMax:linesMax], fmt.Sprintf("and %d more; --json lists all", len(lines)-linesMax))
}

// explainBackup gives the errors of archives their exit codes.
func explainBackup(err error) error {
	_, notFound := errors.AsType[*archive.NotFoundError](err)
	_, unsafeName := errors.AsType[*archive.UnsafeNameError](err)
	_, lastRunMissing := errors.AsType[*backup.LastRunMissingError](err)
	_, inherited := errors.AsType[*backup.InheritedError](err)
	_, earlier := errors.AsType[*restore.EarlierAttemptError](err)
	incomplete, _ := errors.AsType[*archive.IncompleteError](err)
	_, ambiguous := errors.AsType[*restore.AmbiguousError](err)
	_, missingErasures := errors.AsType[*restore.MissingErasuresError](err)
	switch {
	case missingErasures:
		return &cli.Error{Code: cli.ExitConflict, Err: err}
	case ambiguous:
		return &cli.Error{Code: cli.ExitConflict, Err: err, Hint: "give --cluster with the id of the cluster that has served your users"}
	case inherited:
		return &cli.Error{Code: cli.ExitConflict, Err: err, Hint: "if this cluster replaces the other, restore the tenants that have lost data, " +
			"and then give --take-over once. If both serve, give this one a destination of its own, and end the job with vipkv backup release"}
	case earlier:
		return &cli.Error{Code: cli.ExitConflict, Err: err, Hint: "for the newest data, delete the tenant that a drill or an interrupted restore " +
			"has left, and run the command again. --resume keeps its older time"}
	case incomplete != nil && incomplete.Usable != 0:
		return &cli.Error{Code: cli.ExitOther, Err: err,
			Hint: fmt.Sprintf("copy the object back, or restore that backup with --at %d --skip-later-runs", uint64(incomplete.Usable))}
	case errors.Is(err, restore.ErrNoCredentials):
		return &cli.Error{Code: cli.ExitConflict, Err: err, Hint: "give --credentials-out FILE instead of --keep-credentials; " +
			"the applications then need new credentials and JWT signing keys"}
	case unsafeName:
		return &cli.Error{Code: cli.ExitUsage, Err: err, Hint: "after deleting a tenant, back up all tenants once more. You can also " +
			"give its domain from vipkv backup list, but a domain is forgotten even if its tenant still serves"}
	case lastRunMissing:
		return &cli.Error{Code: cli.ExitNotFound, Err: err, Hint: "mount the destination or check its path; the cluster keeps the changes " +
			"for --hold. If the destination is new or was emptied on purpose, give --new-destination once"}
	case notFound:
		return &cli.Error{Code: cli.ExitNotFound, Err: err}
	case errors.Is(err, store.ErrFull):
		return &cli.Error{Code: cli.ExitDiskFull, Err: err, Hint: "free space there, for example with vipkv backup prune, and repeat the command"}
	case errors.Is(err, archive.ErrDamaged):
		return &cli.Error{Code: cli.ExitCorrupt, Err: err, Hint: "vipkv backup verify lists all damage"}
	}
	return err
}
