package consumer

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	consumersMax = 256 // of one tenant
	// recordConsumersMax leaves room for the consumers that need a hold.
	recordConsumersMax = consumersMax / 2
	// listBytesMax bounds the cursors' keys and the targets of one tenant, because each change rewrites them all.
	listBytesMax   = 32 << 10
	cursorBytesMax = 1024
	infoBytesMax   = 512
	holdMax        = 7 * 24 * time.Hour
	// recordsKeepMs is the time of the entry for a consumer of records, which holds nothing.
	recordsKeepMs = 1
	renewMax      = 5 * time.Minute
	// storeTimeout bounds the storing of one group of registrations.
	storeTimeout = 5 * time.Second
)

// registration is a hold that waits to be stored.
type registration struct {
	hold  *internalpb.ConsumerHold
	fresh bool // the cursor does not exist yet

	// The result. It is written and read during the tenant's turn.
	done   bool
	stored *internalpb.ConsumerHold
	err    error
}

// Register carries out Watch.RegisterConsumer.
func (r *Registry) Register(
	ctx context.Context, t proto.TenantID, req *vipkvpb.RegisterConsumerRequest,
) (*vipkvpb.RegisterConsumerResponse, error) {
	if err := cmp.Or(r.requireGate(), checkRequest(req)); err != nil {
		return nil, err
	}
	now, err := r.cfg.Now(ctx)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "take a timestamp: %v", err)
	}
	hold := &internalpb.ConsumerHold{Name: req.Cursor, At: uint64(now), KeepMs: cmp.Or(req.HoldMs, r.defaultHoldMs.Load())}
	if hold.Info, err = encodeInfo(req); err != nil {
		return nil, err
	}
	resp := &vipkvpb.RegisterConsumerResponse{HoldMs: hold.KeepMs, RenewMs: min(r.cfg.History/3, renewMax).Milliseconds()}
	switch {
	case req.Records:
		hold.KeepMs, resp.HoldMs = recordsKeepMs, 0
	case len(req.Position) == 0:
		resp.Start, err = r.cfg.Hub.StartToken(ctx, t, req.Target, now, req.InitialState)
	default:
		hold.At, err = r.neededBy(ctx, t, req, now)
	}
	if err != nil {
		return nil, err
	}
	stored, err := r.store(ctx, t, &registration{hold: hold, fresh: len(req.Position) == 0})
	if err != nil {
		return nil, err
	}
	resp.Yielded = stored.GetYielded()
	return resp, nil
}

func checkRequest(req *vipkvpb.RegisterConsumerRequest) error {
	switch {
	case len(req.Cursor) == 0:
		return rpcerr.Invalid("cursor", "is required")
	case len(req.Cursor) > cursorBytesMax:
		return rpcerr.TooLarge("key of a registered cursor", len(req.Cursor), cursorBytesMax)
	case req.HoldMs < 0 || req.HoldMs > holdMax.Milliseconds():
		return rpcerr.Invalid("hold_ms", "must be between 0 and 7 days")
	case req.Target == nil:
		return rpcerr.Invalid("target", "is required")
	case req.Records:
		_, err := mvcc.Parse(mvcc.Request{Message: &vipkvpb.HeadRequest{Stream: req.Target.GetStream()}})
		return err
	}
	return nil
}

// neededBy returns the timestamp for the hold of a consumer that has a position. A position from before a restore needs
// no history, but its consumer is listed.
func (r *Registry) neededBy(
	ctx context.Context, t proto.TenantID, req *vipkvpb.RegisterConsumerRequest, now proto.Timestamp,
) (uint64, error) {
	p, err := r.cfg.Hub.Position(ctx, t, req.Target, req.Position)
	switch {
	case err != nil || p.Foreign:
		return uint64(now), err
	case p.At > now:
		return 0, rpcerr.Invalid("token", "lies in the future")
	}
	return uint64(p.At), nil
}

func encodeInfo(req *vipkvpb.RegisterConsumerRequest) ([]byte, error) {
	info := &internalpb.ConsumerInfo{Target: gproto.CloneOf(req.Target), Records: req.Records}
	info.Target.ProtoReflect().SetUnknown(nil)
	if gproto.Size(info) > infoBytesMax {
		info.Target = nil
	}
	return gproto.MarshalOptions{Deterministic: true}.Marshal(info)
}

