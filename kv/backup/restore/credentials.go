package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// ErrNoCredentials means that a backup is too old for an AccessKeeper.
var ErrNoCredentials = errors.New("the backup has no credentials, certificate authority or usage, " +
	"because it was made by VIPKV 0.4.0 or older, or before `vipkv upgrade finish`")

// AccessKeeper makes a restore keep what the applications have: credentials, token keys, roles and the certificate authority.
// It also brings back the operators' credentials and the usage. Each Target of the restore gets the same AccessKeeper, and
// Finish follows the last. The tenants and the operators are then refused until Admin.ConfirmRecovery.
//
// Whatever the moment of the data, an AccessKeeper takes the newest records, because those have the most revocations. It is
// safe for concurrent use.
type AccessKeeper struct {
	// Days and DaysDone count the days of usage. They may be read during Finish.
	Days, DaysDone atomic.Uint64

	backup   Backup
	records  []*archive.ClusterRecords // the newest first
	archived []error                   // for the records that are in an archive class

	turn    chan struct{}    // capacity 1; its holder owns the fields below, so all tenants wait for an adoption
	adopted map[string]error // by cluster
	ready   time.Time        // from then on, the nodes show the adopted authority
	kept    Kept
}

// Kept is what an AccessKeeper has brought back, in this restore or in an earlier attempt.
type Kept struct {
	Credentials, TokenKeys, Operators, UsageRecords int
	// AsOf is the time of the oldest backup from which credentials may have been taken. Later revocations must be repeated.
	AsOf     proto.Timestamp
	Warnings []string
}

// KeepCredentials returns an AccessKeeper. It changes nothing. It fails with ErrNoCredentials, or if the cluster cannot open the
// backup's records.
func KeepCredentials(ctx context.Context, b Backup, catalog *archive.Catalog) (*AccessKeeper, error) {
	records, damage, err := catalog.ClusterRecords(ctx)
	if err != nil || len(records) == 0 {
		return nil, cmp.Or(err, cmp.Or(damage...), catalog.CheckNotEmpty(), ErrNoCredentials)
	}
	k := &AccessKeeper{backup: b, records: records, turn: make(chan struct{}, 1), adopted: map[string]error{}}
	k.archived, damage = archive.SplitArchived(damage)
	for _, err := range damage {
		k.warn("the operators' credentials and the usage are from an earlier backup: %v", err)
	}
	check := requestFor(records[0])
	check.CheckOnly = true
	if _, err := b.Admin.LoadClusterRecords(ctx, check); err != nil {
		return nil, err
	}
	return k, nil
}

func requestFor(r *archive.ClusterRecords) *vipkvpb.LoadClusterRecordsRequest {
	return &vipkvpb.LoadClusterRecordsRequest{Sealed: r.Sealed, ClusterId: r.Run.Cluster, NotBefore: uint64(r.Run.To)}
}

func (k *AccessKeeper) warn(format string, args ...any) {
	k.kept.Warnings = append(k.kept.Warnings, fmt.Sprintf(format, args...))
}

func (k *AccessKeeper) takenAt(at proto.Timestamp) { k.kept.AsOf = min(cmp.Or(k.kept.AsOf, at), at) }

// prepare adds the access of a source's customer to the settings of its load, and readies the cluster for it.
func (k *AccessKeeper) prepare(ctx context.Context, s *Source, settings *load.Settings) (err error) {
	if s.newest.Access == nil {
		return ErrNoCredentials
	}
	// A replacement passes the name and the credentials to another tenant, so the name says whose they are.
	name, candidates := s.then.Record.GetName(), []*internalpb.TenantDescription{s.newest, s.then}
	i := slices.IndexFunc(candidates, func(d *internalpb.TenantDescription) bool { return d.Access.GetName() == name })
	if i < 0 {
		return fmt.Errorf("tenant %s was being replaced, so this backup has another customer's credentials for it; "+
			"restore it from another time, or without its credentials", name)
	}
	access := candidates[i].Access
	if settings.Roles = candidates[i].Roles; access.Suspended {
		s.warnf("tenant %s was suspended at its last backup, and stays so until vipkv tenant resume %[1]s", name)
	}
	if settings.Access, err = pb.Marshal(access); err != nil {
		return err
	}
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	err, tried := k.adopted[access.ClusterId]
	if !tried {
		err = k.adopt(ctx, access.ClusterId)
		k.adopted[access.ClusterId] = err
	}
	if err != nil {
		return err
	}
	k.kept.Credentials += len(access.Credentials)
	k.kept.TokenKeys += len(access.TokenKeys)
	if k.takenAt(proto.Timestamp(access.At)); access.Omitted > 0 {
		k.warn("the %d newest credentials of tenant %s did not fit into its backup, and must be replaced", access.Omitted, name)
	}
	return nil
}

