package consumer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// The pause before a pass is the history divided by passesInHistory, within these bounds.
	passesInHistory = 15
	passPauseMin    = 500 * time.Millisecond
	passPauseMax    = time.Minute
	// graceMax bounds the grace period of I2, which otherwise equals the history.
	graceMax = time.Minute
	// recordsRefresh is the age at which the entry of a consumer of records is moved forward by half that age.
	// The cluster would otherwise forget it, like any hold that has ended long ago.
	recordsRefresh = 24 * time.Hour
	// stepTimeout bounds the work for one page of records, or for one tenant.
	stepTimeout = 5 * time.Second
	pageRecords = 200
)

// Run moves and releases the holds of all tenants while this node leads the system range, until ctx ends.
func (r *Registry) Run(ctx context.Context) error {
	for (wait.Real{}).Sleep(ctx, min(max(r.cfg.History/passesInHistory, passPauseMin), passPauseMax)) == nil {
		if !r.cfg.LeadsSystemRange() || r.requireGate() != nil {
			r.survey.Store(nil)
			continue
		}
		s, err := r.pass(ctx)
		if err == nil {
			r.survey.Store(s)
		} else if ctx.Err() == nil {
			r.cfg.Logger.Warn("the holds of consumers were not moved", "error", err)
		}
	}
	return nil
}

// pass visits the tenants that have consumers.
func (r *Registry) pass(ctx context.Context) (*survey, error) {
	s, span := newSurvey(), tenant.PrefixSpan(mvcc.BarriersPrefix)
	span.Limit = pageRecords
	for {
		limited, cancel := context.WithTimeout(ctx, stepTimeout)
		items, err := r.cfg.System.ScanSpan(limited, span)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			if strings.HasPrefix(item.Key, mvcc.HoldsPrefix) {
				continue
			}
			record := new(internalpb.BarriersRecord)
			if err := gproto.Unmarshal(item.Value, record); err != nil {
				return nil, fmt.Errorf("decode %s: %w", item.Key, err)
			}
			if len(record.Consumers) == 0 {
				continue
			}
			if err := r.track(ctx, record, s); err != nil && ctx.Err() == nil {
				r.cfg.Logger.Warn("the holds of a tenant's consumers were not moved", "tenant", record.Tenant, "error", err)
			}
		}
		if len(items) < pageRecords {
			return s, nil
		}
		span.Start = items[len(items)-1].Key + "\x00"
	}
}

// track brings the holds of one tenant up to its cursors, and adds its consumers to the survey. The cursors of a tenant
// that is not active can neither change nor be read.
func (r *Registry) track(ctx context.Context, record *internalpb.BarriersRecord, s *survey) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	t := proto.TenantID(record.Tenant)
	owner, err := r.cfg.Tenant(ctx, t)
	if _, gone := errors.AsType[*tenant.NotFoundError](err); gone {
		return nil
	}
	if err != nil || owner.Phase != vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE || tenant.Elsewhere(owner.PairRole) {
		return err
	}
	req := &internalpb.TenantHoldsRequest{Tenant: record.Tenant, Seen: record.Consumers}
	for _, h := range record.Consumers {
		age := time.Duration(r.cfg.NowMs()-proto.Timestamp(h.At).Physical()) * time.Millisecond
		c, needs, readErr := r.describe(ctx, t, h)
		switch {
		case readErr != nil:
			if err = readErr; !readsRecords(h) { // the lag of the hold is an upper bound, which an alert can use
				s.add(owner.Name, &vipkvpb.Consumer{State: active, LagMs: age.Milliseconds()})
			}
			continue
		case c == nil:
			if age >= min(r.cfg.History, graceMax) {
				req.Release = append(req.Release, h.Name)
			}
			continue
		case c.Records && age >= recordsRefresh:
			req.Set = append(req.Set, movedTo(h, proto.MakeTimestamp(r.cfg.NowMs()-recordsRefresh.Milliseconds()/2, 0)))
		// A hold within the history keeps nothing, so it need not follow each step of its cursor.
		case needs != 0 && (uint64(needs) < h.At || uint64(needs) > h.At && age >= r.cfg.History/3):
			req.Set = append(req.Set, movedTo(h, needs))
		}
		s.add(owner.Name, c)
	}
	if len(req.Set)+len(req.Release) > 0 {
		_, changeErr := r.change(ctx, req)
		err = errors.Join(err, changeErr)
	}
	return err
}

func movedTo(h *internalpb.ConsumerHold, at proto.Timestamp) *internalpb.ConsumerHold {
	return &internalpb.ConsumerHold{Name: h.Name, At: uint64(at), KeepMs: h.KeepMs, Info: h.Info}
}
