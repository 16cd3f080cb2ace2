package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/clusterrecords"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	tenantsMax = 1000 // in a request, and in a page of tenants
	// An answer of ReadBackup ends when it has answerBytes of rows, or has taken commandsMax commands.
	answerBytes = pageBytes / 2
	commandsMax = 16
	// readsMax bounds the calls of ReadBackup that a node works on at a time.
	readsMax = 4
	// policyPrefix begins the keys under which package placement stores the tenants' policies.
	policyPrefix = "policy/"
)

// Config has the dependencies of a Service. All are required.
type Config struct {
	Reader
	Standbys Standbys
	KV       tenant.SystemKV
	Registry *tenant.Registry
	// ClusterRecords reads what belongs to no tenant.
	ClusterRecords *clusterrecords.Service
	// Domain returns a tenant's keys, also if the tenant is suspended.
	Domain func(context.Context, proto.TenantID) (*encryption.Domain, error)
	// Now returns a fresh timestamp, and NowMs the cluster's time as the node knows it.
	Now   func(context.Context) (proto.Timestamp, error)
	NowMs func() int64
	// Use returns what tenants use, which includes their sizes.
	Use func(context.Context, *internalpb.UseViewRequest) (*internalpb.UseView, error)
	// Ranges lists a tenant's ranges. LeaderAddress returns the client address of the leader for a replicated key, or "".
	Ranges        spans.Lister
	LeaderAddress func(context.Context, []byte) string
	// Yield waits while the node's clients need its time.
	Yield          func(context.Context) error
	ClusterID      string
	Events         event.Sink
	ClusterVersion version.Source
	HistoryMs      int64 // how long the cluster keeps old versions
	// InUseSince returns the timestamp from which all nodes have used a gate, if that is known.
	InUseSince func(version.Version) (proto.Timestamp, bool)
}

// Service implements vipkvpb.BackupServer, and prometheus.Collector for the jobs.
type Service struct {
	vipkvpb.UnimplementedBackupServer
	cfg   Config
	turns *wait.Turns[struct{}]
	seen  atomic.Pointer[[]*vipkvpb.BackupJob] // the result of the latest ListBackups, for the metrics
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, turns: wait.NewTurns[struct{}](readsMax, wait.Real{})}
}

// CheckPhase returns a *rpcerr.TenantStateError unless a backup may read the tenant.
func CheckPhase(t *internalpb.TenantRecord) error {
	if t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE || t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
		return nil
	}
	return &rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{Phase: t.Phase}}
}

// failure is a name that cannot be backed up.
type failure struct {
	id   uint32 // 0: no tenant has the name
	name string
	err  error
}

// named returns the tenants with the given names that can be backed up, and the other names.
func (s *Service) named(ctx context.Context, names []string) (records []*internalpb.TenantRecord, failed []failure, err error) {
	if len(names) > tenantsMax {
		return nil, nil, rpcerr.TooLarge("list of tenants", len(names), tenantsMax)
	}
	for _, name := range names {
		t, err := s.cfg.Registry.Get(ctx, name)
		if _, gone := errors.AsType[*tenant.NotFoundError](err); gone {
			failed = append(failed, failure{0, name, err})
		} else if err != nil {
			return nil, nil, err
		} else if err := CheckPhase(t); err != nil {
			failed = append(failed, failure{t.Id, name, err})
		} else {
			records = append(records, t)
		}
	}
	return records, failed, nil
}

