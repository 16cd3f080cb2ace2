package admin

import (
	"github.com/vipkv/vipkv/kv/tenant/expiry"
	"github.com/vipkv/vipkv/proto/problem"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (a *Admin) expiring() *expiry.Findings {
	if a.Expiry == nil {
		return new(expiry.Findings)
	}
	return a.Expiry.Findings()
}

// addExpiring adds the credentials that need to be replaced to a status.
func (a *Admin) addExpiring(s *vipkvpb.StatusResponse) {
	for _, c := range a.expiring().First {
		described := credentialOf(c.CredentialInfo)
		described.NeedsReplacement = true
		s.ExpiringCredentials = append(s.ExpiringCredentials, &vipkvpb.ExpiringCredential{Tenant: c.Tenant, Credential: described})
	}
	if len(s.ExpiringCredentials) > 0 {
		s.Warnings = append(s.Warnings, problem.ExpiryWarning(s.ExpiringCredentials))
	}
}
