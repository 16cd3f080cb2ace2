package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const restoreHelp = `Makes a new tenant with the data that a tenant had at a point in time within its recovery
window, and prints a credential for it. It never changes an existing tenant: vipkv tenant replace
then puts the new tenant in the place of the old one.

The new tenant gets the roles, quota, retention, placement policy and key service of the old one.
Records that were redacted later stay redacted. It serves nobody until it is complete. If the
command is interrupted, run it again. If the backup has a newer time by then, it refuses: delete
the tenant to get the newest data, or give --resume to keep the time of the first attempt.

With --all, it fills an empty cluster with all tenants of the backup, under their own names. It
names and skips those that were deleted, or did not exist at the time of --at. A tenant that
all backups have omitted counts as failed. The tenants of --first come back first, then those with
a reserved rate, and then the smallest. Each can serve while the others load.`

const restoreExample = `  vipkv restore --from dir:/backups --tenant acme --at 2026-12-27T09:30:00Z --as acme-restored
  vipkv tenant replace acme --by acme-restored

  # after the loss of a cluster
  vipkv restore --from s3://backups/prod --all --keep-credentials --first acme,globex

  # the same with new credentials, in a cluster with another keyfile
  vipkv restore --from s3://backups/prod --all --source-keyfile old-keyfile --credentials-out tenants.json`

const skipBrokenHelp = "leave out the streams that lack records, and name them"

type restoreFlags struct {
	from                             *destinationFlags
	tenant                           string
	to                               restore.Target
	at                               readTime
	memory                           loadMemory
	options                          restore.AllOptions
	all, keep, skipLater             bool
	allowMissing                     bool
	keyfile, keyServices, credential string
}

func newRestore(a *app) *cobra.Command {
	f := restoreFlags{from: a.destination()}
	c := &cobra.Command{
		Use:   "restore --from DEST (--tenant NAME --as NAME | --all)",
		Short: "Make a new tenant from a point in time of a backup (needs the admin credential)",
		Long:  restoreHelp + keepCredentialsHelp, Example: restoreExample, Args: argsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return explainBackup(a.restore(c.Context(), &f)) },
	}
	f.from.add(c, "from")
	flags := c.Flags()
	flags.StringVar(&f.tenant, "tenant", "", "the tenant in the backup")
	flags.StringVar(&f.to.Name, "as", "", "the name of the new tenant")
	flags.Var(&f.at, "at", "the point in time, such as 2026-12-27T09:30:00Z or -5m, or a version (default: the newest)")
	flags.StringVar(&f.options.Cluster, "cluster", "", "take the tenants of the cluster with this `ID`, if several have backed up here")
	flags.BoolVar(&f.all, "all", false, "restore all tenants under their own names")
	flags.BoolVar(&f.keep, "keep-credentials", false, "with --all: bring back credentials, JWT signing keys, the clients' CA and usage")
	flags.StringVar(&f.credential, "credentials-out", "", "with --all: the JSON `FILE` that gets a new credential for each tenant")
	flags.StringVar(&f.keyfile, "source-keyfile", "", "the keyfile of the cluster that was backed up, if this cluster has another `FILE`")
	flags.StringVar(&f.keyServices, "key-services", "", "with --source-keyfile: the `FILE` that names the key services, as for vipkv start")
	flags.BoolVar(&f.to.NoRetention, "no-retention", false, "remove the retention of streams, which would soon truncate old records again")
	flags.BoolVar(&f.skipLater, "skip-later-runs", false, "do not read the later backups; records that were redacted in them come back")
	flags.BoolVar(&f.allowMissing, "allow-missing-erasures", false, "restore although the backups may lack later erasures; the known ones are applied")
	flags.BoolVar(&f.options.SkipBrokenStreams, "skip-broken-streams", false, skipBrokenHelp)
	flags.BoolVar(&f.options.Resume, "resume", false, "keep the time of an earlier attempt, although the backup has a newer one")
	flags.BoolVar(&f.options.IncludeDeleted, "include-deleted", false, "with --all: also restore the tenants that were deleted or shredded")
	flags.IntVar(&f.options.Parallel, "parallel", restore.DefaultParallel, "with --all: the most tenants that are restored at a time")
	flags.StringSliceVar(&f.options.First, "first", nil, "with --all: restore the tenants with these `NAMES` first, in this order")
	f.memory.add(flags, "")
	return c
}

