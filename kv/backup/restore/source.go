package restore

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The values of TenantOrigin.kind.
const (
	KindRestore = "restore"
	KindClone   = "clone"
)

// ancestorsMax bounds TenantOrigin.domain_ids.
const ancestorsMax = 256

// Source is a tenant at one moment. The caller must call Close.
type Source struct {
	// Origin names the tenant and the moment.
	Origin *vipkvpb.TenantOrigin
	// Frames is the number of frames that Copy reads; 0: unknown.
	Frames uint64
	// FramesRead may be read during Copy.
	FramesRead atomic.Uint64
	// SkipBrokenStreams makes Copy leave out the streams that lack records, and list them in BrokenStreams. It then reads
	// the streams twice. Otherwise Copy fails with a *BrokenStreamError.
	SkipBrokenStreams bool
	BrokenStreams     []*BrokenStreamError
	// Warnings says how the state may differ from what the user expects.
	Warnings []string

	// then describes the tenant at the moment, and newest as it was last seen.
	then, newest *internalpb.TenantDescription
	state        func(context.Context) (state, error)
	releases     []func()
	reading      sync.WaitGroup // see readAhead
	// erasedSince, if set, returns the erasures after the moment, which have removed their users from the state's rows.
	erasedSince func(context.Context) (erasures, error)
	// conversations is false if the state has neither members nor senders.
	conversations bool
	afterGaps     []laterPart // see planGaps

	// Into sets these.
	share  load.Share
	loader atomic.Pointer[load.Loader]
}

func originOf(kind string, record *internalpb.TenantRecord, at uint64) *vipkvpb.TenantOrigin {
	domains := append([]uint64{record.GetKeys().GetDomainId()}, record.GetOrigin().GetDomainIds()...)
	return &vipkvpb.TenantOrigin{Kind: kind, TenantId: record.GetId(), Tenant: record.GetName(), At: at,
		DomainIds: domains[:min(len(domains), ancestorsMax)]}
}

// Copy passes the tenant's state to a sink.
func (s *Source) Copy(ctx context.Context, sink Sink) error {
	st, err := s.state(ctx)
	if err != nil {
		return err
	}
	return s.copyState(st, sink)
}

func (s *Source) copyState(st state, sink Sink) (err error) {
	if s.SkipBrokenStreams {
		read := s.FramesRead.Load()
		st, s.BrokenStreams, err = st.withoutBroken()
		s.FramesRead.Store(read)
	}
	if err != nil {
		return err
	}
	defer s.warnOfDoubts(st.doubts)
	return st.copyTo(sink)
}

// Close frees the keys or the hold of the source.
func (s *Source) Close() {
	s.reading.Wait()
	for _, release := range s.releases {
		release()
	}
}

// Target says which tenant Into makes.
type Target struct {
	Name string
	// NoRetention removes the retention of all streams, which would soon truncate old records again.
	NoRetention bool
	// Keep, if set, gives the tenant its former credentials, and leaves it suspended. Name must be its former name.
	Keep *AccessKeeper
	// Pool has the memory and the nodes for the load. Default: one of its own.
	Pool *load.Pool

	rank int // see load.Share
}

// Result describes the tenant that Into has made.
type Result struct {
	Tenant *vipkvpb.Tenant
	load.Counts
	// Earlier is true if an earlier call had completed the tenant. The counts are then 0.
	Earlier bool
	// SkippedRanges were finished by an earlier call. The counts include their rows.
	SkippedRanges int
	Unprepared    bool // see load.Loader.Unprepared
	// BrokenStreams were left out; see Source.SkipBrokenStreams.
	BrokenStreams []*BrokenStreamError
}

