package lifecycle

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has credentials, JWTs and roles. They belong to the customer, so they follow a replacement, a recovery, and
// a restore of all tenants that keeps them.

const roleName, oldCAsMax = "reader", 4

// guardedKeys are the keys that the role may allow to read.
func guardedKeys() []string { return []string{"access/one", "access/two"} }

// pass is a credential, or a key that signs JWTs.
type pass struct {
	id               string
	credential       string
	signer           *token.Signer
	limited, revoked bool
	expiresMs        int64 // 0: never
	expired          bool
	stranded         bool // it names a CA that has ended
}

// addOldCA counts the old CA that a pairing adds, as a restore with credentials does. If the cluster can keep no further one,
// it requires that a pairing is refused and harms no credential, and returns false.
func (s *sequence) addOldCA() bool {
	if s.oldCAs++; s.oldCAs <= oldCAsMax {
		return true
	}
	s.logf("pair with too many old CAs")
	c, err := s.cluster.NewNeighbor()
	s.must(err)
	defer c.Close()
	_, err = c.Add()
	s.must(err)
	s.must(c.WaitHealthy(s.ctx, 1))
	west, err := c.Admin(s.ctx)
	s.must(err)
	err = sites.Pair(s.ctx, sites.Site{Name: "east", Admin: s.admin}, sites.Site{Name: "west", Admin: west})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "vipkv cluster authority end") {
		s.failf("a pairing with too many old CAs returns %v", err)
	}
	s.await(patience, "the end of the pairing", func() error { return s.admin.Unpair(s.ctx) })
	s.checkAccess()
	return false
}

// noteEndedCAs strands the passes of the old CAs that a restore has ended. It may do so only for lack of room, and with a warning.
func (s *sequence) noteEndedCAs(warnings []string) {
	for _, m := range regexp.MustCompile(`the old authority (\S+) has ended`).FindAllStringSubmatch(strings.Join(warnings, "\n"), -1) {
		equal(s, "whether there was no room, when "+m[0], s.oldCAs > oldCAsMax, true)
		for _, passes := range s.passes {
			for _, p := range passes {
				p.stranded = p.stranded || strings.Contains(p.credential, m[1]) || p.signer != nil && p.signer.Authority == m[1]
			}
		}
	}
}

// changeRole sets or deletes a tenant's role.
func (s *sequence) changeRole() bool {
	t := s.drawActive()
	if t.role != "" && s.oneIn(2) {
		s.logf("delete that of %v", t)
		_, err := s.admin.DeleteRole(s.ctx, t.name, roleName)
		s.must(err)
		t.role = ""
		t.settle(s.now())
	} else {
		s.setRole(t)
	}
	time.Sleep(spread)
	return s.judgeAccess(t)
}

func (s *sequence) setRole(t *tenant) {
	t.role = pick(s, guardedKeys()...)
	s.logf("the role of %v reads %s", t, t.role)
	s.must(s.admin.SetRole(s.ctx, t.name, &vipkvpb.Role{Name: roleName,
		Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte(t.role)}}}))
	t.settle(s.now())
}

// readRole returns what the cluster has in the place of state.role.
func (s *sequence) readRole(t *tenant) string {
	roles, err := s.admin.ListRoles(s.ctx, t.name)
	if s.must(err); len(roles) == 0 {
		return ""
	}
	return string(roles[0].Allow[0].Prefix)
}

// grantAccess gives a tenant a credential with all rights, one with the role, and a key for JWTs.
func (s *sequence) grantAccess() bool {
	t := s.drawActive()
	if s.logf("%v", t); t.role == "" {
		s.setRole(t)
		time.Sleep(spread)
	}
	for _, limits := range []client.CredentialLimits{{}, {Role: roleName, ValidFor: passLifetime}} {
		made, err := s.admin.CreateLimitedCredential(s.ctx, client.Owner{Tenant: t.name}, "pass", limits)
		s.must(err)
		s.passes[t.client] = append(s.passes[t.client], &pass{id: made.Info.Id, credential: made.Credential, limited: limits.Role != "",
			expiresMs: made.Info.ExpiresMs})
	}
	public, private, err := ed25519.GenerateKey(nil)
	s.must(err)
	der, err := x509.MarshalPKIXPublicKey(public)
	s.must(err)
	added, err := s.admin.AddTokenKey(s.ctx, t.name, der, "pass")
	s.must(err)
	s.passes[t.client] = append(s.passes[t.client], &pass{id: added.Key.Id, limited: true,
		signer: &token.Signer{KeyID: added.Key.Id, Authority: added.Authority, Key: private}})
	return s.judgeAccess(t)
}

