package txn

import (
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
)

// receiptStripes is the number of groups into which receipts divides the tenants.
const receiptStripes = 1024

// receipts knows a timestamp above which a tenant has no receipts in a range that this store leads
// (mvcc.Env.NewestReceipt). Few requests leave a receipt, so most appends then need not look for theirs.
type receipts struct {
	// written has the newest receipt that this store has evaluated for a group of tenants. It is raised while the write
	// holds its stream's latch.
	written [receiptStripes]atomic.Uint64

	mu    sync.Mutex
	began map[proto.RangeID]reignStart
}

// reignStart is a timestamp that was taken in a reign. The writes of all earlier reigns lie below it.
type reignStart struct {
	reign
	at proto.Timestamp
}

// newest returns mvcc.Env.NewestReceipt. fresh must have been taken from the oracle after this store was found to lead the
// range in the reign.
func (r *receipts) newest(id proto.RangeID, in reign, tenant proto.TenantID, fresh proto.Timestamp) proto.Timestamp {
	r.mu.Lock()
	defer r.mu.Unlock()
	start := r.began[id]
	if start.reign != in {
		if r.began == nil || len(r.began) >= reignsMax {
			r.began = map[proto.RangeID]reignStart{}
		}
		start = reignStart{in, fresh}
		r.began[id] = start
	}
	return max(start.at, proto.Timestamp(r.written[tenant%receiptStripes].Load()))
}

// wrote notes a receipt.
func (r *receipts) wrote(tenant proto.TenantID, at proto.Timestamp) {
	raise(&r.written[tenant%receiptStripes], uint64(at))
}

// raise sets v to a value, unless it is greater already.
func raise(v *atomic.Uint64, to uint64) {
	for old := v.Load(); old < to && !v.CompareAndSwap(old, to); old = v.Load() {
	}
}
