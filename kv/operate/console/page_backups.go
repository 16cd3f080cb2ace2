package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/event"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// backupWarnings returns the jobs that need attention, for the first page.
func backupWarnings(jobs []*vipkvpb.BackupJob) (views []problemView) {
	for _, j := range jobs {
		switch {
		case j.Error != "":
			views = append(views, problemView{Tone: info, Text: fmt.Sprintf("the last run of backup %s has failed", j.Name),
				Reason: j.Error, Remedy: "Mend the cause, and run the job again.", Command: runCommand(j)})
		case j.HoldMs == 0:
			views = append(views, problemView{Tone: info, Text: fmt.Sprintf("backup %s has not run within its hold", j.Name),
				Reason: "The cluster no longer keeps old versions for it, so its next run is a full one.",
				Remedy: "Run the job again. If it has ended, release it.", Command: "vipkv backup release " + j.Name})
		}
	}
	return views
}

func runCommand(j *vipkvpb.BackupJob) string {
	run := "vipkv backup run --job " + j.Name + " --to " + quoted(j.Destination)
	if len(j.Tenants) == 0 {
		return run
	}
	return run + " --tenant " + strings.Join(j.Tenants, ",")
}

// uncoveredWarning returns a warning if some tenants are in no job.
func uncoveredWarning(backups *vipkvpb.ListBackupsResponse) []problemView {
	if backups.GetUncoveredCount() == 0 {
		return nil
	}
	return []problemView{{Tone: info, Text: "no backup job covers " + counted(int(backups.UncoveredCount), "tenant"),
		Reason: "Among them: " + strings.Join(backups.Uncovered, ", ") + ".", Remedy: "Add them to a job's `--tenant`, or make a job for all tenants.",
		Command: "vipkv backup run --to DESTINATION", Links: []choice{{Text: "backups", Link: link("backups")}}}}
}

func (s *source) backupsPart(ctx context.Context, _ query) []widget {
	var c coverage
	var tenants []*vipkvpb.Tenant
	var err error
	wait.All(wait.Real{}, func() { c = s.coverage(ctx) }, func() { tenants, err = s.tenantRecords(ctx) })
	t, uncovered := newTable("Tenant", "State", "Restorable from", "Restorable to", ">Age", ">Size", "Job"), 0
	for _, tenant := range tenants {
		if tenant.Phase != vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE && tenant.Phase != vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED || c.jobs == nil {
			continue
		}
		b := c.of(tenant)
		if b.toMs == 0 {
			uncovered++
		}
		t.add(tenantCell(tenant.Id, tenant.Name), b.state, b.from, timeCell(b.toMs), ageCell(c.jobs.NowMs, b.toMs), b.size, text(b.job))
	}
	slices.SortStableFunc(t.Rows, func(a, b []cell) int { return cmp.Compare(*b[1].Value, *a[1].Value) })
	windows := widget{Title: "Recovery windows", Note: "Each tenant has a backup.", Error: cmp.Or(failure(cmp.Or(c.err, err)), c.notice),
		Empty: "There is no tenant.", Table: t}
	if uncovered > 0 || len(t.Rows) == 0 {
		windows.Note = fmt.Sprintf("Tenants without a backup: %d of %d.", uncovered, len(t.Rows))
	}
	if c.jobs == nil || tenants == nil {
		windows.Note = ""
	}
	from, run := "DESTINATION", "vipkv backup run --to DESTINATION"
	if jobs := c.jobs.GetJobs(); len(jobs) > 0 {
		from, run = quoted(jobs[0].Destination), runCommand(jobs[0])
	}
	return []widget{jobsWidget(c.jobs, c.err), windows,
		s.eventsWidget(ctx, "Runs", 8, 12, func(e *vipkvpb.ClusterEvent) bool { return e.Kind == string(event.Backup) }),
		commandsWidget(4, command{"Back up now", run},
			command{"List the recovery windows", "vipkv backup list --from " + from},
			command{"Restore a tenant beside the original", "vipkv restore --from " + from + " --tenant NAME --as NAME-restored"})}
}

// ageCell shows how long ago a time was, or nothing for 0.
func ageCell(nowMs, ms int64) cell {
	if ms == 0 {
		return cell{}
	}
	return cell{Text: age(max(0, nowMs-ms)), Value: new(float64(nowMs - ms))}
}

func jobsWidget(backups *vipkvpb.ListBackupsResponse, err error) widget {
	t := &table{Columns: []string{"Job", "State", "Destination", "Tenants", "Restorable to", ">Age", "Last error"}, Brief: true}
	for _, j := range backups.GetJobs() {
		state := badge("idle", good)
		switch {
		case j.Error != "":
			state = badge("failed", bad)
		case j.Running != "":
			state = badge("running", info)
		case j.RestorableMs == 0:
			state = badge("no run yet", warn)
		case j.HoldMs == 0:
			state = cell{Text: "hold expired", Style: "badge", Tone: warn, Sub: "the next run is a full one"}
		}
		t.add(text(j.Name), state, keyCell(j.Destination), prose(cmp.Or(strings.Join(j.Tenants, ", "), "all at the time of a run")),
			timeCell(j.RestorableMs), ageCell(backups.NowMs, j.RestorableMs), prose(j.Error))
	}
	return widget{Title: "Jobs", Note: "The age is how much a restore would lose now.", Error: failure(err), Table: t,
		Empty: "This cluster has no backup. vipkv backup --help says how to make one."}
}
