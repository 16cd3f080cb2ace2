package copies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
)

// restoreAll restores each tenant of a backup under its name. One that fails does not stop the others.
func restoreAll(ctx context.Context, a *cli.App, b restore.Backup, f *restoreFlags) (err error) {
	var saved restore.Keeper
	result := cli.Object{}
	if f.credential != "" {
		if saved, err = openCredentialsFile(f.credential); err != nil {
			return err
		}
		result["credentials_file"] = f.credential
	}
	began := time.Now()
	stop := a.ShowEvery(func() string {
		return fmt.Sprintf("reading the list of backups, %v", time.Since(began).Round(time.Second))
	})
	f.options.Load = f.memory.Config()
	plan, err := restore.PlanAll(ctx, b, f.options)
	stop()
	if _, unknown := errors.AsType[*restore.NotPlannedError](err); unknown {
		return cli.Failf(cli.ExitNotFound, "vipkv backup list shows what a destination holds", "%w", err)
	} else if err != nil {
		return err
	}
	noteDamage(a, plan.Catalog)
	if err := f.checkLead(plan.Catalog); err != nil {
		return err
	}
	admit := restore.IssueCredentials(b.Admin, saved)
	if f.keep {
		if plan.Target.Keep, err = restore.KeepCredentials(ctx, b, plan.Catalog); err != nil {
			return err
		}
		admit = plan.Target.Keep.Admit(saved)
	}
	for _, s := range plan.Skipped {
		if !a.JSON {
			a.Note("tenant " + s.Name + " is skipped: " + s.Reason)
		}
	}
	defer LimitMemory(a, plan.MemoryBytes())()
	plan.OnUrgent = urgentNotes(a, f)
	left := new(cli.Forecast)
	stop = a.ShowEvery(func() string {
		return left.Line(plan.Progress.Done(),
			fmt.Sprintf("%d of %d tenants, %v", plan.Progress.TenantsDone.Load(), len(plan.Names), time.Since(began).Round(time.Second)))
	})
	outcomes, err := plan.Run(ctx, admit)
	if stop(); err != nil {
		return err
	}
	if len(outcomes) == 0 {
		text := "the backup has no tenants"
		if f.at.Timestamp != 0 {
			text += " at " + restore.TimeText(f.at.Timestamp)
		}
		return cli.Failf(cli.ExitNotFound, "vipkv backup list shows what a destination holds", "%s", text)
	}
	if f.keep {
		return finishKeeping(ctx, a, plan, outcomes, result)
	}
	if err := printRestoredTenants(a, outcomes, plan.Skipped, result); err != nil || a.JSON {
		return err
	}
	return a.Printf("their credentials are in %s\n", f.credential)
}

