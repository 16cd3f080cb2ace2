package copies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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

const SkipBrokenHelp = "leave out the streams that lack records, and name them"

type restoreFlags struct {
	from                             *destinationFlags
	tenant                           string
	to                               restore.Target
	at                               cli.ReadTime
	memory                           LoadMemory
	options                          restore.AllOptions
	all, keep, skipLater             bool
	allowMissing                     bool
	keyfile, keyServices, credential string
}

func newRestore(a *cli.App) *cobra.Command {
	f := restoreFlags{from: Destination(a)}
	c := &cobra.Command{
		Use:   "restore --from DEST (--tenant NAME --as NAME | --all)",
		Short: "Make a new tenant from a point in time of a backup",
		Long:  restoreHelp + keepCredentialsHelp, Example: restoreExample, Args: cli.ArgsBetween(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return explainBackup(runRestore(c.Context(), a, &f)) },
	}
	f.from.Add(c, "from")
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
	flags.BoolVar(&f.options.SkipBrokenStreams, "skip-broken-streams", false, SkipBrokenHelp)
	flags.BoolVar(&f.options.Resume, "resume", false, "keep the time of an earlier attempt, although the backup has a newer one")
	flags.BoolVar(&f.options.IncludeDeleted, "include-deleted", false, "with --all: also restore the tenants that were deleted or shredded")
	flags.IntVar(&f.options.Parallel, "parallel", restore.DefaultParallel, "with --all: the most tenants that are restored at a time")
	flags.StringSliceVar(&f.options.First, "first", nil, "with --all: restore the tenants with these `NAMES` first, in this order")
	f.memory.Add(flags, "")
	return c
}

func (f *restoreFlags) check() error {
	const hint = "vipkv restore --help has examples"
	switch {
	case f.keyServices != "" && f.keyfile == "":
		return cli.Usagef(hint, "--key-services needs --source-keyfile")
	case f.all && (f.tenant != "" || f.to.Name != ""):
		return cli.Usagef(hint, "--all cannot be combined with --tenant or --as")
	case f.keep && !f.all:
		return cli.Usagef("vipkv tenant replace gives one restored tenant the credentials of another", "--keep-credentials needs --all")
	case !f.keep && f.all != (f.credential != ""):
		return cli.Usagef("or give --all --keep-credentials, so that the old credentials work", "--all and --credentials-out FILE need each other")
	case f.options.Parallel < 1 || f.options.Parallel > 128:
		return cli.Usagef("", "--parallel must be between 1 and 128")
	case f.at.Timestamp != 0 && (f.options.Resume || f.options.IncludeDeleted):
		return cli.Usagef(hint, "--at cannot be combined with --resume or --include-deleted")
	case f.options.IncludeDeleted && !f.all:
		return cli.Usagef("--tenant also restores a deleted tenant", "--include-deleted needs --all")
	case len(f.options.First) > 0 && !f.all:
		return cli.Usagef(hint, "--first needs --all")
	case f.all:
		return nil
	case f.tenant == "" || f.to.Name == "":
		return cli.Usagef(hint, "give --tenant and the new tenant's name with --as, or --all")
	}
	return CheckNewName(f.to.Name)
}

func CheckNewName(name string) error {
	if err := tenant.CheckName(name); err != nil {
		return cli.Usagef("", "--as %q: %s", name, err)
	}
	return nil
}

func runRestore(ctx context.Context, a *cli.App, f *restoreFlags) (err error) {
	if err := cmp.Or(f.check(), f.memory.Check()); err != nil {
		return err
	}
	defer LimitMemory(a, 0)()
	b := restore.Backup{SkipLaterRuns: f.skipLater, AllowMissingErasures: f.allowMissing}
	if f.keyfile != "" {
		keyfile, err := encryption.LoadKeyfile(f.keyfile)
		if err != nil {
			return err
		}
		if b.Keys, err = cli.OpenKeyServices(keyfile, f.keyServices); err != nil {
			return err
		}
	}
	if b.Archive, err = f.from.Open(ctx); err != nil {
		return err
	}
	cl, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	f.options.At, f.options.NoRetention = proto.Timestamp(f.at.Timestamp), f.to.NoRetention
	if b.Admin = cl.Admin(); f.all {
		return restoreAll(ctx, a, b, f)
	}
	catalog, err := restore.CatalogFor(ctx, b, f.tenant, f.to.Name, f.options.Options)
	if err != nil {
		return err
	}
	noteDamage(a, catalog)
	if err := f.checkLead(catalog); err != nil {
		return err
	}
	source, err := restore.Open(ctx, b, catalog, f.tenant, f.to.Name, f.options.Options)
	if err != nil {
		return err
	}
	defer source.Close()
	return MakeTenant(ctx, a, b.Admin, source, f.to, f.memory)
}

