package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// trimmedKey is the system tenant's key of the windows, as internalpb.StandbyPositions.
const trimmedKey = "standby/trimmed"

// CheckOnly is the end of a round that reads nothing, and only reports the positions that reveal a rollback.
const CheckOnly = 1

// The reasons of a failure whose journal is gone because the standby or the primary was rolled back.
const (
	ReasonTrimmed   = "the next entries are trimmed"
	ReasonNeverSent = "the position is later than all that was sent"
)

// window has the positions that a tenant's standby can have unless one side was rolled back. Both ends only rise.
type window struct {
	trimmed uint64 // stored before entries are deleted
	sent    uint64 // stored before an answer leaves; 0: unknown
}

func (w window) neverSent(at uint64) bool { return w.sent != 0 && at > w.sent }

type windows map[uint32]window

// advance records that a standby gets the writes up to a timestamp, unless its position lies outside its window.
func (all windows) advance(t *internalpb.JournalTenant, to uint64) *internalpb.JournalFailure {
	switch w := all[t.Id]; {
	case t.At < w.trimmed:
		return &internalpb.JournalFailure{Tenant: t.Id, Gone: true, Reason: ReasonTrimmed}
	case w.neverSent(t.At):
		return &internalpb.JournalFailure{Tenant: t.Id, Gone: true, Reason: ReasonNeverSent}
	}
	if to != 0 { // a position that is only checked may be out of date
		all.extend(t.Id, max(to, t.At))
	}
	return nil
}

func (all windows) extend(t uint32, to uint64) { all[t] = window{all[t].trimmed, max(all[t].sent, to)} }

// Feed is a Journal as the other cluster sees it. It records how far that has read and trimmed. So a standby that was rolled back
// cannot skip entries, and a primary that was rolled back cannot add to writes that it has lost.
type Feed struct {
	*Journal
	KV tenant.SystemKV
}

// Expect records that the other cluster has the writes of tenants up to the given timestamps.
func (f Feed) Expect(ctx context.Context, at map[proto.TenantID]proto.Timestamp) error {
	return f.change(ctx, func(all windows) {
		for t, to := range at {
			all.extend(uint32(t), uint64(to))
		}
	})
}

// Begin is Journal.Begin, and records the position.
func (f Feed) Begin(ctx context.Context, req *internalpb.JournalBeginRequest) (*internalpb.JournalBeginResponse, error) {
	begun, err := f.Journal.Begin(ctx, req)
	if err != nil || begun.Failure != nil {
		return begun, err
	}
	return begun, f.change(ctx, func(all windows) { all.extend(req.Tenant.Id, begun.At) })
}

// Rows is Journal.Rows. A first copy gives the timestamp of its previous page as the position, and gets one with each page.
func (f Feed) Rows(ctx context.Context, req *internalpb.JournalRowsRequest) (*internalpb.JournalRowsResponse, error) {
	page, err := f.Journal.Rows(ctx, req)
	if err != nil || req.Tenant.GetAt() == 0 {
		return page, err
	}
	now, err := f.Now(ctx)
	if err != nil {
		return nil, err
	}
	page.At = uint64(now)
	var failure *internalpb.JournalFailure
	if err = f.change(ctx, func(all windows) { failure = all.advance(req.Tenant, page.At) }); err == nil && failure != nil {
		return nil, errors.New(failure.Reason)
	}
	return page, err
}

// Round is Journal.Round, but the journal is gone for a tenant whose position lies outside its window. It also applies req.BytesMax.
func (f Feed) Round(ctx context.Context, req *internalpb.JournalRoundRequest) (round *internalpb.JournalRoundResponse, err error) {
	if req.To == CheckOnly {
		round = new(internalpb.JournalRoundResponse)
	} else if round, err = f.Journal.Round(ctx, req); err != nil {
		return nil, err
	}
	failed := map[uint32]bool{}
	for _, failure := range round.Failures {
		failed[failure.Tenant] = true
	}
	var failures []*internalpb.JournalFailure
	err = f.change(ctx, func(all windows) { // after the read, so it covers each deletion that the read has met
		failures = nil
		for _, t := range req.Tenants {
			if failed[t.Id] {
				continue
			}
			failure := f.refusal(t, true)
			if failure == nil || all[t.Id].neverSent(t.At) { // a window outlives its journal
				failure = all.advance(t, round.To)
			}
			if failure != nil {
				failures = append(failures, failure)
			}
		}
	})
	LeaveOut(round, failures)
	if req.BytesMax > 0 {
		leaveOutExcess(round, req.BytesMax)
	}
	return round, err
}

