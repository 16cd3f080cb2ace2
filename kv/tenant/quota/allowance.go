package quota

import (
	"maps"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A tenant at its storage quota must be able to delete. But a deletion stores a marker, even if the key does not exist,
// and a barrier keeps markers for days. So a full tenant has an allowance for markers on each node. It starts at the
// tenant's stored bytes, which is enough to delete each key once, and then grows only slowly.

const (
	// markerOverheadBytes is what a marker counts besides its name. Each stored key or record has more.
	markerOverheadBytes = 32
	markerBytesPerSec   = 1 << 10
)

// markerBytes returns the size of the markers that a request without new data may store. DeleteRange counts nothing,
// because it deletes only keys that exist.
func markerBytes(request any) (n int) {
	switch r := request.(type) {
	case *vipkvpb.DeleteRequest:
		return markerOverheadBytes + len(r.Key)
	case *vipkvpb.CommitRequest:
		for _, m := range r.Mutations {
			n += markerOverheadBytes + len(m.GetKey())
			if savesCursor(r, m) {
				n += len(m.Value)
			}
		}
	case *vipkvpb.RedactRequest:
		return markerOverheadBytes + len(r.Stream)
	case *vipkvpb.TruncateRequest:
		return markerOverheadBytes + len(r.Stream)
	case *vipkvpb.DeleteStreamRequest:
		return markerOverheadBytes + len(r.Stream)
	case *vipkvpb.RetainRequest:
		return markerOverheadBytes + len(r.Stream)
	case *vipkvpb.SetStateRequest: // the row that recognises a retry
		return markerOverheadBytes + len(r.Stream)
	}
	return n
}

// allowances has the allowance of each full tenant that has deleted something. The zero value is empty.
type allowances struct {
	mu       sync.Mutex
	byTenant map[proto.TenantID]*allowance
}

type allowance struct {
	bytes    float64 // negative: a debt
	filledAt time.Time
}

// take takes n bytes from the allowance of a full tenant. It returns a *rpcerr.ThrottledError if that is in debt.
func (s *allowances) take(t proto.TenantID, stored uint64, n int) error {
	if n == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a, now := s.byTenant[t], time.Now()
	if a == nil {
		if s.byTenant == nil {
			s.byTenant = map[proto.TenantID]*allowance{}
		}
		a = &allowance{bytes: float64(stored), filledAt: now}
		s.byTenant[t] = a
	}
	a.bytes, a.filledAt = a.bytes+markerBytesPerSec*now.Sub(a.filledAt).Seconds(), now
	if a.bytes < 0 {
		return rpcerr.Throttled("the tenant is at its storage quota, and has deleted more keys than it stores; "+
			"deleting a span of keys is not limited", time.Duration(-a.bytes/markerBytesPerSec*float64(time.Second))+time.Millisecond)
	}
	a.bytes -= float64(n)
	return nil
}

// keepOnly forgets the tenants that are no longer full.
func (s *allowances) keepOnly(full map[uint32]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byTenant, func(t proto.TenantID, _ *allowance) bool { return full[uint32(t)] == 0 })
}
