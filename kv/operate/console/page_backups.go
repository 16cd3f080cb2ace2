package console

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// backupWarnings returns the jobs that need attention, for the first page.
func backupWarnings(jobs []*vipkvpb.BackupJob) (views []problemView) {
	for _, j := range jobs {
		switch {
		case j.Error != "":
			views = append(views, problemView{Tone: info, Text: fmt.Sprintf("the last run of backup %s has failed", j.Name),
				Reason: j.Error, Remedy: "Mend the cause, and run the job again.", Command: "vipkv backup run --help"})
		case j.HoldMs == 0:
			views = append(views, problemView{Tone: info, Text: fmt.Sprintf("backup %s has not run within its hold", j.Name),
				Reason: "The cluster no longer keeps old versions for it, so its next run is a full one.",
				Remedy: "Run the job again. If it has ended, release it.", Command: "vipkv backup release --help"})
		}
	}
	return views
}

func (s *source) backupsPart(ctx context.Context, _ query) []widget {
	backups, err := s.backups(ctx)
	t := newTable("Job", "State", "Destination", "Tenants", "Restorable to", ">Age", "Last error")
	for _, j := range backups.GetJobs() {
		state, since := badge("idle", good), cell{}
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
		if ms := max(0, backups.NowMs-j.RestorableMs); j.RestorableMs != 0 {
			since = cell{Text: age(ms), Value: new(float64(ms))}
		}
		t.add(text(j.Name), state, keyCell(j.Destination), prose(cmp.Or(strings.Join(j.Tenants, ", "), "all")),
			timeCell(j.RestorableMs), since, prose(j.Error))
	}
	return []widget{{Title: "Jobs", Note: "The age is how much a restore would lose now.", Error: failure(err), Table: t,
		Empty: "This cluster has no backup. vipkv backup --help says how to make one."}}
}
