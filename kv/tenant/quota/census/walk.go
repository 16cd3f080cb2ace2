package census

import (
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// A walk pauses after each step of stepRows rows or stepBytes bytes, for pauseFactor times the step's duration.
	stepRows    = 2048
	stepBytes   = 2 << 20
	pauseFactor = 9
	// largeBytes is the size from which a walk may skip a tenant.
	largeBytes = 1 << 20
)

// walked is the result of a walk.
type walked struct {
	sizes sizes         // nil: the range has another span now
	total int64         // the size of the range
	busy  time.Duration // without pauses
}

// walk counts the bytes of each tenant in one view of a range. It skips the rest of the first large tenant, whose size
// is what the others leave of the range's. So a range with one large tenant is cheap to count.
func (c *Census) walk(ctx context.Context, d *internalpb.Descriptor) (w walked, err error) {
	view, state, err := c.cfg.Open(proto.RangeID(d.RangeId))
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, view.Close()) }()
	if state.GetDesc().GetEpoch().GetVersion() != d.GetEpoch().GetVersion() {
		return w, nil
	}
	lower, upper := keys.DataSpan(d.Start, d.End)
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	w.sizes, w.total = sizes{}, int64(state.Bytes)
	var counted, countedBefore int64
	rows, began, skipped := 0, time.Now(), proto.SystemTenant
	for ok := it.SeekGE(lower); ok; {
		k, v := it.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			return w, err
		}
		t, n := keys.TenantOf(key), int64(len(k)+len(v))
		w.sizes[t] += n
		counted += n
		if skipped == proto.SystemTenant && w.sizes[t] >= largeBytes {
			skipped = t
			ok = it.SeekGE(keys.Data(keys.TenantPrefix(t + 1)))
		} else {
			ok = it.Next()
		}
		if rows++; rows%stepRows == 0 || counted-countedBefore >= stepBytes {
			took := time.Since(began)
			if err := (wait.Real{}).Sleep(ctx, pauseFactor*took); err != nil {
				return w, err
			}
			w.busy, began, countedBefore = w.busy+took, time.Now(), counted
		}
	}
	if w.busy += time.Since(began); skipped != proto.SystemTenant {
		w.sizes[skipped] += max(w.total-counted, 0)
	}
	return w, nil
}