func (s *sequence) drawPass(t *tenant) *pass {
	return pick(s, filter(s.passes[t.client], func(p *pass) bool { return !p.revoked })...)
}

// revokeAccess revokes up to two passes of a tenant.
func (s *sequence) revokeAccess() bool {
	t := pick(s, filter(s.inPhase(active), func(t *tenant) bool { return s.drawPass(t) != nil })...)
	if t == nil {
		return false
	}
	for range 2 {
		s.revoke(t, s.drawPass(t))
	}
	time.Sleep(spread)
	return s.judgeAccess(t)
}

// revoke does nothing if p is nil.
func (s *sequence) revoke(t *tenant, p *pass) {
	if p == nil {
		return
	}
	s.logf("revoke %s of %v", p.id, t)
	if p.revoked = true; p.signer != nil {
		s.must(s.admin.RevokeTokenKey(s.ctx, t.name, p.id))
	} else {
		s.must(s.admin.RevokeCredential(s.ctx, client.Owner{Tenant: t.name}, p.id))
	}
}

// checkAccess is judgeAccess for all tenants.
func (s *sequence) checkAccess() (found bool) {
	for _, t := range s.inPhase(active, suspended) {
		found = s.judgeAccess(t) || found
	}
	return found
}

// judgeAccess compares a tenant's lists with the model, tries each of its passes, and reports whether it has any.
func (s *sequence) judgeAccess(t *tenant) bool {
	credentials, err := s.admin.ListCredentials(s.ctx, client.Owner{Tenant: t.name})
	s.must(err)
	signers, err := s.admin.ListTokenKeys(s.ctx, t.name)
	s.must(err)
	equal(s, fmt.Sprint("the role of ", t), s.readRole(t), t.role)
	for _, p := range s.passes[t.client] {
		listed := slices.ContainsFunc(credentials, func(c *vipkvpb.Credential) bool {
			return c.Id == p.id && c.Label == "pass" && c.ExpiresMs == p.expiresMs
		}) || slices.ContainsFunc(signers, func(k *vipkvpb.TokenKey) bool { return k.Id == p.id && k.Label == "pass" })
		equal(s, fmt.Sprintf("whether %v lists %s", t, p.id), listed, !p.revoked)
		s.tryPass(t, p)
	}
	return len(s.passes[t.client]) > 0
}

// tryPass connects as a program that has nothing but the pass, so it also verifies the cluster's certificate.
func (s *sequence) tryPass(t *tenant, p *pass) {
	o := s.cluster.ClientOptions()
	var err error
	if o.Credential, o.Timeout = p.credential, patience; p.signer != nil {
		o.Credential, err = p.signer.SignFor("ada", roleName, time.Now(), 10*time.Minute)
		s.must(err)
	}
	o.Endpoints = append(o.Endpoints, s.peer...)
	c, err := client.Open(s.ctx, o)
	s.must(err)
	defer c.Close()
	for _, key := range guardedKeys() {
		what := fmt.Sprintf("the answer to %s of %v for %s", p.id, t, key)
		switch _, err := c.Get(s.ctx, []byte(key)); {
		case p.stranded:
			equal(s, fmt.Sprintf("whether %s (%v) is about the CA", what, err), strings.Contains(fmt.Sprint(err), "not in the cluster"), true)
		case p.revoked || p.expired:
			equal(s, what, status.Code(err), codes.Unauthenticated)
		case t.phase != active:
			equal(s, what, refusalOf(err), notActive)
		case p.limited && key != t.role:
			equal(s, what, status.Code(err), codes.PermissionDenied)
		default:
			equal(s, what, refusalOf(err), notFound)
		}
	}
}
