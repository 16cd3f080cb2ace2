package tenant_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	pb "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// reader returns the role "r", which may read the keys with a prefix.
func reader(prefix string) *vipkvpb.Role {
	return &vipkvpb.Role{Name: "r", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte(prefix)}}}
}

func (f *fixture) limited(ctx context.Context, owner proto.TenantID, role string, valid time.Duration) tenant.Credential {
	c, _, err := f.registry.CreateLimitedCredential(ctx, owner, "", tenant.Limits{Role: role, ValidMs: valid.Milliseconds()})
	check(err)
	return c
}

func (f *fixture) signer(ctx context.Context, owner proto.TenantID) token.Signer {
	public, private, err := ed25519.GenerateKey(nil)
	check(err)
	key, authority, err := f.registry.AddTokenKey(ctx, owner, must(x509.MarshalPKIXPublicKey(public)), "")
	check(err)
	return token.Signer{KeyID: key.Id, Authority: authority, Key: private}
}

// getCode returns the code with which a node would answer a Get of the key.
func getCode(ctx context.Context, auth *tenant.Authenticator, text, key string) codes.Code {
	const method = vipkvpb.KV_Get_FullMethodName
	p, err := auth.Authenticate(ctx, text)
	if err == nil {
		err = authz.Rules()[method].CheckRequest(p, method, &vipkvpb.GetRequest{Key: []byte(key)})
	}
	return status.Code(rpcerr.Encode(err))
}

// Each kind of change holds after 5 seconds, or after 30 seconds on a node that is cut off.
func TestChangesHoldInTime(t *testing.T) {
	type change func(ctx context.Context, r *tenant.Registry, keyID string) error
	inactive := status.Code(rpcerr.Encode(&rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{}}))
	for name, c := range map[string]struct {
		change            change
		credential, token codes.Code
	}{
		"role changed": {func(ctx context.Context, r *tenant.Registry, _ string) error {
			return r.SetRole(ctx, 1, reader("b"))
		}, codes.PermissionDenied, codes.PermissionDenied},
		"role deleted": {func(ctx context.Context, r *tenant.Registry, _ string) error {
			_, err := r.DeleteRole(ctx, 1, "r")
			return err
		}, codes.PermissionDenied, codes.PermissionDenied},
		"key revoked": {func(ctx context.Context, r *tenant.Registry, keyID string) error {
			return r.RevokeTokenKey(ctx, 1, keyID)
		}, codes.OK, codes.Unauthenticated},
		"tenant suspended": {func(ctx context.Context, r *tenant.Registry, _ string) error {
			_, err := r.Suspend(ctx, "acme")
			return err
		}, inactive, inactive},
	} {
		for _, cutOff := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				f, ctx := newFixture(t, nil), t.Context()
				away := f.canHang()
				f.run(t)
				f.create(t, "acme")
				check(f.registry.SetRole(ctx, 1, reader("a")))
				signer := f.signer(ctx, 1)
				want := map[string]codes.Code{f.limited(ctx, 1, "r", 0).Reveal(): c.credential,
					must(signer.Sign("r", time.Now(), token.LifetimeMax)): c.token}
				for text := range want {
					if code := getCode(ctx, f.auth, text, "a"); code != codes.OK {
						t.Fatalf("%s: before: %v", name, code)
					}
				}
				check(c.change(ctx, f.registry, signer.KeyID))
				if away.Store(cutOff); cutOff {
					time.Sleep(25 * time.Second)
				}
				time.Sleep(5 * time.Second)
				for text, code := range want {
					if got := getCode(ctx, f.auth, text, "a"); cutOff && got == codes.OK || !cutOff && got != code {
						t.Errorf("%s, cut off %v: %.6s gets %v", name, cutOff, text, got)
					}
				}
				time.Sleep(5 * time.Second) // the lookups end
			})
		}
	}
}

// A cached credential or token ends at its time, without a read of the system range.
func TestExpiry(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	f.create(t, "acme")
	check(f.registry.SetRole(ctx, 1, reader("")))
	texts := []string{f.limited(ctx, 1, "", time.Minute).Reveal(), f.limited(ctx, 0, "viewer", time.Minute).Reveal(),
		must(f.signer(ctx, 1).Sign("r", f.clock(), time.Minute))}
	f.advance(t, time.Minute-time.Millisecond)
	for _, text := range texts {
		must(f.auth.Authenticate(ctx, text))
	}
	f.advance(t, time.Millisecond)
	for _, text := range texts {
		p, err, cached := f.auth.AuthenticateCached(text)
		if !cached || p != (authz.Principal{}) || status.Code(err) != codes.Unauthenticated ||
			!strings.Contains(err.Error(), "expired at 2001-09-09T01:47:40Z") {
			t.Errorf("%v, %v, cached: %v", p, err, cached)
		}
	}
}

