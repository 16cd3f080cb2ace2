package admission

import (
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair/shed"
)

// answerDiscount is how many bytes of an answer cost as much as one byte of a write, which is logged and replicated.
const answerDiscount = 4

// answerSizes predicts the load of one method's reads from each tenant's last answers. An entry has a tenant in its upper
// half, and a moving average in its lower half. Only a large answer takes an entry from another tenant.
type answerSizes [256]atomic.Uint64

// predict returns the fair.Caller.Bytes of the tenant's next read.
func (a *answerSizes) predict(t proto.TenantID) int {
	if entry := a[uint8(t)].Load(); entry>>32 == uint64(t) {
		return int(uint32(entry))
	}
	return 0
}

// observe adds an answer of n bytes. Of concurrent ones, some may be left out.
func (a *answerSizes) observe(t proto.TenantID, n int) {
	if old, n := a.predict(t), n/answerDiscount; n >= shed.LargeBytes || old >= shed.LargeBytes/4 {
		a[uint8(t)].Store(uint64(t)<<32 | uint64(3*old+n)/4)
	}
}