// ListBackupTenants implements vipkvpb.BackupServer.
func (s *Service) ListBackupTenants(
	ctx context.Context, req *vipkvpb.ListBackupTenantsRequest,
) (*vipkvpb.ListBackupTenantsResponse, error) {
	resp := &vipkvpb.ListBackupTenantsResponse{}
	records, failed, err := s.named(ctx, req.Names)
	if len(req.Names) == 0 {
		if records, err = s.cfg.Registry.ListAfter(ctx, proto.TenantID(req.AfterId), tenantsMax); len(records) == tenantsMax {
			resp.NextAfterId = records[tenantsMax-1].Id
		}
	}
	if err != nil {
		return nil, err
	}
	for _, f := range failed {
		if !req.Partial {
			return nil, f.err
		}
		resp.Failed = append(resp.Failed, &vipkvpb.BackupFailure{Id: f.id, Name: f.name, Error: f.err.Error()})
	}
	policies, err := s.policies(ctx, policyPrefix)
	if err != nil {
		return nil, err
	}
	for _, t := range records {
		if CheckPhase(t) == nil {
			resp.Tenants = append(resp.Tenants, &vipkvpb.BackupTenant{Id: t.Id, Name: t.Name, Domain: t.Keys.GetDomainId(),
				Phase: t.Phase, CreatedMs: t.CreatedMs, Region: policies[t.Id].GetRequire()["region"], HistoryFrom: t.HistoryFrom,
				Successions: t.Successions, SourceDomains: t.Origin.GetDomainIds(), SourceAt: t.Origin.GetAt(), SourceName: t.Origin.GetTenant()})
		}
	}
	if req.WithSizes {
		s.addSizes(ctx, resp.Tenants)
	}
	return resp, s.addPairs(ctx, req, resp)
}

// policies returns the policies whose keys have a prefix, by tenant.
func (s *Service) policies(ctx context.Context, prefix string) (map[uint32]*vipkvpb.PlacementPolicy, error) {
	items, err := s.cfg.KV.Scan(ctx, prefix)
	if err != nil {
		return nil, err
	}
	policies := map[uint32]*vipkvpb.PlacementPolicy{}
	for _, item := range items {
		record := new(internalpb.PolicyRecord)
		if err := gproto.Unmarshal(item.Value, record); err != nil {
			return nil, fmt.Errorf("decode %s: %w", item.Key, err)
		}
		policies[record.Tenant] = record.Policy
	}
	return policies, nil
}

// reading is the state of one call of ReadBackup.
type reading struct {
	Query
	reader Reader
	record *internalpb.TenantRecord
	domain *encryption.Domain
	cursor *internalpb.BackupCursor
	resp   *vipkvpb.ReadBackupResponse

	spanFrames  []uint32 // for the description
	knownStarts uint64   // likewise
}

// ReadBackup implements vipkvpb.BackupServer.
func (s *Service) ReadBackup(ctx context.Context, req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
	r, err := s.startReading(ctx, req)
	if err != nil {
		return nil, err
	}
	if err := s.turns.Acquire(ctx, struct{}{}); err != nil {
		return nil, err
	}
	defer s.turns.Release(struct{}{})
	if req.Divide {
		return r.resp, s.divide(ctx, r)
	}
	if req.Section == frame.Description {
		if err := s.announceMembers(ctx, r, req.KnowsMembers); err != nil {
			return nil, err
		}
	}
	for range commandsMax {
		if r.Section = r.cursor.Section; r.Section == frame.Description {
			return r.resp, s.addDescription(ctx, r)
		}
		if err := s.addRows(ctx, r); err != nil {
			return nil, err
		}
		if r.resp.Annotations && req.Section != 0 && !req.KnowsAnnotations { // a backup job reads all sections, and opens no frame
			return nil, errOldCaller("annotations")
		}
		if frame.Counts(r.cursor.Frames).HasThreads() && req.Section != 0 && !req.KnowsThreads {
			return nil, errOldCaller("labels, quiet records or private states")
		}
		if req.Section != 0 && r.cursor.Section != req.Section {
			return r.resp, nil
		}
		if r.resp.RowBytes >= answerBytes {
			// This step is for sealing the frames. The ranges' leaders have yielded for the reads.
			if err := s.cfg.Yield(ctx); err != nil {
				return nil, err
			}
			break
		}
		if r.resp.SpanEnded {
			break
		}
	}
	if r.From == 0 && !r.resp.SpanEnded {
		r.resp.NextAddress = s.addressFor(ctx, r)
	}
	r.resp.Cursor, err = s.encodeCursor(r)
	return r.resp, err
}

