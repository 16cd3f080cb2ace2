package mvcc

import (
	gproto "google.golang.org/protobuf/proto"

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
		return c.closeTimestamp()
	case *internalpb.RoundRequest:
		return c.round(r)
	}
	return c.parseErasure()
}

// closeTimestamp makes the command a read of all plain keys of the tenant at a fresh timestamp. Like a Scan, the read
// waits for all writes that may have a smaller timestamp. Instead of data, it returns its timestamp and a log index
// that covers these writes. The sender sets Route.
func (c *Command) closeTimestamp() error {
	start, end := plainSpan(c.Tenant, nil, nil)
	c.Kind, c.Spans = KindSnapshot, []Span{{Start: start, End: end}}
	c.PointRead, c.NeedsNoSealer = true, true
	c.run = func(e *eval) (gproto.Message, error) {
		return &internalpb.ClosedTimestamp{
			At: uint64(e.Now), Index: e.Applied, Start: e.Start, End: e.End, RangeId: uint64(e.Range)}, nil
	}
	return nil
}