func noteDamage(a *cli.App, catalog *archive.Catalog) {
	archived, damaged := archive.SplitArchived(catalog.Damaged)
	a.NoteWarnings(errorTexts(damaged))
	noteArchived(a, archived, "their backups are left out")
}

// CloneMoment returns the moment with which to fill the named clone. If the user gave none, it is that of an interrupted
// command for this name, or else 0.
func CloneMoment(ctx context.Context, a *cli.App, admin *client.Admin, name string, given uint64) (uint64, error) {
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
	a.Note(fmt.Sprintf("warning: tenant %s keeps the time of an earlier attempt, %s; for newer data, delete it and clone again",
		name, restore.TimeText(t.Origin.At)))
	return t.Origin.At, nil
}

// MakeTenant fills a new tenant, and prints its credential.
func MakeTenant(ctx context.Context, a *cli.App, admin *client.Admin, source *restore.Source, to restore.Target, memory LoadMemory) error {
	to.Pool = load.NewPool(ctx, admin, memory.Config())
	defer LimitMemory(a, source.MemoryBytes(to.Pool))()
	r, err := fill(ctx, a, admin, source, to)
	if err != nil {
		return err
	}
	if r.Earlier && !restore.Interrupted(r.Tenant) {
		return cli.Failf(cli.ExitConflict, "vipkv tenant credential create makes a credential for it",
			"there is a tenant %q already, which was made from the same moment", to.Name)
	}
	made, err := admin.CreateCredential(ctx, client.Owner{Tenant: to.Name}, "")
	if err != nil {
		return fmt.Errorf("tenant %s is complete, but has no credential; run the command again: %w", to.Name, err)
	}
	r.Tenant.Credentials++
	if serving, err := admin.GetTenant(ctx, source.Origin.Tenant); err == nil && serving.KeepMs != r.Tenant.KeepMs && !a.JSON {
		a.Note(fmt.Sprintf("note: tenant %s keeps records %s, but %s keeps them %s; vipkv tenant replace will need --retention",
			to.Name, tenant.RetentionText(r.Tenant.KeepMs), serving.Name, tenant.RetentionText(serving.KeepMs)))
	}
	o, counts := restoredJSON(r, source.Warnings), ""
	if o["credential"] = made.Credential; !r.Earlier {
		counts = ": " + CopiedText(r.Counts)
	}
	defer a.NoteReplay(to.Name)
	return a.Result(o, "tenant %s has the data of %s at %s%s\ncredential, which cannot be shown again: %s\n",
		to.Name, source.Origin.Tenant, restore.TimeText(source.Origin.At), counts, made.Credential)
}

func CopiedText(c load.Counts) string {
	members := ""
	if c.Members > 0 {
		members = " and " + cli.Plural(c.Members, "member")
	}
	if c.Annotations > 0 {
		members += ", " + cli.Plural(c.Annotations, "annotation")
	}
	return fmt.Sprintf("%s, %s with %s%s, %s", cli.Plural(c.Keys, "key"), cli.Plural(c.Streams, "stream"), cli.Plural(c.Records, "record"),
		members, cli.Size(c.Bytes))
}

func restoredJSON(r restore.Result, warnings []string) cli.Object {
	o := cli.TenantJSON(r.Tenant)
	o["warnings"] = append([]string{}, warnings...)
	if !r.Earlier {
		o["keys"], o["streams"], o["records"], o["members"], o["bytes"] = r.Keys, r.Streams, r.Records, r.Members, r.Bytes
		o["annotations"], o["skipped_ranges"] = r.Annotations, r.SkippedRanges
	}
	return WithBrokenStreams(o, r.BrokenStreams)
}

// WithBrokenStreams adds the names of the streams that were left out, if any, to a result.
func WithBrokenStreams(o cli.Object, broken []*restore.BrokenStreamError) cli.Object {
	var names []string
	for _, s := range broken {
		names = append(names, string(s.Stream))
		o["skipped_streams"] = names
	}
	return o
}