func (s *Service) startReading(ctx context.Context, req *vipkvpb.ReadBackupRequest) (r *reading, err error) {
	if err := s.cfg.ClusterVersion.Require(version.Backups, "a backup"); err != nil {
		return nil, err
	}
	r = &reading{Query: Query{Tenant: proto.TenantID(req.Tenant), From: proto.Timestamp(req.From), To: proto.Timestamp(req.To)},
		cursor: &internalpb.BackupCursor{Section: max(req.Section, frame.Keys), Frames: frame.NewCounts()},
		resp:   &vipkvpb.ReadBackupResponse{}}
	if req.From != 0 {
		r.knownStarts = req.KnownStartsSum
	}
	if r.To <= r.From {
		return nil, rpcerr.Invalid("to", "must be after from")
	}
	if req.Section == frame.Members {
		known := s.cfg.ClusterVersion.Current()
		if may, err := s.mayHaveMembers(ctx); !may {
			return nil, cmp.Or[error](err, &version.ClosedError{Action: "reading members", Gate: version.Members, Current: known})
		}
	}
	if err := s.checkUpgraded(cmp.Or(r.From, r.To)); err != nil {
		return nil, err
	}
	if r.record, err = s.cfg.Registry.ByID(ctx, r.Tenant); err != nil {
		return nil, err
	}
	if tenant.CheckName(r.record.Name) != nil { // the internal tenant has no name
		return nil, &tenant.NotFoundError{What: fmt.Sprintf("tenant %d", r.Tenant)}
	}
	if err := CheckPhase(r.record); err != nil {
		return nil, err
	}
	if r.reader, err = s.readerFor(ctx, r.record, req); err != nil {
		return nil, err
	}
	if req.To < r.record.HistoryFrom {
		return nil, &rpcerr.BelowSafePointError{BelowSafePoint: &vipkvpb.BelowSafePoint{At: req.To, SafePoint: r.record.HistoryFrom}}
	}
	if r.domain, err = s.cfg.Domain(ctx, r.Tenant); err != nil {
		return nil, err
	}
	if len(req.Cursor) > 0 {
		if err := s.decodeCursor(r, req.Cursor); err != nil {
			return nil, err
		}
	}
	if err := s.enterSpans(r, req); err != nil {
		return nil, err
	}
	r.resp.Keys, err = gproto.Marshal(r.record.Keys)
	return r, err
}

// checkUpgraded refuses a timestamp from before all nodes kept the past of streams. Until then, edits and truncations
// removed records at once.
func (s *Service) checkUpgraded(at proto.Timestamp) error {
	switch since, known := s.cfg.InUseSince(version.Watches); {
	case !known:
		return rpcerr.Throttled("the cluster's upgrade has not ended yet", 200*time.Millisecond)
	case at < since:
		return &rpcerr.BelowSafePointError{BelowSafePoint: &vipkvpb.BelowSafePoint{At: uint64(at), SafePoint: uint64(since)}}
	}
	return nil
}

