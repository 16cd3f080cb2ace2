package copies

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func newBackupRelease(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "release JOB", Short: "End a backup job, so that the cluster frees the old versions that it holds",
		Long: "Ends a backup job's hold, and removes the job from the status and the metrics. The stored\n" +
			"backups stay. A later run of the job is a full one. \"vipkv status\" shows the jobs' names.",
		Args: cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			list, err := cl.Admin().ListBackups(c.Context())
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(list.Jobs, func(j *vipkvpb.BackupJob) bool { return j.Name == args[0] }) {
				return cli.Failf(cli.ExitNotFound, "vipkv status shows the jobs", "there is no backup job %q", args[0])
			}
			if err := cl.Admin().ReleaseBackup(c.Context(), &vipkvpb.ReleaseBackupRequest{Job: args[0]}); err != nil {
				return err
			}
			return a.Result(cli.Object{"job": args[0], "released": true}, "released\n")
		}),
	}
}

// BackupStatus returns the backup jobs for a status, and adds their warnings to it. It returns nil if they are not known.
func BackupStatus(ctx context.Context, cl *client.Client, s *vipkvpb.StatusResponse) *vipkvpb.ListBackupsResponse {
	if s.PlacementLeaderNode == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	list, err := cl.Admin().ListBackups(ctx)
	if err != nil && status.Code(err) != codes.Unimplemented { // an older node has no backups
		s.Warnings = append(s.Warnings, "the backup jobs are not known: "+err.Error())
	}
	s.Warnings = append(s.Warnings, backupWarnings(list)...)
	return list
}

func backupWarnings(list *vipkvpb.ListBackupsResponse) (warnings []string) {
	for _, j := range list.GetJobs() {
		for _, f := range j.Failed {
			warnings = append(warnings, fmt.Sprintf("backup %s has left out tenant %s: %s",
				j.Name, cli.Quote([]byte(f.Name)), cli.Quote([]byte(f.Error))))
		}
		if more := int(j.FailedCount) - len(j.Failed); more > 0 {
			warnings = append(warnings, fmt.Sprintf("backup %s has left out %d more tenants", j.Name, more))
		}
		if i := slices.IndexFunc(j.Unfinished, func(u *vipkvpb.UnfinishedBackup) bool { return u.Error != "" }); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("backup %s has failed to continue the full backup of tenant %s: %s",
				j.Name, cli.Quote([]byte(j.Unfinished[i].Name)), cli.Quote([]byte(j.Unfinished[i].Error))))
		}
		if j.Error != "" {
			warnings = append(warnings, fmt.Sprintf("the last run of backup %s failed: %s", j.Name, cli.Quote([]byte(j.Error))))
		}
		if j.NeedsOldRootKey {
			warnings = append(warnings, fmt.Sprintf("the newest backup of job %s may need an old root key; keep that key "+
				"until the job has backed up all its tenants again, and has finished its full backups", j.Name))
		}
		if j.HoldMs == 0 {
			warnings = append(warnings, fmt.Sprintf("backup %s has not run within its --hold, so its next run is a full one; "+
				"if it has ended: vipkv backup release %[1]s", j.Name))
		}
	}
	if names := list.GetUncovered(); len(names) > 0 {
		text := strings.Join(names, ", ")
		if more := int(list.UncoveredCount) - len(names); more > 0 {
			text += fmt.Sprintf(" and %d more", more)
		}
		warnings = append(warnings, "no backup job covers these tenants: "+text+"; add them to a job's --tenant")
	}
	return warnings
}

// BackupLines describes each job and each unfinished full backup in a line.
func BackupLines(list *vipkvpb.ListBackupsResponse) (text string) {
	age := func(ms int64) string {
		return input.FormatDuration((time.Duration(max(list.NowMs-ms, 0)) * time.Millisecond).Round(time.Second))
	}
	for _, j := range list.GetJobs() {
		state := "no complete run yet"
		if j.Empty {
			state = "found no tenant to back up " + age(j.RestorableMs) + " ago"
		} else if j.RestorableMs != 0 {
			state = "newest restorable moment " + age(j.RestorableMs) + " ago"
		}
		if j.LastRunMs > j.RestorableMs {
			state += ", last incomplete run " + age(j.LastRunMs) + " ago"
		}
		if j.HoldMs != 0 {
			state += ", holds " + age(j.HoldMs) + " of old versions"
		}
		if j.Running != "" {
			state += ", running"
		}
		text += fmt.Sprintf("backup %s to %s: %s\n", j.Name, cli.Quote([]byte(j.Destination)), state)
		for _, line := range unfinishedLines(j.Unfinished) {
			text += "  " + line + "\n"
		}
	}
	return text
}

func BackupsJSON(list *vipkvpb.ListBackupsResponse) []cli.Object {
	jobs := []cli.Object{}
	for _, j := range list.GetJobs() {
		o := cli.Object{"job": j.Name, "destination": j.Destination, "tenants": append([]string{}, j.Tenants...),
			"hold_ms": j.HoldMs, "hold_expires_ms": j.HoldExpiresMs, "running": j.Running, "error": j.Error, "empty": j.Empty}
		if j.RestorableMs != 0 {
			o["restorable_ms"], o["age_ms"] = j.RestorableMs, max(list.NowMs-j.RestorableMs, 0)
		}
		failed := []cli.Object{}
		for _, f := range j.Failed {
			failed = append(failed, cli.Object{"tenant": f.Name, "error": f.Error})
		}
		o["last_run_ms"], o["failed"], o["failed_count"] = j.LastRunMs, failed, j.FailedCount
		o["unfinished"], o["unfinished_count"] = unfinishedJSON(j.Unfinished), j.UnfinishedCount
		o["needs_old_root_key"] = j.NeedsOldRootKey
		jobs = append(jobs, o)
	}
	return jobs
}
