package quota

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A consumer that works off a full tenant must be able to save its position. So a cursor does not count as new data, and
// is charged to the allowance for markers. The gateway then checks that the cursor is registered, which bounds the
// number of such keys.

// cursorBytesMax is the size of the largest token of a watch, rounded up.
const cursorBytesMax = 17 << 10

// savesCursor reports whether a mutation of a Commit saves the position of a consumer.
func savesCursor(r *vipkvpb.CommitRequest, m *vipkvpb.Mutation) bool {
	return len(r.Cursor) > 0 && bytes.Equal(m.GetKey(), r.Cursor) && len(m.GetValue()) <= cursorBytesMax
}

// CheckStorage returns a *rpcerr.QuotaFullError if a tenant with a call in progress is at its storage quota.
func (l *Limiter) CheckStorage(t proto.TenantID) error {
	stored := (*l.full.Load())[uint32(t)]
	if stored == 0 {
		return nil
	}
	call := Call{account: l.account(t)}
	if limit := call.quota().GetStorageBytes(); limit != 0 && stored >= limit {
		return &rpcerr.QuotaFullError{QuotaFull: &vipkvpb.QuotaFull{StoredBytes: stored, LimitBytes: limit}}
	}
	return nil
}
