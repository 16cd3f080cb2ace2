package sites

import (
	"fmt"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// List returns the names of some tenants for a message.
func List(n *vipkvpb.TenantNames) string {
	text := strings.Join(n.GetNames(), ", ")
	if more := int(n.GetCount()) - len(n.GetNames()); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// Unprotected returns a sentence for each cluster of a pair that has tenants without a standby. s may be nil.
func Unprotected(s *vipkvpb.StandbySummary) (lines []string) {
	add := func(site string, names *vipkvpb.TenantNames) {
		if names.GetCount() > 0 {
			lines = append(lines, fmt.Sprintf("only on %s, without a standby: %s", site, List(names)))
		}
	}
	add(s.GetName(), s.GetReadiness().GetUnprotected())
	add(s.GetPeer(), s.GetReadiness().GetPeerUnprotected())
	return lines
}
