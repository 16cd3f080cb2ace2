package member

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// safePoints are the safe points of all tenants at one timestamp.
type safePoints struct {
	usual proto.Timestamp // the safe point of all tenants that are not in held
	held  []heldTenant    // in the order of the tenants' ids
	// holds are the backups' holds that have not expired. Unlike barriers, they split no range.
	holds []*internalpb.HoldRecord
}

// heldTenant is a tenant with a barrier below the usual safe point.
type heldTenant struct {
	id   proto.TenantID
	safe proto.Timestamp
}

// safePoints reads the barriers of all tenants. It returns the safe points at the timestamp now, which must have been
// taken from the oracle before the call (see mvcc.SafePoint).
func (c *collector) safePoints(ctx context.Context, now proto.Timestamp) (safePoints, error) {
	history := c.history.Milliseconds()
	s := safePoints{usual: mvcc.SafePoint(now, history, nil)}
	items, err := c.system.Scan(ctx, mvcc.BarriersPrefix)
	if err != nil {
		return s, err
	}
	for _, item := range items {
		if strings.HasPrefix(item.Key, mvcc.HoldsPrefix) {
			hold := &internalpb.HoldRecord{}
			if err := gproto.Unmarshal(item.Value, hold); err != nil {
				return s, fmt.Errorf("decode %s: %w", item.Key, err)
			}
			if hold.ExpiresMs > now.Physical() {
				s.holds = append(s.holds, hold)
			}
			continue
		}
		record := &internalpb.BarriersRecord{}
		if err := gproto.Unmarshal(item.Value, record); err != nil {
			return s, fmt.Errorf("decode %s: %w", item.Key, err)
		}
		if safe := mvcc.TenantSafePoint(now, history, record); safe < s.usual {
			s.held = append(s.held, heldTenant{proto.TenantID(record.Tenant), safe})
		}
	}
	return s, nil
}

// forRange returns the safe point for a range, which is the lowest safe point of the tenants in its span. One tenant's
// barrier therefore also delays garbage collection for the other tenants in the range. In that case the caller should
// split the range at splitKey, which is the start or end of a held tenant's keys. Otherwise splitKey is nil.
func (s safePoints) forRange(d *internalpb.Descriptor) (safe proto.Timestamp, splitKey []byte) {
	safe = s.usual
	for _, hold := range s.holds {
		if holdsRange(hold, d) {
			safe = min(safe, proto.Timestamp(hold.At))
		}
	}
	var borders [][]byte
	for _, t := range s.held {
		if _, _, ok := keys.Clip(t.id, d.Start, d.End); !ok {
			continue
		}
		safe = min(safe, t.safe)
		start, end := keys.TenantSpan(t.id)
		for _, key := range [][]byte{start, end} {
			if keys.Within(key, d.Start, d.End) && !bytes.Equal(key, d.Start) {
				borders = append(borders, key)
			}
		}
	}
	if len(borders) == 0 {
		return safe, nil
	}
	return safe, borders[len(borders)/2]
}

// holdsRange reports whether a range has keys that a hold protects. A hold for all tenants spares the system range.
func holdsRange(hold *internalpb.HoldRecord, d *internalpb.Descriptor) bool {
	inRange := func(t uint32) bool {
		_, _, ok := keys.Clip(proto.TenantID(t), d.Start, d.End)
		return ok
	}
	if len(hold.Tenants) == 0 {
		return !inRange(uint32(proto.SystemTenant))
	}
	return slices.ContainsFunc(hold.Tenants, inRange)
}
