package doctor

import (
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// checkCredentials reports each credential that is in use near its expiry, in place of the note with the status's summary.
func (r *Report) checkCredentials(expiring []*vipkvpb.ExpiringCredential) {
	found, summary := r.check("credentials"), problem.ExpiryWarning(expiring)
	r.Notes = slices.DeleteFunc(r.Notes, func(note string) bool { return note == summary })
	for _, e := range expiring {
		create, revoke := "vipkv cluster credential create", "vipkv cluster credential revoke"
		if e.Tenant != "" {
			create, revoke = "vipkv tenant credential create "+e.Tenant, "vipkv tenant credential revoke "+e.Tenant
		}
		if role := e.Credential.GetRole(); role != "" {
			create += " --role " + role
		}
		found(fmt.Sprintf("Give its programs a new one from `%s --expires DURATION`. Then run `%s %s`.", create, revoke, e.Credential.GetId()),
			"%s", problem.ExpiryText(e))
	}
}
