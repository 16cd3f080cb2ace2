package lifecycle

import (
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// passLifetime outlasts every sequence. Each copy of a pass must keep its expiry.
const passLifetime = 30 * 24 * time.Hour

// briefPass returns a credential that expires soon. It is not among the tenant's passes, and takes no draw.
func (s *sequence) briefPass(t *tenant, valid time.Duration) *pass {
	s.logf("a credential of %v for %v", t, valid)
	made, err := s.admin.CreateLimitedCredential(s.ctx, client.Owner{Tenant: t.name}, "brief", client.CredentialLimits{ValidFor: valid})
	s.must(err)
	return &pass{id: made.Info.Id, credential: made.Credential}
}

// expireCredential lets a credential expire while it is in use. It must then be refused, but stay in the list.
func (s *sequence) expireCredential() bool {
	const valid = 10 * time.Second
	t := s.drawActive()
	p := s.briefPass(t, valid)
	s.tryPass(t, p)
	time.Sleep(valid + spread)
	p.expired = true
	s.tryPass(t, p)
	list, err := s.admin.ListCredentials(s.ctx, client.Owner{Tenant: t.name})
	s.must(err)
	equal(s, "whether the expired credential is listed", slices.ContainsFunc(list, func(c *vipkvpb.Credential) bool { return c.Id == p.id }), true)
	return true
}