// Changes of one tenant, also concurrent ones, leave the cached credentials of other tenants valid.
func TestChangeInvalidatesOnlyItsTenant(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	f.create(t, "busy")
	_, quiet := f.create(t, "quiet")
	admin := must(f.registry.BootstrapAdmin(ctx))
	must(f.auth.Authenticate(ctx, quiet.Reveal()))
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			check(f.registry.SetRole(ctx, 1, reader("")))
			check(f.registry.RevokeCredential(ctx, 1, f.limited(ctx, 1, "r", 0).KeyID(), admin.KeyID()))
			check(f.registry.RevokeTokenKey(ctx, 1, f.signer(ctx, 1).KeyID))
		})
	}
	wg.Wait()
	must(f.registry.Delete(ctx, "busy"))
	f.advance(t, time.Second)
	if _, err, cached := f.auth.AuthenticateCached(quiet.Reveal()); !cached || err != nil {
		t.Errorf("cached: %v, %v", cached, err)
	}
}

// After a poll, a node's answers equal the records, however changes, polls and other writers of the revision mix.
func TestInvalidationAgainstTheRecords(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	var texts, prefixes [3]string
	for i := range texts {
		record, _ := f.create(t, fmt.Sprint("t", i))
		prefixes[i] = "a"
		check(f.registry.SetRole(ctx, proto.TenantID(record.Id), reader("a")))
		texts[i] = f.limited(ctx, proto.TenantID(record.Id), "r", 0).Reveal()
	}
	overflowed := false
	rapid.Check(t, func(rt *rapid.T) {
		for range 20 {
			i, prefix := rapid.IntRange(0, 2).Draw(rt, "tenant"), rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "prefix")
			switch rapid.SampledFrom([]string{"set", "set", "use", "use", "poll", "unnamed", "reseal", "flood"}).Draw(rt, "step") {
			case "set":
				prefixes[i] = prefix
				check(f.registry.SetRole(ctx, proto.TenantID(i+1), reader(prefix)))
			case "unnamed": // a change that does not name its tenant
				prefixes[i] = prefix
				check(f.kv.Commit(ctx, nil, []tenant.Mutation{{Key: "auth/revision", Value: []byte{1}},
					{Key: fmt.Sprintf("tenant/role/%010d/r", i+1), Value: must(pb.Marshal(reader(prefix)))}}))
			case "reseal": // a new version with the same value
				value, _, _, err := f.kv.Get(ctx, "auth/revision")
				check(errors.Join(err, f.kv.Commit(ctx, nil, []tenant.Mutation{{Key: "auth/revision", Value: value}})))
			case "flood": // a change drops out of the list
				if !overflowed {
					f.advance(t, time.Second)
					getCode(ctx, f.auth, texts[0], "a")
					overflowed, prefixes[0] = true, map[string]string{"a": "b", "b": "a"}[prefixes[0]]
					check(f.registry.SetRole(ctx, 1, reader(prefixes[0])))
					for range 520 {
						check(f.registry.SetRole(ctx, 2, reader(prefixes[1])))
					}
					i = 0
				}
				fallthrough
			case "use":
				f.advance(t, time.Second)
				if code := getCode(ctx, f.auth, texts[i], prefix); (code == codes.OK) != (prefix == prefixes[i]) {
					rt.Fatalf("the role allows %s, and a get of %s has the code %v", prefixes[i], prefix, code)
				}
			case "poll":
				f.advance(t, time.Second)
			}
		}
	})
}

// The cache holds the credentials of tens of thousands of active tenants.
func TestCacheHoldsManyCredentials(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: makes 30,000 credentials")
	}
	f, ctx := newFixture(t, nil), t.Context()
	texts := make([]string, 30_000)
	for i := range texts {
		texts[i] = must(f.registry.BootstrapAdmin(ctx)).Reveal()
		must(f.auth.Authenticate(ctx, texts[i]))
	}
	for i, text := range texts {
		if _, err, cached := f.auth.AuthenticateCached(text); !cached || err != nil {
			t.Fatalf("credential %d: cached: %v, %v", i, cached, err)
		}
	}
}

