package report

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	shardCount = 16
	// tickMs gives each slot two looks at the cluster, so that a short election does not leave it without data.
	tickMs = slotMs / 2
)

// Records reads the records of tenants. *tenant.Registry implements it.
type Records interface {
	ByID(ctx context.Context, id proto.TenantID) (*internalpb.TenantRecord, error)
	Get(ctx context.Context, name string) (*internalpb.TenantRecord, error)
}

// Store keeps the rows. *internaltenant.Store implements it.
type Store interface {
	usage.Store
	WriteIf(ctx context.Context, m *vipkvpb.Mutation, version uint64) error
}

// Config configures a Recorder and a Reader. All fields are required.
type Config struct {
	Store Store
	// System is the system range, in which rows wait while Store does not answer.
	System  tenant.SystemKV
	Records Records
	// Process is a random name of this process, without a slash.
	Process string
	// Customer and Pseudonym are the methods of this node's quota.Limiter.
	Customer  func(proto.TenantID) quota.Customer
	Pseudonym func(t proto.TenantID, user string) string
	// HeldSealer returns a tenant's cached keys, or nil. SealerFor may wait for a key service, which would hold up the rows of all
	// tenants, so only readers and scrubs call it.
	HeldSealer func(proto.TenantID) mvcc.Sealer
	SealerFor  func(context.Context, proto.TenantID) (mvcc.Sealer, error)
	// KnowsUser reports whether a user has ever been in a conversation, and was not erased since.
	KnowsUser func(ctx context.Context, t proto.TenantID, user string) (bool, error)
	// AllRangesWork reports whether this node has just heard that every range has a leader and a quorum.
	AllRangesWork func() bool
	// TenantsDown returns the ids of the tenants that have a range without a leader, as the first and last of ascending spans.
	TenantsDown      func(context.Context) ([][2]proto.TenantID, error)
	LeadsSystemRange func() bool
	// Yield pauses background work while tenants need the node.
	Yield func(context.Context) error
	// NowMs returns the cluster's time, in milliseconds since 1970.
	NowMs          func() int64
	ClusterVersion version.Source
	Logger         *slog.Logger
	Registerer     prometheus.Registerer
}

// Recorder counts and stores the calls that arrive at one process. It is safe for concurrent use.
type Recorder struct {
	cfg     Config
	slot    atomic.Int64 // the one in progress; it saves each call a look at the cluster's clock
	serials atomic.Uint64
	shards  [shardCount]shard
	metrics *metrics
	marks   marks
	partial partialOutages

	turn      chan struct{} // capacity 1; its holder writes rows, and owns writtenAt
	writtenAt time.Time
	parkTurn  chan struct{} // capacity 1; its holder parks rows

	summedUpTo string // owned by sumDays: the key at which an interrupted day continues
	scrubFrom  string // owned by scrub: the key at which the next round begins
}

// shard guards the rows of some tenants. Those of the cluster belong to the system tenant.
type shard struct {
	sync.Mutex
	open map[proto.TenantID]*row // the row that each tenant's calls go to
	rows []*row                  // the open and the unwritten ones, the oldest first
}

// row is a ReportRow in memory. A tenant gets a new one with each step, and when its customer or its reservation changes.
type row struct {
	tenant   proto.TenantID
	step     int64
	serial   uint64         // keeps the key unique, even if the clock goes back
	customer quota.Customer // zero until it is known
	series   *series        // nil unless the tenant has metrics
	checked  int64          // the slot in which customer and series were last looked up

	changes, written uint64 // the row is unwritten while they differ
	parked           uint64 // changes when the row was last parked

	counts         counts
	slots          slots
	users, streams busiest
}

// NewRecorder returns a Recorder, which needs Run.
func NewRecorder(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg, metrics: newMetrics(cfg.Registerer), turn: make(chan struct{}, 1), parkTurn: make(chan struct{}, 1),
		writtenAt: time.Now()}
	for i := range r.shards {
		r.shards[i].open = map[proto.TenantID]*row{}
	}
	r.slot.Store(cfg.NowMs() / slotMs)
	return r
}

