// Package usage keeps what each tenant has used in each hour, for its bill.
//
// Each process adds up its own calls, and writes its totals of the hour to a key of its own in the internal tenant. So
// writing a total twice does no harm, processes never conflict, and a crash loses only what was not written yet: about
// a minute at most. List adds up the totals of all processes. The keys have the tenant's name, and outlive the tenant.
// After a replacement, the successor's usage continues under the customer's name and id.
package usage

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// retention is how long usage is kept.
	retention = 400 * 24 * time.Hour
	// Counts are collected each stepMs, at multiples of it, so that no step spans two hours. Up to fewRows changed
	// totals are written at once, and more only each writeInterval.
	stepMs        = 5000
	fewRows       = 256
	writeInterval = time.Minute
	// writeTimeout is less than a step, so that a step is not collected late. sizeTimeout bounds the part of it that
	// waits for stored bytes.
	writeTimeout = 4 * time.Second
	sizeTimeout  = time.Second
	rowsPerWrite = 1024
)

// Store is the internal tenant. *internaltenant.Store implements it.
type Store interface {
	Write(ctx context.Context, mutations ...*vipkvpb.Mutation) error
	Scan(ctx context.Context, req *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error)
}

// Records reads the records of tenants. *tenant.Registry implements it.
type Records interface {
	ByID(ctx context.Context, id proto.TenantID) (*internalpb.TenantRecord, error)
	ChangesSince(ctx context.Context, revision uint64) (tenant.Changes, error)
}

// Config configures a Recorder. All fields but Pairs are required.
type Config struct {
	Store Store
	// Process is a random name of this process, without a slash.
	Process string
	// Drain and Resized are quota.Limiter.Drain and quota.Driver.Resized of this node.
	Drain   func(func(t proto.TenantID, name string, used quota.Counts))
	Resized func() []proto.TenantID
	// View calls quota.Driver.View on the node that leads the system range.
	View    func(context.Context, *internalpb.UseViewRequest) (*internalpb.UseView, error)
	Records Records
	// Pairs is tenant.Fences.Pairs.
	Pairs func() []*internalpb.PairRecord
	// NowMs returns the cluster's time, in milliseconds since 1970.
	NowMs  func() int64
	Logger *slog.Logger
}

// Recorder writes the usage that one process counts.
type Recorder struct {
	cfg  Config
	turn chan struct{} // capacity 1; its holder owns the fields below

	hour      int64                             // of the step in progress; never falls, or a forgotten total could be overwritten
	totals    map[rowID]*internalpb.UsageRecord // of this hour, and the unwritten ones of earlier hours
	unwritten map[rowID]*internalpb.UsageRecord
	writtenAt time.Time // when unwritten was last empty
	payers    payers
	sides     sides
	unnamed   []proto.TenantID // resized, but their records could not be read yet
}

type rowID struct {
	hour   int64 // since 1970
	tenant proto.TenantID
	name   string
}

// NewRecorder returns a Recorder, which needs Run.
func NewRecorder(cfg Config) *Recorder {
	return &Recorder{cfg: cfg, turn: make(chan struct{}, 1), hour: cfg.NowMs() / hourMs,
		totals: map[rowID]*internalpb.UsageRecord{}, unwritten: map[rowID]*internalpb.UsageRecord{}, writtenAt: time.Now(),
		sides: sides{}, payers: payers{records: cfg.Records, byTenant: map[proto.TenantID]*knownPayer{}}}
}

// Run collects and writes usage until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	failing := false
	for (wait.Real{}).Sleep(ctx, time.Duration(stepMs-r.cfg.NowMs()%stepMs)*time.Millisecond) == nil {
		limited, cancel := context.WithTimeout(ctx, writeTimeout)
		err := r.step(limited, false)
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			r.cfg.Logger.Warn("usage is kept in memory until it can be written", "error", err)
		}
		failing = err != nil
	}
	return nil
}