// Once a token key is cached, neither new tokens nor forged ones read the system range, and their cache is bounded.
func TestTokensCostNoReads(t *testing.T) {
	f, ctx := newFixture(t, func(c *tenant.AuthConfig) { c.EntriesMax = 10 }), t.Context()
	f.create(t, "acme")
	check(f.registry.SetRole(ctx, 1, reader("")))
	signer, forger := f.signer(ctx, 1), f.signer(ctx, 1)
	must(f.auth.Authenticate(ctx, must(signer.Sign("r", f.clock(), time.Minute))))
	var reads atomic.Int32
	f.kv.Before = func(context.Context, string, string) error {
		reads.Add(1)
		return nil
	}
	var good []string
	for i := range 50 {
		good = append(good, must(signer.Sign("r", f.clock(), time.Duration(i+1)*time.Second)))
		want := map[string]codes.Code{good[i]: codes.OK,
			must(signer.Sign(fmt.Sprint("r", i), f.clock(), time.Minute)): codes.PermissionDenied}
		for _, forger.KeyID = range []string{signer.KeyID, fmt.Sprintf("%012d", i)} {
			want[must(forger.Sign("r", f.clock(), time.Minute))] = codes.Unauthenticated
		}
		for text, code := range want {
			if got := getCode(ctx, f.auth, text, "a"); got != code {
				t.Fatalf("%v, want %v", got, code)
			}
		}
	}
	kept := 0
	for _, text := range good {
		if _, _, cached := f.auth.AuthenticateCached(text); cached {
			kept++
		}
	}
	if reads.Load() != 0 || kept == 0 || kept > 10 {
		t.Errorf("%d reads, %d cached tokens", reads.Load(), kept)
	}
}

// A node without conversations would refuse all tokens of a tenant that has a role with the action member.
func TestMemberActionWaitsForItsGate(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	f.create(t, "acme")
	old := must(tenant.NewRegistry(tenant.RegistryConfig{KV: f.kv, Service: f.keys, RootKey: f.keys.Active(),
		Pepper: f.keys.Pepper(), Fingerprint: ownAuthority, ClusterVersion: version.Fixed(version.Members - 1)}))
	role := reader("")
	check(old.SetRole(ctx, 1, role))
	role.Deny = []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_MEMBER}}
	if _, closed := errors.AsType[*version.ClosedError](old.SetRole(ctx, 1, role)); !closed {
		t.Error("the role was stored")
	}
	check(f.registry.SetRole(ctx, 1, role))
}

// Before the gate opens, nothing is stored that a node of the first version would misread.
func TestPermissionsWaitForTheirGate(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	f.create(t, "acme")
	old := must(tenant.NewRegistry(tenant.RegistryConfig{KV: f.kv, Service: f.keys, RootKey: f.keys.Active(),
		Pepper: f.keys.Pepper(), Fingerprint: ownAuthority, ClusterVersion: version.Fixed(version.Permissions - 1)}))
	_, _, expiring := old.CreateLimitedCredential(ctx, 1, "", tenant.Limits{ValidMs: 1})
	_, _, viewer := old.CreateLimitedCredential(ctx, 0, "", tenant.Limits{Role: "viewer"})
	_, _, key := old.AddTokenKey(ctx, 1, must(x509.MarshalPKIXPublicKey(make(ed25519.PublicKey, 32))), "")
	for _, err := range []error{expiring, viewer, key, old.SetRole(ctx, 1, reader(""))} {
		if _, closed := errors.AsType[*version.ClosedError](err); !closed {
			t.Errorf("got %v", err)
		}
	}
	must(old.Suspend(ctx, "acme"))
	if value, _, _, _ := f.kv.Get(ctx, "auth/revision"); string(value) != "\x01" {
		t.Errorf("the revision is %q", value)
	}
	// Such a node knows two roles, and refuses all others (I7).
	check(f.registry.SetRole(ctx, 1, reader("")))
	for _, c := range []tenant.Credential{f.limited(ctx, 1, "r", 0), f.limited(ctx, 1, "", time.Hour),
		f.limited(ctx, 0, "admin", time.Hour), f.limited(ctx, 0, "backup", 0)} {
		value, _, _, err := f.kv.Get(ctx, "apikey/"+c.KeyID())
		record := new(internalpb.ApiKeyRecord)
		if check(errors.Join(err, pb.Unmarshal(value, record))); record.Role == "tenant" || record.Role == "admin" {
			t.Errorf("%v", record)
		}
	}
}

