package audit

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/act"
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

// walk passes the lines of an extent to visit, until that returns false.
func walk(ctx context.Context, c Cluster, e Extent, reverse bool, visit func(*vipkvpb.AuditLine) bool) error {
	req := &vipkvpb.ReadAuditRequest{NodeId: e.Node, After: e.From - 1, Before: e.To + 1, Reverse: reverse}
	for more := true; more && req.After+1 < req.Before; {
		page, err := c.ReadAudit(ctx, req)
		if err != nil {
			return fmt.Errorf("read the audit records of node %d: %w", e.Node, err)
		}
		for _, l := range page.Lines {
			if !visit(l) {
				return nil
			}
			if reverse {
				req.Before = l.Position
			} else {
				req.After = l.Position
			}
		}
		more = page.More
	}
	return nil
}

// Export writes a signed manifest, and then the records that it names, node by node. It returns their number.
func Export(ctx context.Context, c Cluster, w io.Writer) (records int, err error) {
	line, m, err := manifest(ctx, c)
	if err != nil {
		return 0, err
	}
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "%s\n", line) // Flush returns the error
	for _, e := range m.Extents {
		err := walk(ctx, c, e, false, func(l *vipkvpb.AuditLine) bool {
			records++
			_, err := fmt.Fprintf(out, "%s\n", l.Line)
			return err == nil
		})
		if err != nil {
			return records, err
		}
	}
	return records, out.Flush()
}

// Filter selects records. Each field that is set narrows the result.
type Filter struct {
	Kinds      []string
	Node       uint64
	Credential string
	// Tenant selects by name, also the restores and replacements that take a tenant's data. Records with one of TenantIDs,
	// or with one of Domains in place of a name (see act.Domain), match too.
	Tenant    string
	TenantIDs []uint32
	Domains   []string
	Since     time.Time
	// Limit is how many of the newest records are returned.
	Limit int
}

func (f Filter) matches(r Record) bool {
	return (len(f.Kinds) == 0 || slices.Contains(f.Kinds, string(r.Kind))) &&
		(f.Credential == "" || f.Credential == r.Credential) &&
		(f.Tenant == "" || f.concerns(r))
}

func (f Filter) concerns(r Record) bool {
	return f.Tenant == r.Tenant || f.Tenant == r.Details["origin.tenant"] || f.Tenant == r.Details["by"] ||
		slices.Contains(f.TenantIDs, r.TenantID) || slices.Contains(f.Domains, r.Tenant)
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
		found, ended, forged := 0, map[ID]bool{}, uint64(0)
		err := walk(ctx, c, e, true, func(l *vipkvpb.AuditLine) bool {
			r, err := Parse(l.Line)
			if err != nil || !l.Authentic {
				forged = l.Position
			}
			if forged != 0 || r.Time.Before(f.Since) {
				return false
			}
			if r.Of != 0 {
				ended[ID{r.Run, r.Of}] = true
			}
			if f.matches(r) && (r.Outcome != act.Started || !ended[r.ID]) {
				records, found = append(records, r), found+1
			}
			delete(ended, r.ID)
			return f.Limit == 0 || found < f.Limit
		})
		if err != nil {
			return nil, err
		}
		if forged != 0 {
			return nil, fmt.Errorf("the record of node %d at position %d is not authentic; run `vipkv audit verify`", e.Node, forged)
		}
	}
	slices.Reverse(records)
	slices.SortStableFunc(records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	if f.Limit > 0 {
		records = records[max(0, len(records)-f.Limit):]
	}
	return records, nil
}
