package copies

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
)

// backupReport sums up the runs of which `backup run` prints one result. Without --every, these are the first run, and those
// beside its full backups.
type backupReport struct {
	last        backup.Result   // the newest run that has stored something
	full        map[uint64]bool // for each tenant's domain, whether a full backup of it was completed
	rows, bytes uint64
	took        time.Duration
	failed      []error // in the newest run
	gaps        []backup.Gap
	damage      []error
}

func (r *backupReport) add(result backup.Result) {
	r.failed, r.gaps, r.damage = result.Failed, append(r.gaps, result.Gaps...), append(r.damage, result.Damage...)
	for _, f := range result.Finished {
		r.full[f.Domain], r.rows, r.bytes = true, r.rows+f.Rows, r.bytes+uint64(f.Bytes)
	}
	if r.took = result.Took; result.Manifest == nil {
		return
	}
	r.last = result
	for _, part := range result.Manifest.Parts {
		if !part.Detached {
			r.full[part.Domain], r.rows, r.bytes = r.full[part.Domain] || part.From == 0, r.rows+part.Rows, r.bytes+uint64(part.Bytes())
		}
	}
}

// runBackups makes one backup, or one at each interval. A repeating job outlasts failures, except those that no later run
// can mend.
func runBackups(ctx context.Context, a *cli.App, job *backup.Job, full bool, every time.Duration) error {
	began, sum := time.Now(), &backupReport{full: map[uint64]bool{}}
	line := func() string { return backupProgress(job) }
	stop := a.ShowEvery(line)
	err := job.Serve(ctx, backup.Schedule{Every: every, Full: full, OnRun: func(result backup.Result, err error) error {
		stop()
		defer func() { stop = a.ShowEvery(line) }()
		if sum.add(result); result.OtherCluster != "" && result.Manifest != nil {
			a.Note("warning: the destination also has backups of the cluster " + result.OtherCluster + ", and a restore by name may " +
				"need --cluster; if that cluster still serves, give this one a destination of its own")
		}
		if result.IndexErr != nil && !a.JSON {
			a.Note("warning: the backup is stored, but the index was not updated, which slows later commands: " + result.IndexErr.Error())
		}
		if every == 0 {
			return noteUnfinished(a, job, err)
		}
		err, sum = explainBackup(printBackup(a, job, sum, err)), &backupReport{full: map[uint64]bool{}}
		if err == nil {
			return nil
		} else if code, _ := cli.Explain(err); code == cli.ExitUsage || code == cli.ExitDenied {
			return err
		}
		cli.Report(a.Err, err, a.JSON)
		return nil
	}})
	if stop(); every != 0 {
		return err
	}
	sum.took = time.Since(began)
	return explainBackup(printBackup(a, job, sum, err))
}

// backupProgress describes the current run, or else a full backup that is being read.
func backupProgress(job *backup.Job) string {
	p := &job.Progress
	if done, all := p.TenantsDone.Load(), p.Tenants.Load(); done < all {
		return fmt.Sprintf("%s%d of %d tenants  %s  %s", cli.ProgressBar(uint64(done), uint64(all)), done, all,
			cli.Plural(uint64(p.Rows.Load()), "row"), cli.Size(uint64(p.Bytes.Load())))
	}
	for _, u := range job.Unfinished() {
		if u.Running {
			return unfinishedText(u)
		}
	}
	return ""
}

// noteUnfinished writes the progress of the full backups and the failure of a run beside them to standard error.
func noteUnfinished(a *cli.App, job *backup.Job, failure error) error {
	list := job.Unfinished()
	if len(list) == 0 {
		return nil
	}
	if failure != nil {
		cli.Report(a.Err, explainBackup(failure), a.JSON)
	}
	if a.JSON {
		return json.NewEncoder(a.Err).Encode(cli.Object{"job": job.Name(), "unfinished": unfinishedJSON(list)})
	}
	for _, line := range unfinishedLines(list) {
		a.Note(line)
	}
	return nil
}

// printBackup prints a report, and returns the error of its newest run.
func printBackup(a *cli.App, job *backup.Job, r *backupReport, err error) error {
	failed := []string{}
	for _, failure := range r.failed {
		if failed = append(failed, cli.MessageOf(failure)); !errors.Is(err, failure) && !a.JSON {
			a.Note(cli.MessageOf(failure))
		}
	}
	if r.last.Manifest == nil {
		if err != nil {
			return err
		}
		return a.Result(cli.Object{"job": job.Name(), "full": 0, "incremental": 0}, "there is no tenant to back up\n")
	}
	gaps, to, unfinished, fulls := reportGaps(a, r.gaps, r.damage), r.last.To, job.Unfinished(), 0
	for _, full := range r.full {
		if full {
			fulls++
		}
	}
	text := fmt.Sprintf("backed up to %s: tenants %d full, %d incremental; %s, %s, %s\n",
		archive.Clock(to), fulls, len(r.full)-fulls, cli.Plural(r.rows, "row"), cli.Size(r.bytes), r.took.Round(time.Millisecond))
	for _, line := range unfinishedLines(unfinished) {
		text += "  " + line + "\n"
	}
	return errors.Join(err, a.Result(cli.Object{"job": job.Name(), "run": r.last.Manifest.ID(), "to": uint64(to), "time": archive.Clock(to),
		"full": fulls, "incremental": len(r.full) - fulls, "rows": r.rows, "bytes": r.bytes, "took_ms": r.took.Milliseconds(),
		"failed": failed, "gaps": gaps, "damage": errorTexts(r.damage), "unfinished": unfinishedJSON(unfinished),
		"indexed": r.last.IndexErr == nil}.WithText("to"), "%s", text))
}
