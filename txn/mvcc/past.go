package mvcc

import (
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// parseHistory parses an internal request for barriers, holds, closed timestamps or rounds. It passes other requests to
// parseErasure.
func (c *Command) parseHistory() error {
	switch r := c.Message.(type) {
	case *internalpb.TenantBarriersRequest:
		return c.barriers(r)
	case *internalpb.TenantHoldsRequest:
		return c.holds(r)
	case *internalpb.CloseTimestampRequest:
		return c.closeTimestamp(r)
	case *internalpb.RoundRequest:
		return c.round(r)
	}
	return c.parseErasure()
}

// closeTimestamp makes the command a read of all plain keys of the tenant at a fresh timestamp. Like a Scan, the read
// waits for all writes that may have a smaller timestamp. Instead of data, it returns its timestamp and a log index
// that covers these writes. The sender sets Route.
//
// The confirmation of a fence also reads the tenant's streams, and waits for the transactions that may take another timestamp.
func (c *Command) closeTimestamp(r *internalpb.CloseTimestampRequest) error {
	start, end := plainSpan(c.Tenant, nil, nil)
	c.Kind, c.Spans = KindSnapshot, []Span{{Start: start, End: end}}
	c.PointRead, c.NeedsNoSealer = true, true
	if r.Fence {
		c.Spans[0].End = keys.Replicated(c.Tenant, keys.SpaceStreams+1, nil)
	}
	c.run = func(e *eval) (gproto.Message, error) {
		if r.Fence {
			if err := e.checkNoLateCommit(); err != nil {
				return nil, err
			}
		}
		return &internalpb.ClosedTimestamp{
			At: uint64(e.Now), Index: e.Applied, Start: e.Start, End: e.End, RangeId: uint64(e.Range)}, nil
	}
	return nil
}
