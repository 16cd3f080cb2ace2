package problem

import (
	"fmt"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ExpiryText names a credential that needs to be replaced, and its expiry.
func ExpiryText(e *vipkvpb.ExpiringCredential) string {
	c := e.GetCredential()
	name := "credential " + c.GetId()
	if c.GetLabel() != "" {
		name += fmt.Sprintf(" (%q)", c.Label)
	}
	owner := "an operator"
	if e.Tenant != "" {
		owner = "tenant " + e.Tenant
	}
	return fmt.Sprintf("%s of %s is still in use, but is valid only until %s", name, owner,
		time.UnixMilli(c.GetExpiresMs()).UTC().Format(time.RFC3339))
}

// ExpiryWarning returns the status's one warning about such credentials, or "" if there are none.
func ExpiryWarning(list []*vipkvpb.ExpiringCredential) string {
	switch len(list) {
	case 0:
		return ""
	case 1:
		return ExpiryText(list[0]) + "; vipkv doctor says how to replace it"
	}
	return fmt.Sprintf("%s; vipkv doctor lists %d more", ExpiryText(list[0]), len(list)-1)
}