// addRows adds a frame with the next page, unless that is empty, and advances the cursor.
func (s *Service) addRows(ctx context.Context, r *reading) error {
	c := r.cursor
	rows, next, err := r.reader.Page(ctx, r.Query, Cursor{Key: c.ResumeKey, Version: c.ResumeVersion})
	if err != nil {
		return err
	}
	if c.ResumeKey, c.ResumeVersion = next.Key, next.Version; next.Done && c.Span != nil {
		c.Span.Start, c.Span.End, c.Span.Ended, r.resp.SpanEnded = nil, nil, true, true
	} else if next.Done {
		c.Section, err = s.sectionAfter(ctx, c.Section)
	}
	if err != nil || len(rows) == 0 {
		return err
	}
	if slices.ContainsFunc(rows, ofConversation) {
		c.Frames, r.resp.Conversations = frame.Counts(c.Frames).WithConversations(), true
	}
	if slices.ContainsFunc(rows, func(row *vipkvpb.Change) bool { return row.Record.GetTimeMs() != 0 }) {
		c.Frames, r.resp.OriginalTimes = frame.Counts(c.Frames).WithOriginalTimes(), true
	}
	if slices.ContainsFunc(rows, func(row *vipkvpb.Change) bool { return row.Annotation != nil }) {
		c.Frames, r.resp.Annotations = frame.Counts(c.Frames).WithAnnotations(), true
	}
	if slices.ContainsFunc(rows, func(row *vipkvpb.Change) bool { return row.Record.GetErasedBefore() != 0 }) {
		c.Frames = frame.Counts(c.Frames).WithErasureTimes()
	}
	if slices.ContainsFunc(rows, func(row *vipkvpb.Change) bool {
		return mvcc.NeedsThreads(row.Record) || row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_STATE
	}) {
		c.Frames = frame.Counts(c.Frames).WithThreads()
	}
	count := &c.Frames[r.Section-frame.Keys]
	if c.Span != nil && *count == frame.SpanFramesMax {
		return rpcerr.TooLarge("number of frames in a span", frame.SpanFramesMax+1, frame.SpanFramesMax)
	}
	index := frame.SpanIndex(c.Span.GetNumber(), *count)
	sealed, err := frame.SealRows(r.domain, frame.Position{From: r.From, To: r.To, Section: r.Section, Index: index}, rows)
	r.resp.Frames = append(r.resp.Frames, &vipkvpb.BackupFrame{Section: r.Section, Index: index, Sealed: sealed})
	*count++
	r.resp.Rows += uint64(len(rows))
	for _, row := range rows {
		r.resp.RowBytes += uint64(mvcc.ChangeBytes(row))
	}
	return err
}

func (s *Service) addDescription(ctx context.Context, r *reading) (err error) {
	d := &internalpb.TenantDescription{Record: gproto.CloneOf(r.record), Frames: r.cursor.Frames, SpanFrames: r.spanFrames}
	if d.ClusterHistoryMs, err = s.keptHistory(ctx, r.To); err != nil {
		return err
	}
	for _, kek := range d.Record.Keys.GetKeks() {
		kek.Wrapped = nil
	}
	for _, dek := range d.Record.Keys.GetDeks() {
		dek.Wrapped = nil
	}
	if err := s.cfg.Registry.AddStarts(ctx, d.Record); err != nil {
		return err
	}
	if d.Roles, err = s.cfg.Registry.Roles(ctx, r.Tenant); err != nil {
		return err
	}
	if err := s.addAccess(ctx, d, r.To); err != nil {
		return err
	}
	policies, err := s.policies(ctx, fmt.Sprintf("%s%010d", policyPrefix, r.Tenant))
	if err != nil {
		return err
	}
	barriers, err := s.barriers(ctx, r.Tenant)
	if err != nil {
		return err
	}
	d.Policy, d.HistoryMs = policies[r.record.Id], barriers.HistoryMs
	r.resp.StartsSum = frame.OmitKnownStarts(d, r.knownStarts)
	sealed, err := frame.SealDescription(r.domain, r.From, r.To, d)
	r.resp.Frames = append(r.resp.Frames, &vipkvpb.BackupFrame{Section: frame.Description, Sealed: sealed})
	return err
}

// keptHistory returns Config.HistoryMs, or less if that was raised and the rows of older erasures may be gone at the timestamp at.
func (s *Service) keptHistory(ctx context.Context, at proto.Timestamp) (int64, error) {
	cluster, err := s.barriers(ctx, proto.SystemTenant)
	if cluster.GetHistoryMs() == 0 {
		return s.cfg.HistoryMs, err
	}
	return max(0, min(s.cfg.HistoryMs, mvcc.RecordedHistory(at, cluster))), nil
}

func (s *Service) barriers(ctx context.Context, t proto.TenantID) (*internalpb.BarriersRecord, error) {
	value, _, _, err := s.cfg.KV.Get(ctx, fmt.Sprintf("%s%010d", mvcc.BarriersPrefix, t))
	if err != nil {
		return nil, err
	}
	record := new(internalpb.BarriersRecord)
	if err := gproto.Unmarshal(value, record); err != nil {
		return nil, fmt.Errorf("decode the barriers of tenant %d: %w", t, err)
	}
	return record, nil
}
