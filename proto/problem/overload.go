package problem

import (
	"fmt"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// namedTenantsMax bounds the tenants in the text of an overload.
const namedTenantsMax = 3

// ShedShare returns the part of a node's calls that is shed, from 0 to 1. o may be nil.
func ShedShare(o *vipkvpb.Overload) float64 {
	if o.GetShedPerSecond() == 0 {
		return 0
	}
	return o.ShedPerSecond / (o.ServedPerSecond + o.ShedPerSecond)
}

// OverloadText says how much an overloaded node sheds, and whose calls.
func OverloadText(n *vipkvpb.Node) string {
	o := n.Overload
	text := fmt.Sprintf("node %d is overloaded and sheds %.0f calls a second (%.0f %%)", n.Id, o.ShedPerSecond, 100*ShedShare(o))
	var tenants []string
	for _, t := range o.Tenants[:min(len(o.Tenants), namedTenantsMax)] {
		name := t.Tenant
		if name == "" {
			name = fmt.Sprint("#", t.TenantId)
		}
		tenants = append(tenants, fmt.Sprintf("%.0f of tenant %s", t.ShedPerSecond, name))
	}
	if len(tenants) > 0 {
		text += ": " + strings.Join(tenants, ", ")
	}
	return text
}

// OverloadWarnings returns the status's warnings about overloaded nodes: one for each, and then one that says what to do.
// Overload is not a Problem, because the cluster works as designed and serves its capacity.
func OverloadWarnings(nodes []*vipkvpb.Node) (warnings []string) {
	for _, n := range nodes {
		if n.Overload != nil {
			warnings = append(warnings, OverloadText(n))
		}
	}
	if len(warnings) == 0 {
		return nil
	}
	return append(warnings, "if the overload lasts, look for a hot key (vipkv range top), add nodes (vipkv capacity), "+
		"or limit a tenant (vipkv tenant quota set)")
}