// keptEarlier notes that a tenant has its credentials from an earlier attempt. Any backup after the moment of its data may
// have been made since, so the tenant may lack that backup's revocations.
func (k *AccessKeeper) keptEarlier(s *Source) {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.takenAt(proto.Timestamp(s.Origin.At))
}

// adopt loads the authority and the operators of a cluster.
func (k *AccessKeeper) adopt(ctx context.Context, cluster string) error {
	i := slices.IndexFunc(k.records, func(r *archive.ClusterRecords) bool { return r.Run.Cluster == cluster })
	// Older records may have a revoked credential or a replaced authority. Unlike damaged ones, the newest can be brought back.
	for _, err := range k.archived {
		if e, ok := errors.AsType[*archive.UnusableRecordsError](err); ok && e.Run.Cluster == cluster && (i < 0 || e.Run.To > k.records[i].Run.To) {
			return fmt.Errorf("the newest credentials of the operators and the clients' authority cannot be read: %w", err)
		}
	}
	if i < 0 {
		return fmt.Errorf("cluster %s: %w", cluster, ErrNoCredentials)
	}
	resp, err := k.backup.Admin.LoadClusterRecords(ctx, requestFor(k.records[i]))
	if err != nil {
		return err
	}
	if resp.ReadyInMs > 0 {
		k.ready = time.Now().Add(time.Duration(resp.ReadyInMs) * time.Millisecond)
	}
	k.kept.Operators += int(resp.Operators)
	k.kept.Warnings = append(k.kept.Warnings, resp.Warnings...)
	k.takenAt(k.records[i].Run.To)
	return nil
}

// Admit returns the Admit for a plan that has this AccessKeeper. If extra is not nil, it gets a new credential for each
// tenant besides the old ones.
func (k *AccessKeeper) Admit(extra Keeper) Admit {
	return func(ctx context.Context, s *Source, r *Result) error {
		if r.Earlier && r.Tenant.Phase == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE {
			s.warnf("tenant %s serves since an earlier restore of the same backup, and keeps the changes that were made to it", r.Tenant.Name)
		}
		if extra == nil || r.Earlier && extra.Has(r.Tenant.Name) {
			return nil
		}
		return issue(ctx, k.backup.Admin, extra, r)
	}
}

// Finish loads the usage of the tenants' clusters, and waits until the nodes show the adopted authority. An error means
// only that usage is missing: the result is valid, and the tenants can be confirmed.
func (k *AccessKeeper) Finish(ctx context.Context) (Kept, error) {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	var first error
	for _, r := range k.records {
		if err, tried := k.adopted[r.Run.Cluster]; tried && err == nil {
			first = cmp.Or(first, k.loadUsage(ctx, r))
		}
	}
	if first != nil {
		first = fmt.Errorf("not all usage was restored: %w", first)
	}
	return k.kept, cmp.Or(wait.Real{}.Sleep(ctx, time.Until(k.ready)), first)
}

// loadUsage loads the newest days first, because their bills are still open. It passes over days that cannot be read.
func (k *AccessKeeper) loadUsage(ctx context.Context, r *archive.ClusterRecords) (unread error) {
	if k.Days.Add(uint64(len(r.Days)) + 1); r.Partial {
		k.warn("the backup of %s lacks some usage", archive.Clock(r.Run.To))
	}
	if err := k.loadPages(ctx, r, r.Usage); err != nil {
		return err
	}
	for _, day := range slices.Backward(r.Days) {
		pages, err := k.backup.Archive.Usage(ctx, r.Generation, day)
		unread = cmp.Or(unread, err)
		if err := cmp.Or(ctx.Err(), k.loadPages(ctx, r, pages)); err != nil {
			return err
		}
	}
	return unread
}

func (k *AccessKeeper) loadPages(ctx context.Context, r *archive.ClusterRecords, pages [][]byte) error {
	defer k.DaysDone.Add(1)
	for _, page := range pages {
		resp, err := k.backup.Admin.LoadClusterRecords(ctx, &vipkvpb.LoadClusterRecordsRequest{Sealed: page, ClusterId: r.Run.Cluster})
		if err != nil {
			return err
		}
		k.kept.UsageRecords += int(resp.UsageRecords)
	}
	return nil
}
