package audit

import (
	"encoding/json"
	"strconv"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ungroup serves the List of 0.6.0, which reads backwards without a filter. That program does not know Record.Tenants, so its
// search for a tenant would silently miss those records. ungroup adds a derived line for each of their tenants, and ends the
// page early if it grows too large. Exports and verifications read forwards, and get only the stored lines.
func ungroup(page *vipkvpb.AuditPage) (*vipkvpb.AuditPage, error) {
	out, added := &vipkvpb.AuditPage{More: page.More}, 0
	for _, l := range page.Lines {
		if added >= fileBytes {
			out.More = true
			break
		}
		out.Lines = append(out.Lines, l)
		sum, err := Parse(l.Line)
		if err != nil || !l.Authentic { // the caller reports it
			continue
		}
		for _, label := range sum.Tenants {
			line, err := json.Marshal(sum.about(label))
			if err != nil {
				return nil, err
			}
			out.Lines = append(out.Lines, &vipkvpb.AuditLine{Line: line, Authentic: true, Position: l.Position, Derived: true})
			added += len(line)
		}
	}
	return out, nil
}

// about returns what a sum says about one of its Tenants. It has no MAC, so it cannot pass for a stored record.
func (r Record) about(label string) Record {
	r.Tenant, r.Tenants, r.Repeats, r.Prev, r.MAC = label, nil, 0, "", ""
	digits, isID := strings.CutPrefix(label, "#")
	if id, err := strconv.ParseUint(digits, 10, 32); isID && err == nil {
		r.Tenant, r.TenantID = "", uint32(id)
	}
	return r
}
