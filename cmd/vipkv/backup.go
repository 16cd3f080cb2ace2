package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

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

func newBackup(a *app) *cobra.Command {
	return newGroup("backup", "Back up a running cluster, and manage the backups",
		newBackupRun(a), newBackupStatus(a), newBackupList(a), newBackupVerify(a), newBackupIndex(a),
		newBackupPrune(a), newBackupForget(a), newBackupRelease(a))
}

func newBackupRun(a *app) *cobra.Command {
	to, cfg := a.destination(), backup.Config{BytesPerSecond: 32 << 20}
	var every time.Duration
	var full bool
	c := &cobra.Command{
		Use: "run --to DESTINATION", Short: "Back up all tenants or some, once or repeatedly", Long: backupRunHelp,
		Example: "  vipkv backup run --to dir:/var/backups/vipkv\n" +
			"  vipkv backup run --to s3://backups/vipkv --s3-endpoint https://s3.example.com --every 1m",
		Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			switch {
			case cfg.Hold < 0 || cfg.Hold > 7*24*time.Hour:
				return usagef("", "--hold must be between 0 and 7d")
			case every < 0 || every > 0 && every >= cfg.Hold:
				return usagef("", "--every must be positive, and shorter than --hold")
			case cfg.Parallel < 1 || cfg.Parallel > 16:
				return usagef("", "--parallel must be between 1 and 16")
			case cfg.FullAfter < 0 || cfg.FullAfterAge < 0:
				return usagef("", "--full-after and --full-after-age must not be negative")
			case c.Flags().Changed("tenant") && len(cfg.Tenants) == 0:
				return usagef("without --tenant, all tenants are backed up", "--tenant is empty")
			}
			if cfg.Archive, err = to.open(c.Context()); err != nil {
				return err
			}
			cl, err := a.open(c.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			cfg.Admin, cfg.InlineBytes = cl.Admin(), backup.InlineBytesAt(cfg.BytesPerSecond)
			cfg.FullBySize = !c.Flags().Changed("full-after") && !c.Flags().Changed("full-after-size")
			cfg.RatePerNode = !c.Flags().Changed("rate")
			cfg.OnWait = func(error) { a.note("another process has this job; waiting up to 20 s for it to end") }
			return a.runBackups(c.Context(), backup.NewJob(cfg), full, every)
		},
	}
	to.add(c, "to")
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
func (a *app) reportGaps(found []backup.Gap, damaged []error) []object {
	gaps, warnings := []object{}, []string{}
	for _, gap := range found {
		gaps = append(gaps, object{"tenant": gap.Tenant, "after": uint64(gap.After), "after_time": archive.Clock(gap.After)}.withText("after"))
		warnings = append(warnings, fmt.Sprintf("tenant %q cannot be restored to the moments between %s and this run: "+
			"the cluster no longer held them, or its chain is damaged", gap.Tenant, archive.Clock(gap.After)))
	}
	for _, damage := range damaged {
		warnings = append(warnings, damage.Error()+"; this run has stored its keys anew, and begun a new chain")
	}
	for _, warning := range firstLines(warnings) {
		if !a.json {
			a.note("warning: " + warning)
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
		return &cliError{code: exitConflict, err: err}
	case ambiguous:
		return &cliError{code: exitConflict, err: err, hint: "give --cluster with the id of the cluster that has served your users"}
	case inherited:
		return &cliError{code: exitConflict, err: err, hint: "if this cluster replaces the other, restore the tenants that have lost data, " +
			"and then give --take-over once. If both serve, give this one a destination of its own, and end the job with vipkv backup release"}
	case earlier:
		return &cliError{code: exitConflict, err: err, hint: "for the newest data, delete the tenant that a drill or an interrupted restore " +
			"has left, and run the command again. --resume keeps its older time"}
	case incomplete != nil && incomplete.Usable != 0:
		return &cliError{code: exitOther, err: err,
			hint: fmt.Sprintf("copy the object back, or restore that backup with --at %d --skip-later-runs", uint64(incomplete.Usable))}
	case errors.Is(err, restore.ErrNoCredentials):
		return &cliError{code: exitConflict, err: err, hint: "give --credentials-out FILE instead of --keep-credentials; " +
			"the applications then need new credentials and JWT signing keys"}
	case unsafeName:
		return &cliError{code: exitUsage, err: err, hint: "after deleting a tenant, back up all tenants once more. You can also " +
			"give its domain from vipkv backup list, but a domain is forgotten even if its tenant still serves"}
	case lastRunMissing:
		return &cliError{code: exitNotFound, err: err, hint: "mount the destination or check its path; the cluster keeps the changes " +
			"for --hold. If the destination is new or was emptied on purpose, give --new-destination once"}
	case notFound:
		return &cliError{code: exitNotFound, err: err}
	case errors.Is(err, store.ErrFull):
		return &cliError{code: exitDiskFull, err: err, hint: "free space there, for example with vipkv backup prune, and repeat the command"}
	case errors.Is(err, archive.ErrDamaged):
		return &cliError{code: exitCorrupt, err: err, hint: "vipkv backup verify lists all damage"}
	}
	return err
}
