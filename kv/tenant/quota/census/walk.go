package census

import (
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/hold"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// A walk yields after each step of stepRows rows or stepBytes bytes.
	stepRows  = 8192
	stepBytes = 2 << 20
	// largeBytes is the size from which a walk may skip a tenant.
	largeBytes = 1 << 20
)

// pacer makes a walk pause, and measures its work.
type pacer struct {
	yield       func(context.Context) error
	rows, bytes int           // of the current step
	began       time.Time     // of the current step
	busy        time.Duration // of the earlier steps
}

// visited counts a row of n bytes, and pauses at the end of a step.
func (p *pacer) visited(ctx context.Context, n int) error {
	if p.rows, p.bytes = p.rows+1, p.bytes+n; p.rows < stepRows && p.bytes < stepBytes {
		return nil
	}
	took := time.Since(p.began)
	err := p.yield(ctx)
	*p = pacer{yield: p.yield, began: time.Now(), busy: p.busy + took}
	return err
}

// walkJob is what a walk needs of a range's count.
type walkJob struct {
	desc             *internalpb.Descriptor
	shared, sizesDue bool
	points           *hold.SafePoints
	held             *held
}

// walked is the result of a walk.
type walked struct {
	valid       bool   // false: the range has another span now
	sizes       sizes  // nil: they were not counted
	total       int64  // the size of the range
	removals    uint64 // Past.removals
	held        *held
	heldChanged []proto.TenantID
	busy        time.Duration // without pauses
}

// walk counts in one view of a range. If held bytes have been collected, it also counts the sizes, which included them.
func (c *Census) walk(ctx context.Context, job walkJob) (w walked, err error) {
	view, state, err := c.cfg.Open(proto.RangeID(job.desc.RangeId))
	if err != nil {
		return w, err
	}
	p := &pacer{yield: c.cfg.Yield, began: time.Now()}
	defer func() { w.busy, err = p.busy+time.Since(p.began), errors.Join(err, view.Close()) }()
	if w.valid = state.GetDesc().GetEpoch().GetVersion() == job.desc.GetEpoch().GetVersion(); !w.valid {
		return w, nil
	}
	if w.held, err = c.countHeld(ctx, view, state, job.points, job.held, p); err != nil {
		return w, err
	}
	var shrunk bool
	if w.heldChanged, shrunk = compare(job.held, w.held); job.shared && (job.sizesDue || shrunk) {
		w.total, w.removals = int64(state.Bytes), state.Past.GetRemovals()
		w.sizes, err = countSizes(ctx, view, state, p)
	}
	return w, err
}

// countSizes counts the bytes of each tenant. It skips the rest of the first large tenant, whose size is what the others
// leave of the range's. So a range with one large tenant is cheap to count.
func countSizes(ctx context.Context, view storage.Reader, state *internalpb.RangeState, p *pacer) (found sizes, err error) {
	lower, upper := keys.DataSpan(state.Desc.Start, state.Desc.End)
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	found, counted, skipped := sizes{}, int64(0), proto.SystemTenant
	for ok := it.SeekGE(lower); ok; {
		k, v := it.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			return nil, err
		}
		t, n := keys.TenantOf(key), len(k)+len(v)
		found[t] += int64(n)
		counted += int64(n)
		if skipped == proto.SystemTenant && found[t] >= largeBytes {
			skipped = t
			ok = it.SeekGE(keys.Data(keys.TenantPrefix(t + 1)))
		} else {
			ok = it.Next()
		}
		if err := p.visited(ctx, n); err != nil {
			return nil, err
		}
	}
	if skipped != proto.SystemTenant {
		found[skipped] += max(state.Bytes-counted, 0)
	}
	return found, nil
}