// urgentNotes returns a restore.Plan.OnUrgent that tells the operator how the tenant can serve while the others load.
func urgentNotes(a *cli.App, f *restoreFlags) func(restore.Outcome) {
	var mu sync.Mutex
	return func(o restore.Outcome) {
		if a.JSON || o.Earlier {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		a.ShowProgress("")
		a.NoteWarnings(o.Warnings)
		switch {
		case o.Err != nil:
			a.Note("tenant " + o.Name + " has failed: " + cli.MessageOf(o.Err))
		case f.keep:
			a.Note(fmt.Sprintf("tenant %s is complete; repeat its revocations and erasures since %s, then run: vipkv tenant resume %[1]s",
				o.Name, restore.TimeText(o.Tenant.Origin.At)))
		default:
			a.Note("tenant " + o.Name + " is complete, and its credential is in " + f.credential)
		}
	}
}

// printRestoredTenants adds the outcomes to a result, and prints it. It returns an error if a tenant has failed.
func printRestoredTenants(a *cli.App, outcomes []restore.Outcome, absent []restore.Skipped, result cli.Object) error {
	done, failed, skipped := []cli.Object{}, []cli.Object{}, []cli.Object{}
	for _, s := range absent {
		skipped = append(skipped, cli.Object{"name": s.Name, "reason": s.Reason})
	}
	rows := [][]string{{"TENANT", "RESTORED TO", "KEYS", "STREAMS", "RECORDS"}}
	var firstErr error
	for _, o := range outcomes {
		switch {
		case o.Err != nil:
			failed, firstErr = append(failed, cli.Object{"name": o.Name, "error": cli.MessageOf(o.Err)}), cmp.Or(firstErr, explainFill(o.Name, o.Err))
			continue
		case o.Earlier:
			rows = append(rows, []string{o.Name, restore.TimeText(o.Tenant.Origin.At), "-", "-", "-"})
		default:
			rows = append(rows, []string{o.Name, restore.TimeText(o.Tenant.Origin.At), cli.U64(o.Keys), cli.U64(o.Streams), cli.U64(o.Records)})
		}
		done = append(done, restoredJSON(o.Result, o.Warnings))
	}
	result["tenants"], result["failed"], result["skipped"] = done, failed, skipped
	if err := a.ResultTable(result, rows); err != nil {
		return err
	}
	for _, o := range outcomes { // after the table, which may fill the screen
		if o.Err == nil {
			a.NoteWarnings(o.Warnings)
			NoteBrokenStreams(a, o.Name, o.BrokenStreams)
			noteRanges(a, o.Result)
		} else if !a.JSON {
			a.Note("tenant " + o.Name + ": " + cli.MessageOf(o.Err))
		}
	}
	if len(done) > 0 {
		a.NoteReplay("NAME")
	}
	if firstErr == nil {
		return nil
	}
	code, hint := cli.Explain(firstErr)
	_, earlier := errors.AsType[*restore.EarlierAttemptError](firstErr)
	_, ambiguous := errors.AsType[*restore.AmbiguousError](firstErr)
	// A repetition would fail in the same way, unless the cause is a precondition, such as the keyfile.
	if errors.Is(firstErr, restore.ErrNoBackup) {
		code, hint = cli.ExitNotFound, "look for such a tenant in the destinations of other jobs, such as that of its region"
	} else if errors.Is(firstErr, store.ErrArchived) {
		hint = "bring the objects back from the archive class, and run the same command again. " +
			"--cluster ID leaves out the tenants that this cluster no longer had"
	} else if code == cli.ExitNotFound || code == cli.ExitConflict && !earlier && !ambiguous && status.Code(firstErr) != codes.FailedPrecondition {
		hint = "restore such a tenant by itself, with --tenant, and --as for another name or --at for another time"
	}
	return cli.Failf(code, cmp.Or(hint, "fix the cause, and run the same command again"),
		"%d of %d tenants were not restored; the first: %w", len(failed), len(outcomes), firstErr)
}

// credentialsFile is a restore.Keeper. The credentials that arrive during one write of the file share the next.
type credentialsFile struct {
	mu      sync.Mutex
	all     *cli.Credentials
	writing sync.Mutex
	written map[string]string // guarded by writing
}

// openCredentialsFile reads a file of credentials, and fails unless it can write it.
func openCredentialsFile(file string) (*credentialsFile, error) {
	all, err := cli.LoadCredentials(file)
	if err != nil {
		return nil, err
	}
	return &credentialsFile{all: all}, cli.WriteJSONFile(file, all.ByTenant)
}

func (f *credentialsFile) Has(tenant string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all.ByTenant[tenant] != ""
}

func (f *credentialsFile) Keep(tenant, credential string) error {
	f.mu.Lock()
	f.all.ByTenant[tenant] = credential
	f.mu.Unlock()

	f.writing.Lock()
	defer f.writing.Unlock()
	if f.written[tenant] == credential {
		return nil
	}
	f.mu.Lock()
	content := maps.Clone(f.all.ByTenant)
	f.mu.Unlock()
	if err := cli.WriteJSONFile(f.all.File, content); err != nil {
		return err
	}
	f.written = content
	return nil
}