// An admin credential that never expires always remains (I6).
func TestExpiringAdminCannotRevokeALastingOne(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	lasting, expiring := must(f.registry.BootstrapAdmin(ctx)), f.limited(ctx, 0, "", time.Hour)
	if err := f.registry.RevokeCredential(ctx, 0, lasting.KeyID(), expiring.KeyID()); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("got %v", err)
	}
	check(f.registry.RevokeCredential(ctx, 0, f.limited(ctx, 0, "viewer", 0).KeyID(), expiring.KeyID()))
	check(f.registry.RevokeCredential(ctx, 0, expiring.KeyID(), lasting.KeyID()))
}

func TestPermissionsRefuseBadInput(t *testing.T) {
	f, ctx := newFixture(t, nil), t.Context()
	f.create(t, "acme")
	f.create(t, "other")
	var signer token.Signer
	for range tenant.TokenKeysMax {
		signer = f.signer(ctx, 1)
	}
	for i := range tenant.RolesMax {
		check(f.registry.SetRole(ctx, 1, &vipkvpb.Role{Name: fmt.Sprint(i)}))
	}
	limited := func(owner proto.TenantID, limits tenant.Limits) error {
		_, _, err := f.registry.CreateLimitedCredential(ctx, owner, "", limits)
		return err
	}
	add := func(der []byte) error {
		_, _, err := f.registry.AddTokenKey(ctx, 1, der, "")
		return err
	}
	for i, c := range []struct {
		err  error
		want string // empty: no error
	}{
		{f.registry.SetRole(ctx, 2, nil), "its name must be"},
		{f.registry.SetRole(ctx, 2, &vipkvpb.Role{Name: "a/b"}), "its name must be"},
		{f.registry.SetRole(ctx, 2, &vipkvpb.Role{Name: "r", Deny: []*vipkvpb.Grant{{}}}), "not a known action"},
		{f.registry.SetRole(ctx, 1, reader("")), "number of roles"},
		{f.registry.SetRole(ctx, 1, &vipkvpb.Role{Name: "0"}), ""},
		{limited(2, tenant.Limits{Role: "0"}), "no role"},
		{limited(2, tenant.Limits{Role: "admin"}), "no role"},
		{limited(0, tenant.Limits{Role: "tenant"}), "viewer, backup or admin"},
		{limited(1, tenant.Limits{ValidMs: -1}), "100 years"},
		{limited(1, tenant.Limits{ValidMs: 1 << 62}), "100 years"},
		{add([]byte("key")), "not a public key"},
		{add(must(x509.MarshalPKIXPublicKey(make(ed25519.PublicKey, 32)))), "number of token keys"},
		{add(must(x509.MarshalPKIXPublicKey(signer.Key.Public()))), ""},
		{f.registry.RevokeTokenKey(ctx, 2, signer.KeyID), "no token key"},
		{f.registry.RevokeTokenKey(ctx, 1, ""), "letters or digits"},
	} {
		if (c.err == nil) != (c.want == "") || c.err != nil && !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("case %d: %v, want %q", i, c.err, c.want)
		}
	}
}

func TestDeletedTenantLeavesNoPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ctx := newFixture(t, nil), t.Context()
		list := func() (keys []string) {
			for _, item := range must(f.kv.Scan(ctx, "")) {
				keys = append(keys, item.Key)
			}
			return keys
		}
		var before []string
		for i, name := range []string{"other", "acme"} {
			before = list()
			f.create(t, name)
			id := proto.TenantID(i + 1)
			check(f.registry.SetRole(ctx, id, reader("")))
			f.limited(ctx, id, "r", time.Hour)
			f.signer(ctx, id)
		}
		must(f.registry.Delete(ctx, "acme"))
		f.eraser(t, &stored{left: map[proto.TenantID]int{2: 1}}, 2*time.Minute)
		if after := list(); fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("the records are\n%v, want\n%v", after, before)
		}
	})
}

func BenchmarkAuthenticateCached(b *testing.B) {
	f, ctx := newFixture(b, nil), b.Context()
	_, full := f.create(b, "acme")
	check(f.registry.SetRole(ctx, 1, reader("")))
	for name, text := range map[string]string{"full": full.Reveal(), "limited": f.limited(ctx, 1, "r", time.Hour).Reveal(),
		"token": must(f.signer(ctx, 1).Sign("r", f.clock(), time.Minute))} {
		must(f.auth.Authenticate(ctx, text))
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err, cached := f.auth.AuthenticateCached(text); !cached || err != nil {
					b.Fatal(cached, err)
				}
			}
		})
	}
}
