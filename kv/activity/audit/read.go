package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Cluster reads the cluster's copy of the records. *client.Admin and *Service implement it.
type Cluster interface {
	GetAuditManifest(context.Context, *vipkvpb.GetAuditManifestRequest) (*vipkvpb.AuditManifest, error)
	ReadAudit(context.Context, *vipkvpb.ReadAuditRequest) (*vipkvpb.AuditPage, error)
}

func manifest(ctx context.Context, c Cluster) ([]byte, Record, error) {
	resp, err := c.GetAuditManifest(ctx, &vipkvpb.GetAuditManifestRequest{})
	if err != nil {
		return nil, Record{}, err
	}
	m, err := Parse(resp.Line)
	return resp.Line, m, err
}

// walk passes the lines of an extent to visit, oldest first. Where lines have expired since the manifest, it calls expired, and
// continues after them (I7).
func walk(ctx context.Context, c Cluster, e Extent, visit func(*vipkvpb.AuditLine) error, expired func()) error {
	req := &vipkvpb.ReadAuditRequest{NodeId: e.Node, After: e.From - 1, Before: e.To + 1}
	for more := true; more && req.After < e.To; {
		page, err := c.ReadAudit(ctx, req)
		if gone, ok := errors.AsType[*rpcerr.BelowFloorError](err); ok && gone.FloorSeq > req.After+1 {
			expired()
			req.After = gone.FloorSeq - 1
			continue
		} else if err != nil {
			return fmt.Errorf("read the audit records of node %d: %w", e.Node, err)
		}
		if req.After == 0 && (len(page.Lines) == 0 || page.Lines[0].Position > 1) { // such a read begins at the floor
			expired()
		}
		for _, l := range page.Lines {
			if err := visit(l); err != nil {
				return err
			}
			req.After = l.Position
		}
		more = page.More
	}
	return nil
}

// Filter selects records. Each field that is set narrows the result.
type Filter struct {
	Kinds      []string
	Outcomes   []string
	Node       uint64
	Credential string
	// Tenant selects by name, also the restores and replacements that take a tenant's data. Records with one of TenantIDs,
	// or with one of Domains in place of a name (see act.Domain), match too.
	Tenant    string
	TenantIDs []uint32
	Domains   []string
	Since     time.Time
	// Until selects the records before it. A call that has ended later is listed as Started.
	Until time.Time
	// Limit is how many of the newest records are returned.
	Limit int
}

func (f Filter) request() *vipkvpb.AuditFilter {
	r := &vipkvpb.AuditFilter{Kinds: f.Kinds, Outcomes: f.Outcomes, Credential: f.Credential, Tenant: f.Tenant,
		TenantIds: f.TenantIDs, Domains: f.Domains, SinceMs: max(0, f.Since.UnixMilli())}
	if !f.Until.IsZero() {
		r.UntilMs = max(1, f.Until.UnixMilli()-1)
	}
	return r
}

// List returns the matching records of all nodes, oldest first. It omits a Started record whose outcome is known. It
// fails at a record that is not authentic.
func List(ctx context.Context, c Cluster, f Filter) (records []Record, err error) {
	_, m, err := manifest(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, e := range m.Extents {
		if f.Node != 0 && f.Node != e.Node {
			continue
		}
		found, err := listNode(ctx, c, e, f.request(), f.Limit)
		if err != nil {
			return nil, err
		}
		records = append(records, found...)
	}
	slices.Reverse(records)
	slices.SortStableFunc(records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	if f.Limit > 0 {
		records = records[max(0, len(records)-f.Limit):]
	}
	return records, nil
}

// listNode is List for one node, newest first. It applies the filter too, because an older node ignores it.
func listNode(ctx context.Context, c Cluster, e Extent, f *vipkvpb.AuditFilter, limit int) (records []Record, err error) {
	req := &vipkvpb.ReadAuditRequest{NodeId: e.Node, After: e.From - 1, Before: e.To + 1, Reverse: true, Filter: f}
	ended := map[ID]bool{}
	for more := true; more && req.Before > e.From; {
		page, err := c.ReadAudit(ctx, req)
		if err != nil {
			return nil, fmt.Errorf("read the audit records of node %d: %w", e.Node, err)
		}
		for _, l := range page.Lines {
			req.Before = l.Position
			r, err := Parse(l.Line)
			switch {
			case err != nil || !l.Authentic:
				return nil, fmt.Errorf("the record of node %d at position %d is not authentic; run `vipkv audit verify`", e.Node, l.Position)
			case r.Time.UnixMilli() < f.SinceMs:
				return records, nil
			case isLate(f, r):
				continue
			case r.Of != 0:
				ended[ID{r.Run, r.Of}] = true
			}
			if matches(f, r) && (r.Outcome != act.Started || !ended[r.ID]) {
				if records = append(records, r); len(records) == limit {
					return records, nil
				}
			}
			delete(ended, r.ID)
		}
		req.Before, more = cmp.Or(page.SearchedTo, req.Before), page.More
	}
	return records, nil
}
