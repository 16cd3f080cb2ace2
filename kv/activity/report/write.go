package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// Up to a page of changed rows is written each writeFewEvery, and more each writeManyEvery. If only the cluster's rows
	// have changed, they wait for writeIdleEvery, so that an idle cluster's ranges can sleep.
	writeFewEvery  = 15 * time.Second
	writeManyEvery = time.Minute
	writeIdleEvery = 5 * time.Minute
	// pageTimeout bounds the write of one page.
	pageTimeout = 5 * time.Second
	// backlogMax bounds a shard's rows of past steps while nothing can be written. The oldest are dropped.
	backlogMax = 1024
)

// rowCopy is a row at one moment. It lacks its callers until addCallers.
type rowCopy struct {
	of             *row
	changes        uint64
	key, account   string
	encoded        *internalpb.ReportRow
	users, streams busiest
}

// locked calls f under the lock of a row.
func (r *Recorder) locked(w *row, f func()) {
	s := &r.shards[w.tenant%shardCount]
	s.Lock()
	defer s.Unlock()
	f()
}

// copyOf encodes a row whose customer is known.
func (r *Recorder) copyOf(w *row) (c rowCopy) {
	r.locked(w, func() {
		e := w.counts.encode()
		e.Tenant, e.ReservedUnitsPerSecond = uint32(w.tenant), w.customer.ReservedUnitsPerSecond
		e.Served, e.Failed = trimmed(w.slots.served[:]), trimmed(w.slots.failed[:])
		e.Shed, e.Units, e.Refused = trimmed(w.slots.shed[:]), trimmed(w.slots.units[:]), trimmed(w.slots.refused[:])
		account := accountOf(w.customer.Name, w.customer.ID)
		prefix := stepPrefix(w.step/stepsPerDay, account, w.step)
		c = rowCopy{w, w.changes, fmt.Sprintf("%s%s-%x", prefix, r.cfg.Process, w.serial), account, e, w.users.top(), w.streams.top()}
	})
	r.addCallers(c)
	return c
}

// unwritten returns the changed rows that match. match runs under the row's lock.
func (r *Recorder) unwritten(match func(*row) bool) (rows []*row) {
	for i := range r.shards {
		s := &r.shards[i]
		s.Lock()
		for _, w := range s.rows {
			if w.changes != w.written && match(w) {
				rows = append(rows, w)
			}
		}
		s.Unlock()
	}
	return rows
}

// Unwritten returns the rows of an account and of the cluster that this process has yet to write.
func (r *Recorder) Unwritten(req *internalpb.UnwrittenReportsRequest) *internalpb.UnwrittenReportsResponse {
	resp := &internalpb.UnwrittenReportsResponse{Rows: map[string]*internalpb.ReportRow{}}
	name, _, _ := strings.Cut(req.Account, "/")
	for _, w := range r.unwritten(func(w *row) bool {
		return w.tenant == proto.SystemTenant || w.customer.Name == name && accountOf(name, w.customer.ID) == req.Account
	}) {
		c := r.copyOf(w)
		resp.Rows[c.key] = c.encoded
	}
	return resp
}

func (r *Recorder) writeDue(ctx context.Context) error {
	return r.write(ctx, writeManyEvery, writeIdleEvery)
}

// Flush writes the calls that were counted so far. A node calls it before it stops.
func (r *Recorder) Flush(ctx context.Context) error {
	parked := false
	if r.mayNeedParking() { // first, because a write to a range that is down takes all the time
		parked, _ = r.park(ctx) // after an error, the write decides
	}
	err := r.write(ctx, 0, time.Minute)
	r.marks.Lock()
	defer r.marks.Unlock()
	if parked && len(r.marks.waiting) == 0 {
		return nil
	}
	return err
}

// write writes the changed rows. If they are many, or only the cluster's, the last write must be as old as given.
func (r *Recorder) write(ctx context.Context, manyAfter, idleAfter time.Duration) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	defer r.forget()
	if !r.cfg.ClusterVersion.Open(version.Guarantees) {
		return nil
	}
	if err := r.writeWaitingMarks(ctx); err != nil {
		return err
	}
	outages, lookupErr := r.partial.unwritten(), r.lookUpCustomers(ctx)
	rows := r.unwritten(func(w *row) bool { return w.customer.Name != "" && w.tenant != proto.SystemTenant })
	if age := time.Since(r.writtenAt); len(rows)+len(outages) == 0 && age < idleAfter || len(rows) > rowsPerPage && age < manyAfter {
		return lookupErr
	}
	// The cluster's rows come last, or a crash could make a tenant with unwritten calls look idle.
	rows = append(rows, r.unwritten(func(w *row) bool { return w.tenant == proto.SystemTenant })...)
	for page := range slices.Chunk(rows, rowsPerPage) {
		if err := r.writePage(ctx, page); err != nil {
			return err
		}
	}
	r.writtenAt = time.Now()
	return errors.Join(lookupErr, r.writePartial(ctx, outages))
}

// lookUpCustomers reads the records of the tenants whose calls have all ended before the limiter knew them.
func (r *Recorder) lookUpCustomers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	for _, w := range r.unwritten(func(w *row) bool { return w.customer.Name == "" }) {
		record, err := r.cfg.Records.ByID(ctx, w.tenant)
		if _, gone := errors.AsType[*tenant.NotFoundError](err); err != nil && !gone {
			return err
		}
		r.locked(w, func() {
			if record.GetName() == "" { // a deleted tenant has no report
				w.written = w.changes
			} else if w.customer.Name == "" {
				w.customer = quota.CustomerOf(record)
			}
		})
	}
	return nil
}

func (r *Recorder) writePage(ctx context.Context, rows []*row) (err error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	copies, puts := make([]rowCopy, len(rows)), make([]*vipkvpb.Mutation, len(rows))
	for i, w := range rows {
		copies[i] = r.copyOf(w)
		if puts[i], err = put(copies[i].key, copies[i].encoded, weekDays); err != nil {
			return err
		}
		if len(copies[i].users) > 0 && r.cfg.NowMs() > (w.step+1)*stepMs+lateMs {
			puts = append(puts, r.scrubRequest(copies[i].account))
		}
	}
	if err := r.cfg.Store.Write(ctx, distinct(puts)...); err != nil {
		return err
	}
	for _, c := range copies {
		r.locked(c.of, func() { c.of.written = c.changes })
	}
	return nil
}

// forget drops the rows of past steps that are written, or cannot be kept.
func (r *Recorder) forget() {
	stores, lost := r.cfg.ClusterVersion.Open(version.Guarantees), 0
	for i := range r.shards {
		s := &r.shards[i]
		s.Lock()
		step := r.slot.Load() / slotsPerStep
		s.rows = slices.DeleteFunc(s.rows, func(w *row) bool {
			if w.step != step && s.open[w.tenant] == w {
				delete(s.open, w.tenant)
			}
			return s.open[w.tenant] != w && (w.changes == w.written || !stores)
		})
		limit := lost + len(s.rows) - len(s.open) - backlogMax
		s.rows = slices.DeleteFunc(s.rows, func(w *row) bool {
			drop := lost < limit && s.open[w.tenant] != w
			if drop {
				lost++
			}
			return drop
		})
		s.Unlock()
	}
	if lost > 0 {
		r.cfg.Logger.Warn("dropped the oldest unwritten rows of the tenants' reports", "rows", lost)
	}
}