// Record counts an attempt. waits is true if its duration is the caller's choice. Record allocates only for what is new in a step.
func (r *Recorder) Record(e *admission.Ended, waits bool) {
	o := outcomeOf(e, waits)
	if o == ignored && e.Unsent == 0 {
		return
	}
	user, stream := namesOf(e)
	s := &r.shards[e.Tenant%shardCount]
	s.Lock()
	defer s.Unlock()
	slot := r.slot.Load()
	w := s.open[e.Tenant]
	if w == nil || w.checked != slot || w.customer.Name == "" {
		w = r.openLocked(s, e.Tenant, slot, r.cfg.Customer(e.Tenant))
	}
	w.changes++
	if e.Unsent > 0 {
		w.addUnsent(slot%slotsPerStep, uint64(e.Unsent))
	}
	if o == ignored {
		return
	}
	w.counts.addAttempt(e, o, waits)
	w.slots.addAttempt(slot%slotsPerStep, o, e.Units)
	countName(&w.users, user, o.refused())
	countName(&w.streams, stream, o.refused())
	if w.series != nil {
		w.series.addAttempt(e.Latency(), o, waits)
	}
}

// addUnsent counts the calls that a client has given up. It does not say which they were.
func (w *row) addUnsent(slot int64, n uint64) {
	w.counts.of(unsent.cause()).refused += n
	w.counts.refusals[unsent] += n
	w.slots.refused[slot] += n
	if w.series != nil {
		w.series.addUnsent(n)
	}
}

// openLocked returns the row for a tenant's calls in a slot. customer is zero if the limiter does not know it now.
func (r *Recorder) openLocked(s *shard, t proto.TenantID, slot int64, customer quota.Customer) *row {
	w := s.open[t]
	if w != nil && customer.Name == "" {
		customer = w.customer
	}
	if w == nil || w.step != slot/slotsPerStep || w.customer.Name != "" && w.customer != customer {
		w = &row{tenant: t, step: slot / slotsPerStep, serial: r.serials.Add(1)}
		s.open[t], s.rows = w, append(s.rows, w)
	}
	w.customer, w.series, w.checked = customer, r.metrics.of(customer.Name), slot
	return w
}

// Run follows the cluster's time, writes and scrubs rows, and adds up days, until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() {
		r.repeat(ctx, writeFewEvery, r.writeDue, "the tenants' reports are kept in memory until they can be written")
	})
	loops.Go(func() {
		r.repeat(ctx, tickMs*time.Millisecond, r.parkIfCutOff, "the system range cannot keep the tenants' reports either")
	})
	loops.Go(func() {
		r.repeat(ctx, writeFewEvery, r.unpark, "rows of the tenants' reports stay in the system range until they can be moved")
	})
	loops.Go(func() { r.repeat(ctx, sumEvery, r.sumDays, "a day of the tenants' reports could not be added up yet") })
	loops.Go(func() {
		r.repeat(ctx, sumEvery, r.scrub, "erased users stay in the stored rows of the tenants' reports for now")
	})
	for worked := r.tick(); (wait.Real{}).Sleep(ctx, time.Duration(tickMs-r.cfg.NowMs()%tickMs)*time.Millisecond) == nil; {
		before := worked
		if worked = r.tick(); !worked && !before { // a short election is not worth a list of all ranges
			r.lookAtOutage(ctx, r.slot.Load())
		}
	}
	return nil
}

// repeat calls work after each pause, and logs the first of consecutive failures.
func (r *Recorder) repeat(ctx context.Context, pause time.Duration, work func(context.Context) error, warning string) {
	for failing := false; (wait.Real{}).Sleep(ctx, pause) == nil; {
		err := work(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			r.cfg.Logger.Warn(warning, "error", err)
		}
		failing = err != nil
	}
}

// tick moves on to the present slot, and marks it in the cluster's row if all ranges work.
func (r *Recorder) tick() (marked bool) {
	slot := r.cfg.NowMs() / slotMs
	r.slot.Store(slot)
	if !r.cfg.ClusterVersion.Open(version.Guarantees) || !r.cfg.AllRangesWork() { // older nodes record no calls
		return false
	}
	s := &r.shards[proto.SystemTenant%shardCount]
	s.Lock()
	defer s.Unlock()
	w := r.openLocked(s, proto.SystemTenant, slot, quota.Customer{Name: clusterName})
	w.changes++
	w.slots.served[slot%slotsPerStep] = 1
	return true
}