func (f *restoreFlags) check() error {
	const hint = "vipkv restore --help has examples"
	switch {
	case f.keyServices != "" && f.keyfile == "":
		return usagef(hint, "--key-services needs --source-keyfile")
	case f.all && (f.tenant != "" || f.to.Name != ""):
		return usagef(hint, "--all cannot be combined with --tenant or --as")
	case f.keep && !f.all:
		return usagef("vipkv tenant replace gives one restored tenant the credentials of another", "--keep-credentials needs --all")
	case !f.keep && f.all != (f.credential != ""):
		return usagef("or give --all --keep-credentials, so that the old credentials work", "--all and --credentials-out FILE need each other")
	case f.options.Parallel < 1 || f.options.Parallel > 128:
		return usagef("", "--parallel must be between 1 and 128")
	case f.at.timestamp != 0 && (f.options.Resume || f.options.IncludeDeleted):
		return usagef(hint, "--at cannot be combined with --resume or --include-deleted")
	case f.options.IncludeDeleted && !f.all:
		return usagef("--tenant also restores a deleted tenant", "--include-deleted needs --all")
	case len(f.options.First) > 0 && !f.all:
		return usagef(hint, "--first needs --all")
	case f.all:
		return nil
	case f.tenant == "" || f.to.Name == "":
		return usagef(hint, "give --tenant and the new tenant's name with --as, or --all")
	}
	return checkNewName(f.to.Name)
}

func checkNewName(name string) error {
	if err := tenant.CheckName(name); err != nil {
		return usagef("", "--as %q: %s", name, err)
	}
	return nil
}

func (a *app) restore(ctx context.Context, f *restoreFlags) (err error) {
	if err := cmp.Or(f.check(), f.memory.check()); err != nil {
		return err
	}
	defer a.limitMemory(0)()
	b := restore.Backup{SkipLaterRuns: f.skipLater, AllowMissingErasures: f.allowMissing}
	if f.keyfile != "" {
		keyfile, err := encryption.LoadKeyfile(f.keyfile)
		if err != nil {
			return err
		}
		if b.Keys, err = openKeyServices(keyfile, f.keyServices); err != nil {
			return err
		}
	}
	if b.Archive, err = f.from.open(ctx); err != nil {
		return err
	}
	cl, err := a.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	f.options.At, f.options.NoRetention = proto.Timestamp(f.at.timestamp), f.to.NoRetention
	if b.Admin = cl.Admin(); f.all {
		return a.restoreAll(ctx, b, f)
	}
	catalog, err := restore.CatalogFor(ctx, b, f.tenant, f.to.Name, f.options.Options)
	if err != nil {
		return err
	}
	a.noteDamage(catalog)
	if err := f.checkLead(catalog); err != nil {
		return err
	}
	source, err := restore.Open(ctx, b, catalog, f.tenant, f.to.Name, f.options.Options)
	if err != nil {
		return err
	}
	defer source.Close()
	return a.makeTenant(ctx, b.Admin, source, f.to, f.memory)
}

func (a *app) noteDamage(catalog *archive.Catalog) {
	archived, damaged := archive.SplitArchived(catalog.Damaged)
	a.noteWarnings(errorTexts(damaged))
	a.noteArchived(archived, "their backups are left out")
}

func (a *app) noteWarnings(warnings []string) {
	for _, warning := range warnings {
		a.note("warning: " + warning)
	}
}

// cloneMoment returns the moment with which to fill the named clone. If the user gave none, it is that of an interrupted
// command for this name, or else 0.
func (a *app) cloneMoment(ctx context.Context, admin *client.Admin, name string, given uint64) (uint64, error) {
	if given != 0 {
		return given, nil
	}
	t, err := admin.GetTenant(ctx, name)
	if status.Code(err) == codes.NotFound {
		return 0, nil
	}
	if err != nil || t.Origin.GetKind() != restore.KindClone || !restore.Interrupted(t) {
		return 0, err
	}
	a.note(fmt.Sprintf("warning: tenant %s keeps the time of an earlier attempt, %s; for newer data, delete it and clone again",
		name, restore.TimeText(t.Origin.At)))
	return t.Origin.At, nil
}

// makeTenant fills a new tenant, and prints its credential.
func (a *app) makeTenant(ctx context.Context, admin *client.Admin, source *restore.Source, to restore.Target, memory loadMemory) error {
	to.Pool = load.NewPool(ctx, admin, memory.config())
	defer a.limitMemory(source.MemoryBytes(to.Pool))()
	r, err := a.fill(ctx, admin, source, to)
	if err != nil {
		return err
	}
	if r.Earlier && !restore.Interrupted(r.Tenant) {
		return failf(exitConflict, "vipkv tenant credential create makes a credential for it",
			"there is a tenant %q already, which was made from the same moment", to.Name)
	}
	made, err := admin.CreateCredential(ctx, client.Owner{Tenant: to.Name}, "")
	if err != nil {
		return fmt.Errorf("tenant %s is complete, but has no credential; run the command again: %w", to.Name, err)
	}
	r.Tenant.Credentials++
	if serving, err := admin.GetTenant(ctx, source.Origin.Tenant); err == nil && serving.KeepMs != r.Tenant.KeepMs && !a.json {
		a.note(fmt.Sprintf("note: tenant %s keeps records %s, but %s keeps them %s; vipkv tenant replace will need --retention",
			to.Name, tenant.RetentionText(r.Tenant.KeepMs), serving.Name, tenant.RetentionText(serving.KeepMs)))
	}
	o, counts := restoredJSON(r, source.Warnings), ""
	if o["credential"] = made.Credential; !r.Earlier {
		counts = ": " + copiedText(r.Counts)
	}
	defer a.noteReplay(to.Name)
	return a.result(o, "tenant %s has the data of %s at %s%s\ncredential, which cannot be shown again: %s\n",
		to.Name, source.Origin.Tenant, restore.TimeText(source.Origin.At), counts, made.Credential)
}