// NoteBrokenStreams warns of each stream that was left out of a tenant.
func NoteBrokenStreams(a *cli.App, name string, broken []*restore.BrokenStreamError) {
	for _, s := range broken {
		a.Note(fmt.Sprintf("warning: left out of %s: %v", name, s))
	}
}

// noteRanges says why a tenant was loaded faster or more slowly than usual.
func noteRanges(a *cli.App, r restore.Result) {
	if r.SkippedRanges > 0 && !a.JSON {
		a.Note(fmt.Sprintf("an earlier attempt had finished %s of tenant %s", cli.Plural(uint64(r.SkippedRanges), "range"), r.Tenant.Name))
	}
	if r.Unprepared && !a.JSON {
		a.Note("note: tenant " + r.Tenant.Name + " was loaded into few ranges at a time; nodes from 0.7.0 on load faster")
	}
}

// fill calls source.Into. If that leaves an incomplete tenant, the error says so.
func fill(ctx context.Context, a *cli.App, admin *client.Admin, source *restore.Source, to restore.Target) (restore.Result, error) {
	a.NoteWarnings(source.Warnings)
	noted, stop := len(source.Warnings), ShowFrames(a, source, to.Name)
	r, err := source.Into(ctx, admin, to)
	stop()
	a.NoteWarnings(source.Warnings[noted:])
	if err == nil {
		NoteBrokenStreams(a, to.Name, r.BrokenStreams)
		noteRanges(a, r)
		return r, nil
	}
	code, hint := cli.Explain(explainFill(to.Name, err))
	t, getErr := admin.GetTenant(ctx, to.Name)
	restoring := t.GetPhase() == vipkvpb.TenantPhase_TENANT_PHASE_RESTORING
	_, broken := errors.AsType[*restore.BrokenStreamError](err)
	switch taken := status.Code(err) == codes.AlreadyExists; {
	case taken && getErr == nil && !restoring:
		return r, cli.Failf(code, "a restore or clone never changes a tenant; give another name with --as",
			"this cluster has a tenant %q already", to.Name)
	case restoring && !taken && !broken:
		err = fmt.Errorf("%w; tenant %s is incomplete and serves nobody: run the command again, or delete the tenant", err, to.Name)
	}
	return r, cli.Failf(code, hint, "%w", err)
}

// explainFill gives the error of a restore or clone into a tenant its exit code and hint.
func explainFill(name string, err error) error {
	if _, broken := errors.AsType[*restore.BrokenStreamError](err); broken {
		return cli.Failf(cli.ExitCorrupt, "delete the incomplete tenant "+name+", and run the command with --skip-broken-streams", "%w", err)
	}
	return explainBackup(err)
}

// ShowFrames shows how much of a source is read, until stop is called.
func ShowFrames(a *cli.App, source *restore.Source, label string) (stop func()) {
	began, f := time.Now(), new(cli.Forecast)
	return a.ShowEvery(func() string {
		text := fmt.Sprintf("%s: %d frames, %v", label, source.FramesRead.Load(), time.Since(began).Round(time.Second))
		if source.Frames == 0 {
			return text
		}
		return f.Line(source.Done(), text)
	})
}

// After wrong clocks, a cluster's timestamps stay ahead. A time from the user's own clock then selects older data than was meant.

// checkLead refuses a time at which the backups have a lead, and names the versions that it can mean.
func (f *restoreFlags) checkLead(catalog *archive.Catalog) error {
	if !f.at.Converted {
		return nil
	}
	at := time.UnixMilli(proto.Timestamp(f.at.Timestamp).Physical())
	lead := catalog.LeadAt(f.options.Cluster, at)
	if lead.By == 0 {
		return nil
	}
	unshifted := "if vipkv has shown that time, or if the destination's clock is wrong"
	if !lead.Certain {
		unshifted = "if the clocks went wrong only later, " + unshifted
	}
	hint := fmt.Sprintf("give --at %d for the data at or shortly before that time on a correct clock; give --at %d %s",
		uint64(proto.MakeTimestamp(at.Add(lead.By).UnixMilli(), 0)), f.at.Timestamp, unshifted)
	return cli.Failf(cli.ExitConflict, hint, "--at %s is ambiguous: by the backup %s, the time of cluster %s was %v ahead of the destination's clock",
		cli.TimeText(at.UnixMilli()), lead.Run.ID(), lead.Run.Cluster, lead.By.Round(time.Second))
}
