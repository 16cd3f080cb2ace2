package coordinator

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// turnRangesMax bounds the commands that one call about a turn has in flight.
	turnRangesMax = 32
	// intentsWait bounds Turn.awaitIntents, and checkSpansMax is the number of spans in each of its commands.
	intentsWait   = 400 * time.Millisecond
	checkSpansMax = 1000
)

// errNotGranted means that another turn is in the way.
var errNotGranted = errors.New("another transaction has the turn")

// Turn takes, renews and releases a transaction's locks in all their ranges. See package turn.
type Turn struct {
	c      *Coordinator
	tenant proto.TenantID
	owner  []byte
	client string
	keys   *vipkvpb.Turn
}

// Turn returns the turn of an owner on the given keys, which must pass mvcc.ValidTurn. It sends nothing. client is the
// address that operators see.
func (c *Coordinator) Turn(tenant proto.TenantID, owner []byte, client string, keys *vipkvpb.Turn) Turn {
	return Turn{c, tenant, owner, client, keys}
}

// Take waits for the turn for a short time. If held is false, the caller must call again or release the turn.
func (t Turn) Take(ctx context.Context) (held bool, err error) {
	if held, err = t.step(ctx, internalpb.TurnRequest_STEP_QUEUE, 1); held {
		held, err = t.Renew(ctx)
	}
	if held {
		t.awaitIntents(ctx)
	}
	return held, err
}

// Renew extends the turn, also to new leaders of its ranges. held is false if another turn has some of the keys.
func (t Turn) Renew(ctx context.Context) (held bool, err error) {
	return t.step(ctx, internalpb.TurnRequest_STEP_HOLD, turnRangesMax)
}

// Release ends the turn.
func (t Turn) Release(ctx context.Context) error {
	_, err := t.step(ctx, internalpb.TurnRequest_STEP_RELEASE, turnRangesMax)
	return err
}

// step sends a step to the ranges, width at a time, and reports whether all have granted it.
func (t Turn) step(ctx context.Context, step internalpb.TurnRequest_Step, width int) (bool, error) {
	err := t.perRange(ctx, t.keys, width, func(part *vipkvpb.Turn) error {
		resp, err := Execute[*vipkvpb.LockResponse](ctx, t.c.cfg.Ranges.Send, t.tenant,
			&internalpb.TurnRequest{Step: step, Owner: t.owner, Part: part, Client: t.client})
		if err == nil && !resp.Held && step != internalpb.TurnRequest_STEP_RELEASE {
			return errNotGranted
		}
		return err
	})
	if errors.Is(err, errNotGranted) {
		return false, nil
	}
	return err == nil, err
}

// awaitIntents waits for the transactions that had intents on the keys before the turn began. They could otherwise commit
// after its snapshot. It is best effort, because that only costs an attempt.
func (t Turn) awaitIntents(ctx context.Context) {
	ctx, cancel := t.c.cfg.Wait.WithTimeout(ctx, intentsWait)
	defer cancel()
	now, err := t.c.Begin(ctx)
	if err != nil {
		return
	}
	at := uint64(now)
	_ = t.perRange(ctx, t.keys, turnRangesMax, func(part *vipkvpb.Turn) error {
		var spans []*vipkvpb.Unchanged
		for _, key := range part.Reads {
			spans = append(spans, &vipkvpb.Unchanged{Start: key, End: append(slices.Clip(key), 0), Since: at})
		}
		for _, s := range part.Scans {
			spans = append(spans, &vipkvpb.Unchanged{Start: s.Start, End: s.End, Since: at})
		}
		for chunk := range slices.Chunk(spans, checkSpansMax) {
			check := &internalpb.CheckRequest{At: at, Start: at, Unchanged: chunk}
			if _, err := Execute[*internalpb.CheckResponse](ctx, t.c.cfg.Ranges.Send, t.tenant, check); err != nil {
				return err
			}
		}
		return nil
	})
}

// perRange calls send for each range's part of all, in key order and width at a time, until a call fails. It divides a
// part again if its range has split.
func (t Turn) perRange(ctx context.Context, all *vipkvpb.Turn, width int, send func(*vipkvpb.Turn) error) error {
	rest := &vipkvpb.Turn{Reads: slices.Clone(all.Reads), Writes: slices.Clone(all.Writes), Scans: all.Scans}
	slices.SortFunc(rest.Reads, bytes.Compare)
	slices.SortFunc(rest.Writes, bytes.Compare)
	for ctx.Err() == nil {
		errs, work := make([]error, width), []func(){}
		for i := 0; i < width && len(rest.Reads)+len(rest.Writes)+len(rest.Scans) > 0; i++ {
			part, err := t.cut(ctx, rest)
			if err != nil {
				return err
			}
			work = append(work, func() {
				if errs[i] = send(part); errors.Is(errs[i], mvcc.ErrMultiRange) {
					errs[i] = t.perRange(ctx, part, width, send)
				}
			})
		}
		wait.All(t.c.cfg.Wait, work...)
		if err := errors.Join(errs...); err != nil || len(work) < width {
			return err
		}
	}
	return ctx.Err()
}

// cut removes the part of the first range from rest, and returns it. rest must not be empty, and its keys must be sorted.
func (t Turn) cut(ctx context.Context, rest *vipkvpb.Turn) (*vipkvpb.Turn, error) {
	starts := slices.Concat(rest.Reads[:min(1, len(rest.Reads))], rest.Writes[:min(1, len(rest.Writes))])
	for _, s := range rest.Scans {
		starts = append(starts, s.Start)
	}
	end, err := t.c.plainEnd(ctx, t.tenant, slices.MinFunc(starts, bytes.Compare))
	if err != nil {
		return nil, err
	}
	take := func(list *[][]byte) (taken [][]byte) {
		n := len(*list)
		if end != nil {
			n, _ = slices.BinarySearchFunc(*list, end, bytes.Compare)
		}
		taken, *list = (*list)[:n], (*list)[n:]
		return taken
	}
	part, scans := &vipkvpb.Turn{Reads: take(&rest.Reads), Writes: take(&rest.Writes)}, rest.Scans
	rest.Scans = nil
	for _, s := range scans {
		switch {
		case end == nil || len(s.End) > 0 && bytes.Compare(s.End, end) <= 0:
			part.Scans = append(part.Scans, s)
		case bytes.Compare(s.Start, end) >= 0:
			rest.Scans = append(rest.Scans, s)
		default:
			part.Scans = append(part.Scans, &vipkvpb.Turn_Span{Start: s.Start, End: end})
			rest.Scans = append(rest.Scans, &vipkvpb.Turn_Span{Start: end, End: s.End})
		}
	}
	return part, nil
}

// awaitsLongTurn reports whether a parallel attempt that a turn has refused is not worth repeating in key order. That only
// helps if the turn is short, or has refused a lock-only intent.
func (t *transaction) awaitsLongTurn() bool {
	return len(t.lockOnlyConditions) == 0 && t.beganMs-reqid.ID(t.req.RequestId.Id).Millis() > time.Second.Milliseconds()
}

// plainEnd returns the tenant's first plain key after the range that holds key, or nil if that range has all further ones.
func (c *Coordinator) plainEnd(ctx context.Context, tenant proto.TenantID, key []byte) ([]byte, error) {
	d, err := c.cfg.Ranges.Range(ctx, keys.Plain(tenant, key))
	if err != nil {
		return nil, err
	}
	if _, end, _ := keys.Clip(tenant, d.Start, d.End); len(end) > 1 && end[0] == byte(keys.SpacePlain) { // in routing form
		return end[1:], nil
	}
	return nil, nil
}