// Trim stores the positions, and then deletes the entries up to them. It skips a position in another journal or above its window.
func (f Feed) Trim(ctx context.Context, req *internalpb.JournalTrimRequest) (*internalpb.JournalTrimResponse, error) {
	valid := &internalpb.JournalTrimRequest{After: req.After}
	err := f.change(ctx, func(all windows) {
		valid.Tenants = nil
		for _, t := range req.Tenants {
			if w := all[t.Id]; !w.neverSent(t.At) && f.refusal(t, true) == nil {
				all[t.Id], valid.Tenants = window{max(w.trimmed, t.At), w.sent}, append(valid.Tenants, t)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return f.Journal.Trim(ctx, valid)
}

// Confirmed returns the positions that the standbys have reported in their trims.
func (f Feed) Confirmed(ctx context.Context) (map[proto.TenantID]proto.Timestamp, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	value, _, _, err1 := f.KV.Get(ctx, trimmedKey)
	all, err2 := decodeWindows(value)
	positions := make(map[proto.TenantID]proto.Timestamp, len(all))
	for t, w := range all {
		positions[proto.TenantID(t)] = proto.Timestamp(w.trimmed)
	}
	return positions, errors.Join(err1, err2)
}

// change edits the stored windows. It calls edit again if another node has changed them meanwhile.
func (f Feed) change(ctx context.Context, edit func(windows)) error {
	select {
	case f.recording <- struct{}{}:
		defer func() { <-f.recording }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for {
		err := f.tryChange(ctx, edit)
		if err == nil {
			return nil
		}
		if _, raced := errors.AsType[*rpcerr.ConditionFailedError](err); !raced {
			return fmt.Errorf("update %s: %w", trimmedKey, err)
		}
	}
}

func (f Feed) tryChange(ctx context.Context, edit func(windows)) error {
	value, version, _, err := f.KV.Get(ctx, trimmedKey)
	if err != nil {
		return err
	}
	stored, err := decodeWindows(value)
	if err := errors.Join(err, f.cfg.Fences.Learn(ctx)); err != nil {
		return err
	}
	all := maps.Clone(stored)
	if edit(all); maps.Equal(all, stored) {
		return nil
	}
	maps.DeleteFunc(all, func(t uint32, _ window) bool { // a later journal begins above the window
		return !f.cfg.Fences.IsPaired(proto.TenantID(t))
	})
	if value, err = all.encode(); err != nil {
		return err
	}
	return f.KV.Commit(ctx, []tenant.Condition{{Key: trimmedKey, Version: version}}, []tenant.Mutation{{Key: trimmedKey, Value: value}})
}

// encode stores equal windows once.
func (all windows) encode() ([]byte, error) {
	var record internalpb.StandbyPositions
	shared := map[window]*internalpb.StandbyPosition{}
	for _, t := range slices.Sorted(maps.Keys(all)) {
		w := all[t]
		if shared[w] == nil {
			shared[w] = &internalpb.StandbyPosition{Applied: w.trimmed, Received: w.sent}
			record.Positions = append(record.Positions, shared[w])
		}
		shared[w].Tenants = append(shared[w].Tenants, t)
	}
	return gproto.Marshal(&record)
}

func decodeWindows(value []byte) (windows, error) {
	var record internalpb.StandbyPositions
	err := gproto.Unmarshal(value, &record)
	all := windows{}
	for _, p := range record.Positions {
		for _, t := range p.Tenants {
			all[t] = window{p.Applied, p.Received}
		}
	}
	return all, err
}