// Into makes a new, active tenant with the source's state and without a credential. After an error, the tenant may
// exist in the phase RESTORING, and another call for the same source and moment completes it, unless the source has
// learned of another erasure meanwhile.
func (s *Source) Into(ctx context.Context, admin *client.Admin, to Target) (Result, error) {
	settings := load.Settings{Roles: s.then.Roles, Quota: s.then.Record.GetQuota(), Policy: s.newest.Policy,
		KeepMs: s.then.Record.GetKeepMs(), HistoryMs: s.then.HistoryMs}
	if settings.Quota == nil { // no limits, and not the default for new tenants
		settings.Quota = &vipkvpb.Quota{}
	}
	var inputs []string
	if to.NoRetention {
		settings.KeepMs, inputs = 0, append(inputs, "without retention")
	}
	if s.SkipBrokenStreams { // an earlier attempt without it has left the start of such a stream
		inputs = append(inputs, "without broken streams")
	}
	if to.Keep != nil {
		if err := to.Keep.prepare(ctx, s, &settings); err != nil {
			return Result{}, err
		}
		inputs = append(inputs, "with credentials")
	}
	if to.Pool == nil {
		to.Pool = load.NewPool(ctx, admin, load.Config{})
	}
	s.share = load.Share{Pool: to.Pool, Rank: to.rank, Require: settings.Policy.GetRequire()}
	defer s.reading.Wait()
	open := sync.OnceValues(func() (state, error) { return s.state(ctx) })
	erased, err := s.laterErasures(ctx, open)
	if err != nil {
		return Result{}, err
	}
	if len(erased) > 0 { // an attempt from before an erasure has left the user's memberships and annotations, so it is not continued
		inputs = append(inputs, fmt.Sprintf("without %d erased users (%s)", len(erased), erased.digest()))
	}
	s.Origin.Input = strings.Join(inputs, ", ")
	l, err := load.BeginShared(ctx, admin, &vipkvpb.BeginRestoreRequest{Name: to.Name, Origin: s.Origin, Eras: tenant.ErasOf(s.then.Record),
		KeyService: encryption.ServiceOf(s.newest.Record.GetKeys())}, settings, s.share)
	if len(erased) > 0 && status.Code(err) == codes.AlreadyExists {
		if t, _ := admin.GetTenant(ctx, to.Name); t.GetOrigin().GetAt() == s.Origin.At { // otherwise err says enough
			err = fmt.Errorf("an attempt from before a user's erasure cannot be continued: %w", err)
		}
	}
	if err != nil {
		return Result{}, err
	}
	defer l.Close()
	s.loader.Store(l)
	if l.Finished() {
		if to.Keep != nil {
			to.Keep.keptEarlier(s)
		}
		return Result{Tenant: l.Tenant(), Earlier: true}, nil
	}
	sink := Sink(l)
	if to.NoRetention {
		sink = withoutRetention{l}
	}
	st, err := open()
	if err == nil {
		err = s.copyState(st, sink)
	}
	if err == nil {
		err = s.reserve(ctx, admin, to.Name)
	}
	if err != nil {
		return Result{}, err
	}
	t, err := l.Finish(ctx)
	return Result{Tenant: t, Counts: l.Counts(), SkippedRanges: l.Skipped(), Unprepared: l.Unprepared(), BrokenStreams: s.BrokenStreams}, err
}

// laterErasures returns the users who were erased after the moment. open returns the source's state.
func (s *Source) laterErasures(ctx context.Context, open func() (state, error)) (erasures, error) {
	switch {
	case !s.conversations:
		return nil, nil
	case s.erasedSince != nil:
		defer s.FramesRead.Store(s.FramesRead.Load())
		return s.erasedSince(ctx)
	}
	st, err := open()
	return st.erased, err
}

type withoutRetention struct{ Sink }

func (w withoutRetention) Head(stream []byte, head *vipkvpb.HeadResponse) error {
	head.KeepMs, head.KeepSet = 0, false
	return w.Sink.Head(stream, head)
}

// TimeText returns the time of a timestamp, as lists of backups show it.
func TimeText(ts uint64) string { return archive.Clock(proto.Timestamp(ts)) }
