package main

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// restoreAll restores each tenant of a backup under its name. One that fails does not stop the others.
func (a *app) restoreAll(ctx context.Context, b restore.Backup, catalog *archive.Catalog, f *restoreFlags) error {
	saved, err := loadCredentials(f.credential)
	if err == nil {
		err = writeJSONFile(f.credential, saved.byTenant) // fail before the work, if the file cannot be written
	}
	if err != nil {
		return err
	}
	names, absent := restore.NamesAt(ctx, b, catalog, proto.Timestamp(f.at.timestamp))
	skipped := []object{}
	for _, s := range absent {
		if skipped = append(skipped, object{"name": s.Name, "reason": s.Reason}); !a.json {
			a.note("tenant " + s.Name + " is skipped: " + s.Reason)
		}
	}
	if len(names) == 0 {
		text := "the backup has no tenants"
		if len(absent) > 0 {
			text += " at " + restore.TimeText(f.at.timestamp)
		}
		return failf(exitNotFound, "vipkv backup list shows what a destination holds", "%s", text)
	}
	done, failed := []object{}, []object{}
	rows := [][]string{{"TENANT", "RESTORED TO", "KEYS", "STREAMS", "RECORDS"}}
	var firstErr error
	for _, name := range names {
		r, err := a.restoreNamed(ctx, b, catalog, f, name, saved)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			if !a.json {
				a.note("tenant " + name + ": " + messageOf(err))
			}
			failed, firstErr = append(failed, object{"name": name, "error": messageOf(err)}), cmp.Or(firstErr, err)
			continue
		case r.Earlier:
			rows = append(rows, []string{name, restore.TimeText(r.Tenant.Origin.At), "-", "-", "-"})
		default:
			rows = append(rows, []string{name, restore.TimeText(r.Tenant.Origin.At), u64(r.Keys), u64(r.Streams), u64(r.Records)})
		}
		done = append(done, restoredJSON(r))
	}
	if err := a.resultTable(object{"tenants": done, "failed": failed, "skipped": skipped, "credentials_file": f.credential}, rows); err != nil {
		return err
	}
	if firstErr != nil {
		code, hint := explain(explainBackup(firstErr))
		// A repetition would fail in the same way, unless the cause is a precondition, such as the keyfile.
		if code == exitNotFound || code == exitConflict && status.Code(firstErr) != codes.FailedPrecondition {
			hint = "restore such a tenant by itself, with --tenant, and --as for another name or --at for another time"
		}
		return failf(code, cmp.Or(hint, "fix the cause, and run the same command again"),
			"%d of %d tenants were not restored; the first: %w", len(failed), len(names), firstErr)
	}
	if a.json {
		return nil
	}
	return a.printf("their credentials are in %s\n", f.credential)
}

// restoreNamed restores one tenant of restoreAll, unless an earlier command has, and saves a credential for it.
func (a *app) restoreNamed(
	ctx context.Context, b restore.Backup, catalog *archive.Catalog, f *restoreFlags, name string, saved *credentials,
) (r restore.Result, err error) {
	at, err := momentFor(ctx, b.Admin, name, restore.KindRestore, f.at.timestamp, true)
	if err != nil {
		return r, err
	}
	source, err := f.findSource(ctx, b, catalog, name, at)
	if err != nil {
		return r, err
	}
	defer source.Close()
	if r, err = a.fill(ctx, b.Admin, source, restore.Target{Name: name, NoRetention: f.to.NoRetention}); err != nil {
		return r, err
	}
	if !interrupted(r.Tenant) && saved.byTenant[name] != "" {
		return r, nil
	}
	if source.Suspended() && interrupted(r.Tenant) { // before it has a credential, so that it never serves
		if r.Tenant, err = b.Admin.SuspendTenant(ctx, name); err != nil {
			return r, err
		}
	}
	made, err := b.Admin.CreateCredential(ctx, client.Owner{Tenant: name}, "")
	if err != nil {
		return r, err
	}
	r.Tenant.Credentials++
	return r, saved.set(name, made.Credential)
}