// store stores a registration, and returns the hold that is in force afterwards. A tenant's holds change only a few
// times a second, so the caller that gets the tenant's turn stores all registrations that wait.
func (r *Registry) store(ctx context.Context, t proto.TenantID, own *registration) (*internalpb.ConsumerHold, error) {
	r.mu.Lock()
	r.waiting[t] = append(r.waiting[t], own)
	r.mu.Unlock()
	if err := r.turns.Acquire(ctx, t); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.waiting[t] = slices.DeleteFunc(r.waiting[t], func(o *registration) bool { return o == own }); len(r.waiting[t]) == 0 {
			delete(r.waiting, t)
		}
		return nil, err
	}
	defer r.turns.Release(t)
	if !own.done {
		r.mu.Lock()
		group := r.waiting[t]
		delete(r.waiting, t)
		r.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout) // others wait for it too
		defer cancel()
		holds, err := r.storeGroup(ctx, t, group)
		for _, each := range group {
			each.done, each.stored, each.err = true, find(holds, each.hold.Name), cmp.Or(each.err, err)
		}
	}
	return own.stored, own.err
}

// storeGroup sets the holds that are new or have changed, and returns all of the tenant's. It sets the error of each
// registration for which there is no room.
func (r *Registry) storeGroup(ctx context.Context, t proto.TenantID, group []*registration) ([]*internalpb.ConsumerHold, error) {
	req := &internalpb.TenantHoldsRequest{Tenant: uint32(t)}
	holds, err := r.change(ctx, req)
	if err != nil {
		return nil, err
	}
	planned := holds
	for _, g := range group {
		old := find(planned, g.hold.Name)
		if find(req.Set, g.hold.Name) != nil || old != nil && !g.fresh && r.serves(old, g.hold) {
			continue // the former is a second copy of the consumer
		}
		with := append(slices.DeleteFunc(slices.Clone(planned), func(h *internalpb.ConsumerHold) bool { return h == old }), g.hold)
		if old == nil || !bytes.Equal(old.Info, g.hold.Info) {
			g.err = checkLimits(with)
		}
		if g.err == nil {
			planned, req.Set = with, append(req.Set, g.hold)
		}
	}
	if len(req.Set) == 0 {
		return holds, nil
	}
	return r.change(ctx, req)
}

// serves reports whether the stored hold makes it unnecessary to set the wanted one. Run moves a hold that is merely
// behind.
func (r *Registry) serves(stored, wanted *internalpb.ConsumerHold) bool {
	if stored.KeepMs != wanted.KeepMs || !bytes.Equal(stored.Info, wanted.Info) {
		return false
	}
	return readsRecords(wanted) || stored.At == wanted.At || stored.At < wanted.At && mvcc.Holding(stored, r.cfg.NowMs())
}

// checkLimits fails if a tenant may not have these holds.
func checkLimits(holds []*internalpb.ConsumerHold) error {
	size, ofRecords := 0, 0
	for _, h := range holds {
		if size += len(h.Name) + len(h.Info); readsRecords(h) {
			ofRecords++
		}
	}
	switch {
	case len(holds) > consumersMax:
		return rpcerr.TooLarge("list of consumers", len(holds), consumersMax)
	case ofRecords > recordConsumersMax:
		return rpcerr.TooLarge("list of consumers of records", ofRecords, recordConsumersMax)
	case size > listBytesMax:
		return rpcerr.TooLarge("size of all consumers' cursor keys and targets", size, listBytesMax)
	}
	return nil
}

// infoOf decodes what Register has stored with a hold. That serves only to describe the consumer, so a hold whose info
// is malformed counts as one of a consumer with an unknown target.
func infoOf(h *internalpb.ConsumerHold) *internalpb.ConsumerInfo {
	info := new(internalpb.ConsumerInfo)
	if gproto.Unmarshal(h.Info, info) != nil {
		info.Reset()
	}
	return info
}

func readsRecords(h *internalpb.ConsumerHold) bool { return infoOf(h).Records }