func copiedText(c load.Counts) string {
	members := ""
	if c.Members > 0 {
		members = " and " + plural(c.Members, "member")
	}
	if c.Annotations > 0 {
		members += ", " + plural(c.Annotations, "annotation")
	}
	return fmt.Sprintf("%s, %s with %s%s, %s", plural(c.Keys, "key"), plural(c.Streams, "stream"), plural(c.Records, "record"),
		members, size(c.Bytes))
}

func restoredJSON(r restore.Result, warnings []string) object {
	o := tenantJSON(r.Tenant)
	o["warnings"] = append([]string{}, warnings...)
	if !r.Earlier {
		o["keys"], o["streams"], o["records"], o["members"], o["bytes"] = r.Keys, r.Streams, r.Records, r.Members, r.Bytes
		o["annotations"], o["skipped_ranges"] = r.Annotations, r.SkippedRanges
	}
	return withBrokenStreams(o, r.BrokenStreams)
}

// withBrokenStreams adds the names of the streams that were left out, if any, to a result.
func withBrokenStreams(o object, broken []*restore.BrokenStreamError) object {
	var names []string
	for _, s := range broken {
		names = append(names, string(s.Stream))
		o["skipped_streams"] = names
	}
	return o
}

// noteBrokenStreams warns of each stream that was left out of a tenant.
func (a *app) noteBrokenStreams(name string, broken []*restore.BrokenStreamError) {
	for _, s := range broken {
		a.note(fmt.Sprintf("warning: left out of %s: %v", name, s))
	}
}

// noteRanges says why a tenant was loaded faster or more slowly than usual.
func (a *app) noteRanges(r restore.Result) {
	if r.SkippedRanges > 0 && !a.json {
		a.note(fmt.Sprintf("an earlier attempt had finished %s of tenant %s", plural(uint64(r.SkippedRanges), "range"), r.Tenant.Name))
	}
	if r.Unprepared && !a.json {
		a.note("note: tenant " + r.Tenant.Name + " was loaded into few ranges at a time; nodes from 0.7.0 on load faster")
	}
}

// fill calls source.Into. If that leaves an incomplete tenant, the error says so.
func (a *app) fill(ctx context.Context, admin *client.Admin, source *restore.Source, to restore.Target) (restore.Result, error) {
	a.noteWarnings(source.Warnings)
	noted, stop := len(source.Warnings), a.showFrames(source, to.Name)
	r, err := source.Into(ctx, admin, to)
	stop()
	a.noteWarnings(source.Warnings[noted:])
	if err == nil {
		a.noteBrokenStreams(to.Name, r.BrokenStreams)
		a.noteRanges(r)
		return r, nil
	}
	code, hint := explain(explainFill(to.Name, err))
	t, getErr := admin.GetTenant(ctx, to.Name)
	restoring := t.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_RESTORING
	_, broken := errors.AsType[*restore.BrokenStreamError](err)
	switch taken := status.Code(err) == codes.AlreadyExists; {
	case taken && getErr == nil && !restoring:
		return r, failf(code, "a restore or clone never changes a tenant; give another name with --as",
			"this cluster has a tenant %q already", to.Name)
	case restoring && !taken && !broken:
		err = fmt.Errorf("%w; tenant %s is incomplete and serves nobody: run the command again, or delete the tenant", err, to.Name)
	}
	return r, failf(code, hint, "%w", err)
}

// explainFill gives the error of a restore or clone into a tenant its exit code and hint.
func explainFill(name string, err error) error {
	if _, broken := errors.AsType[*restore.BrokenStreamError](err); broken {
		return failf(exitCorrupt, "delete the incomplete tenant "+name+", and run the command with --skip-broken-streams", "%w", err)
	}
	return explainBackup(err)
}

// showFrames shows how much of a source is read, until stop is called.
func (a *app) showFrames(source *restore.Source, label string) (stop func()) {
	began, f := time.Now(), new(forecast)
	return a.showEvery(func() string {
		text := fmt.Sprintf("%s: %d frames, %v", label, source.FramesRead.Load(), time.Since(began).Round(time.Second))
		if source.Frames == 0 {
			return text
		}
		return f.line(source.Done(), text)
	})
}