// Flush writes all that was counted so far. A node calls it before it stops.
func (r *Recorder) Flush(ctx context.Context) error { return r.step(ctx, true) }

func (r *Recorder) step(ctx context.Context, flush bool) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	r.collect(ctx)
	if !flush && len(r.unwritten) > fewRows && time.Since(r.writtenAt) < writeInterval-stepMs*time.Millisecond {
		return nil
	}
	for ids := range slices.Chunk(slices.Collect(maps.Keys(r.unwritten)), rowsPerWrite) {
		if err := r.write(ctx, ids); err != nil {
			return err
		}
	}
	r.writtenAt = time.Now()
	return nil
}

// collect adds the counts of the step that ends now to the totals.
func (r *Recorder) collect(ctx context.Context) {
	counts, names := map[proto.TenantID]quota.Counts{}, map[proto.TenantID]string{}
	if r.cfg.Pairs != nil {
		r.unnamed = append(r.unnamed, r.sides.update(r.cfg.Pairs())...)
	}
	for _, t := range append(r.unnamed, r.cfg.Resized()...) {
		if !r.sides.removed(t) { // its size would replace that of the next copy
			counts[t] = quota.Counts{}
		}
	}
	r.unnamed = nil
	r.cfg.Drain(func(t proto.TenantID, name string, used quota.Counts) { counts[t], names[t] = used, name })
	hour := r.cfg.NowMs() / hourMs
	payers := r.payers.of(ctx, slices.Collect(maps.Keys(counts)))
	for t, used := range counts {
		p, found := payers[t]
		p = r.sides.mark(t, p)
		id := rowID{r.hour, t, cmp.Or(p.name, names[t])} // the limiter's name may be a second old
		if id.name == "" && used == (quota.Counts{}) {
			if !found { // else the deletion of a tenant has freed its bytes
				r.unnamed = append(r.unnamed, t)
			}
			continue
		}
		id.name = cmp.Or(id.name, fmt.Sprintf("deleted-%d", t))
		row := r.totals[id]
		if row == nil {
			row = &internalpb.UsageRecord{}
		}
		r.totals[id], r.unwritten[id] = row, row
		row.Customer, row.Copy = cmp.Or(p.customer, row.Customer), p.copy
		row.Units += used.Units
		row.Requests += used.Requests
		row.Refusals += used.Refusals
		row.ReceivedBytes += used.ReceivedBytes
		row.SentBytes += used.SentBytes
	}
	if hour > r.hour {
		r.hour, r.totals = hour, map[rowID]*internalpb.UsageRecord{}
		r.payers.forgetIdle()
	}
}

// write writes some of the unwritten totals.
func (r *Recorder) write(ctx context.Context, ids []rowID) error {
	r.measure(ctx, ids)
	var puts []*vipkvpb.Mutation
	for _, id := range ids {
		row := r.unwritten[id]
		value, err := gproto.Marshal(row)
		if err != nil {
			return err
		}
		puts = append(puts, &vipkvpb.Mutation{Key: keyOf(id, r.cfg.Process), Value: value,
			TtlMs: retention.Milliseconds()})
	}
	if err := r.cfg.Store.Write(ctx, puts...); err != nil {
		return err
	}
	for _, id := range ids {
		delete(r.unwritten, id)
	}
	return nil
}

// measure enters the stored bytes of tenants into their totals. If the driver does not know them now, the totals keep
// their last measurement: the counts of calls must not wait for a range of another tenant.
func (r *Recorder) measure(ctx context.Context, ids []rowID) {
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	req := &internalpb.UseViewRequest{}
	for _, id := range ids {
		req.Tenants = append(req.Tenants, uint32(id.tenant))
	}
	view, err := r.cfg.View(ctx, req)
	if err != nil || len(view.Tenants) != len(ids) {
		return
	}
	for i, u := range view.Tenants {
		if record := r.unwritten[ids[i]]; u.StoredBytes != nil {
			record.StoredBytes, record.StoredAtMs = *u.StoredBytes, r.cfg.NowMs()
		}
	}
}
