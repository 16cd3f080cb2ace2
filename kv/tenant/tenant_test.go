package tenant_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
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

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/tenanttest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestFakeSystemKV(t *testing.T) {
	tenanttest.RunSystemKV(t, func(*testing.T) tenant.SystemKV { return tenanttest.New() })
}

// fingerprint is that of the test cluster's authority.
const fingerprint = "00112233445566778899aabbccddeeff"

func ownAuthority(context.Context) (string, error) { return fingerprint, nil }

// fixture has a registry and an authenticator on one store, and a clock that the test moves.
type fixture struct {
	kv       *tenanttest.KV
	keys     *encryption.Keyfile
	registry *tenant.Registry
	auth     *tenant.Authenticator

	mu      sync.Mutex
	now     time.Time
	virtual bool // the clock is that of testing/synctest
}

func (f *fixture) clock() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.virtual {
		return time.Now()
	}
	return f.now
}

// advance moves the clock and makes the authenticator read the revision, as Run does.
func (f *fixture) advance(t testing.TB, d time.Duration) {
	f.mu.Lock()
	f.now = f.now.Add(d)
	f.mu.Unlock()
	if err := f.auth.PollForTest(t.Context()); err != nil {
		t.Error(err)
	}
}

func newFixture(t testing.TB, change func(*tenant.AuthConfig)) *fixture {
	t.Helper()
	path := t.TempDir() + "/keyfile"
	if err := encryption.CreateKeyfile(path); err != nil {
		t.Fatal(err)
	}
	keys, err := encryption.LoadKeyfile(path)
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{kv: tenanttest.New(), keys: keys, now: time.Unix(1e9, 0)}
	f.registry, err = tenant.NewRegistry(tenant.RegistryConfig{
		ClusterVersion: version.Fixed(version.Newest),
		KV:             f.kv, Service: keys, RootKey: keys.Active(), Pepper: keys.Pepper(), Now: f.clock,
		Fingerprint: ownAuthority,
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := tenant.AuthConfig{KV: f.kv, Pepper: keys.Pepper(), Now: f.clock}
	if change != nil {
		change(&cfg)
	}
	if f.auth, err = tenant.NewAuthenticator(cfg); err != nil {
		t.Fatal(err)
	}
	return f
}

// run runs the authenticator on the test's virtual clock until the test ends.
func (f *fixture) run(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	f.mu.Lock()
	f.virtual = true
	f.mu.Unlock()
	go func() { ended <- f.auth.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// canHang returns a switch that makes the system range stop answering.
func (f *fixture) canHang() (away *atomic.Bool) {
	away = new(atomic.Bool)
	f.kv.Before = func(ctx context.Context, _, _ string) error {
		if !away.Load() {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}
	return away
}

func (f *fixture) authenticate(t testing.TB, c tenant.Credential) error {
	_, err := f.auth.Authenticate(t.Context(), c.Reveal())
	return err
}

func (f *fixture) create(t testing.TB, name string) (*internalpb.TenantRecord, tenant.Credential) {
	t.Helper()
	record, credential, err := f.registry.Create(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return record, credential
}

// A new tenant is found by name and by id, its credential is accepted, and its keys unlock.
func TestCreate(t *testing.T) {
	f := newFixture(t, nil)
	record, credential := f.create(t, "acme")
	if record.Id != 1 || record.Name != "acme" || record.Phase != vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE || record.CreatedMs != 1e12 {
		t.Fatalf("%v", record)
	}
	byName, err := f.registry.Get(t.Context(), "acme")
	if err != nil || !pb.Equal(byName, record) {
		t.Fatalf("by name: %v, %v", byName, err)
	}
	keys, err := f.registry.KeysOf(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := encryption.Unlock(t.Context(), f.keys, keys, encryption.Options{}); err != nil {
		t.Fatal(err)
	}
	p, err := f.auth.Authenticate(t.Context(), credential.Reveal())
	if err != nil || p.Tenant() != 1 || p.Role() != authz.RoleTenant {
		t.Fatalf("%v, %v", p, err)
	}
	second, _ := f.create(t, "b")
	if list, err := f.registry.List(t.Context()); err != nil || len(list) != 2 || !pb.Equal(list[1], second) {
		t.Fatalf("%v, %v", list, err)
	}
	if second.Id != 2 || second.Keys.DomainId == record.Keys.DomainId {
		t.Fatalf("%v", second)
	}
}

func TestCreateRefuses(t *testing.T) {
	f := newFixture(t, nil)
	f.create(t, "acme")
	var exists *tenant.AlreadyExistsError
	if _, _, err := f.registry.Create(t.Context(), "acme"); !errors.As(err, &exists) ||
		status.Code(rpcerr.Encode(err)) != codes.AlreadyExists {
		t.Errorf("the same name: %v", err)
	}
	var invalid *rpcerr.InvalidArgumentError
	for _, name := range []string{
		"", "A", "acmE", "-a", ".a", "_a", "a b", "a/b", "ä", "a\x00", strings.Repeat("a", 64),
	} {
		if _, _, err := f.registry.Create(t.Context(), name); !errors.As(err, &invalid) {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"a", "0", "a.b_c-d", "9-", strings.Repeat("a", 63)} {
		f.create(t, name)
	}
	var gone *tenant.NotFoundError
	if _, err := f.registry.Get(t.Context(), "nobody"); !errors.As(err, &gone) {
		t.Errorf("not there: %v", err)
	}
	var state *rpcerr.TenantStateError
	if _, err := f.registry.KeysOf(t.Context(), 99); !errors.As(err, &state) {
		t.Errorf("not there: %v", err)
	}
	if _, err := f.registry.OwnerOf(t.Context(), "nobody", false); !errors.As(err, &gone) {
		t.Errorf("not there: %v", err)
	}
}

// Concurrent creators never get the same name or id (I1).
func TestCreateRaces(t *testing.T) {
	f := newFixture(t, nil)
	var mu sync.Mutex
	made := make(map[uint32]string)
	refused := 0
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for _, name := range []string{"same", fmt.Sprintf("own%d", i)} {
				record, _, err := f.registry.Create(t.Context(), name)
				for busy := new(rpcerr.ThrottledError); errors.As(err, &busy); {
					record, _, err = f.registry.Create(t.Context(), name)
				}
				var exists *tenant.AlreadyExistsError
				mu.Lock()
				switch {
				case errors.As(err, &exists) && name == "same":
					refused++
				case err != nil:
					t.Error(err)
				case made[record.Id] != "":
					t.Errorf("id %d for %s and %s", record.Id, made[record.Id], name)
				default:
					made[record.Id] = name
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if len(made) != 9 || refused != 7 {
		t.Errorf("%d made, %d refused", len(made), refused)
	}
	for id := range uint32(9) {
		if made[id+1] == "" {
			t.Errorf("id %d was skipped", id+1)
		}
	}
}

// After a Create with an unknown outcome, the record is read. If it cannot be read, the error is ambiguous.
func TestCreateAmbiguous(t *testing.T) {
	f := newFixture(t, nil)
	f.kv.After = func() error { return rpcerr.Ambiguous("lost the leader") }
	_, credential := f.create(t, "took-effect")
	if _, err := f.auth.Authenticate(t.Context(), credential.Reveal()); err != nil {
		t.Error(err)
	}
	f.kv.After = nil
	f.kv.Before = func(_ context.Context, method, _ string) error {
		if method == "Commit" {
			return rpcerr.Ambiguous("lost the leader")
		}
		return nil
	}
	var ambiguous *rpcerr.AmbiguousError
	if _, _, err := f.registry.Create(t.Context(), "had-none"); !errors.As(err, &ambiguous) {
		t.Errorf("%v", err)
	}
	f.kv.Before = nil
	f.create(t, "had-none")
}

func TestCredentials(t *testing.T) {
	f := newFixture(t, nil)
	_, first := f.create(t, "acme")
	f.create(t, "other")
	second, info, err := f.registry.CreateCredential(t.Context(), 1, "for the web shop")
	if err != nil {
		t.Fatal(err)
	}
	if has, err := f.registry.Credentials(t.Context(), 0); err != nil || len(has) != 0 {
		t.Errorf("admin: %v, %v", has, err)
	}
	admin, err := f.registry.BootstrapAdmin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if has, err := f.registry.Credentials(t.Context(), 0); err != nil || len(has) != 1 {
		t.Errorf("admin: %v, %v", has, err)
	}
	for credential, want := range map[tenant.Credential]authz.Principal{
		first: principal(t, 1, authz.RoleTenant), second: principal(t, 1, authz.RoleTenant),
		admin: principal(t, 0, authz.RoleAdmin),
	} {
		if p, err := f.auth.Authenticate(t.Context(), credential.Reveal()); err != nil || p != want {
			t.Errorf("%v: %v, %v", credential, p, err)
		}
	}
	counts, err := f.registry.CredentialCounts(t.Context(), 0, 2)
	if err != nil || fmt.Sprint(counts) != fmt.Sprint(map[proto.TenantID]int{0: 1, 1: 2, 2: 1}) {
		t.Errorf("%v, %v", counts, err)
	}
	list, err := f.registry.Credentials(t.Context(), 1)
	if err != nil || len(list) != 2 || !slices.Contains(list, info) || info != (tenant.CredentialInfo{
		KeyID: second.KeyID(), Label: "for the web shop", CreatedMs: 1e12, Authority: fingerprint}) {
		t.Errorf("%v, %v", list, err)
	}
	// No stored record contains a secret (I2).
	items, err := f.kv.Scan(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, credential := range []tenant.Credential{first, second, admin} {
		secret := strings.Split(credential.Reveal(), "_")[2]
		for _, item := range items {
			if strings.Contains(item.Key, secret) || bytes.Contains(item.Value, []byte(secret)) {
				t.Errorf("%s holds the secret", item.Key)
			}
		}
		for _, format := range []string{"%v", "%s", "%+v", "%#v", "%q"} {
			if strings.Contains(fmt.Sprintf(format, credential), secret) {
				t.Errorf("%s prints the secret", format)
			}
		}
	}
}

func principal(t testing.TB, id proto.TenantID, role authz.Role) authz.Principal {
	t.Helper()
	p, err := authz.NewPrincipal(id, role)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A revoked credential is refused 5 seconds later, even if it is in constant use.
func TestRevocation(t *testing.T) {
	f := newFixture(t, nil)
	_, credential := f.create(t, "acme")
	_, other := f.create(t, "other")
	admin, err := f.registry.BootstrapAdmin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	revoke := func(of proto.TenantID) error {
		return f.registry.RevokeCredential(t.Context(), of, credential.KeyID(), admin.KeyID())
	}
	var gone *tenant.NotFoundError
	if err := revoke(2); !errors.As(err, &gone) {
		t.Errorf("as another tenant's: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		f.run(t)
		if f.authenticate(t, credential) != nil || f.authenticate(t, other) != nil {
			t.Fatal("they are good")
		}
		if err := revoke(1); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if err := f.authenticate(t, credential); status.Code(err) != codes.Unauthenticated {
			t.Errorf("after 5 seconds: %v", err)
		}
		if err := f.authenticate(t, other); err != nil {
			t.Errorf("another one: %v", err)
		}
	})
	if err := revoke(1); !errors.As(err, &gone) {
		t.Errorf("twice: %v", err)
	}
	if list, err := f.registry.Credentials(t.Context(), 1); err != nil || len(list) != 0 {
		t.Errorf("%v, %v", list, err)
	}
}

// Errors about invalid credentials say what to do, and never contain the secret.
func TestUnauthenticated(t *testing.T) {
	f := newFixture(t, nil)
	_, credential := f.create(t, "acme")
	good := credential.Reveal()
	parts := strings.Split(good, "_")
	with := func(i int, part string) string {
		changed := append([]string(nil), parts...)
		changed[i] = part
		return strings.Join(changed, "_")
	}
	summed := func(text string) string {
		body := text[:strings.LastIndex(text, "_")]
		return fmt.Sprintf("%s_%08x", body, crc32.ChecksumIEEE([]byte(body)))
	}
	otherSecret, otherID := strings.Repeat("A", 43), strings.Repeat("A", 12)
	for _, c := range []struct{ what, bearer, want string }{
		{"none", "", "no credential was given"},
		{"blank", "  ", "does not start with"},
		{"scheme alone", "Bearer ", "does not start with"},
		{"a password", "hunter2", "does not start with"},
		{"other scheme", with(0, "vipkv2"), "does not start with"},
		{"cut", good[:len(good)-1], "characters"},
		{"longer", good + "0", "characters"},
		{"typing error", with(2, otherSecret), "typing error"},
		{"checksum in capitals", with(4, "ABCDEF12"), "typing error"},
		{"bad character", summed(with(1, "AAAAAAAAAAA-")), "not well formed"},
		{"parts missing", summed("vipkv1_" + strings.Repeat("A", 89) + "_00000000"), "not well formed"},
		{"wrong secret", summed(with(2, otherSecret)), "not known here or was revoked"},
		{"unknown id", summed(with(1, otherID)), "not known here or was revoked"},
	} {
		p, err := f.auth.Authenticate(t.Context(), c.bearer)
		if status.Code(err) != codes.Unauthenticated || p != (authz.Principal{}) {
			t.Errorf("%s: %v, %v", c.what, p, err)
			continue
		}
		if !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "VIPKV_CREDENTIAL") ||
			!strings.Contains(err.Error(), "--credential") {
			t.Errorf("%s: %v", c.what, err)
		}
		if strings.Contains(err.Error(), parts[2]) || strings.Contains(err.Error(), otherSecret) {
			t.Errorf("%s: the error holds a secret", c.what)
		}
	}
	_, wrongSecret := f.auth.Authenticate(t.Context(), summed(with(2, otherSecret)))
	_, unknownID := f.auth.Authenticate(t.Context(), summed(with(1, otherID)))
	if wrongSecret.Error() != unknownID.Error() {
		t.Errorf("told apart: %v; %v", wrongSecret, unknownID)
	}
	if _, err := f.auth.Authenticate(t.Context(), good); err != nil {
		t.Errorf("a good one: %v", err)
	}
}

// Credentials of another cluster, which has another pepper, are refused.
func TestPepper(t *testing.T) {
	f, other := newFixture(t, nil), newFixture(t, nil)
	_, credential := f.create(t, "acme")
	items, err := f.kv.Scan(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	var copied []tenant.Mutation
	for _, item := range items {
		copied = append(copied, tenant.Mutation{Key: item.Key, Value: item.Value})
	}
	if err := other.kv.Commit(t.Context(), nil, copied); err != nil {
		t.Fatal(err)
	}
	if _, err := other.auth.Authenticate(t.Context(), credential.Reveal()); status.Code(err) != codes.Unauthenticated {
		t.Errorf("%v", err)
	}
}

// A failover of the system range delayed each request of every tenant by 300 ms, although its credential was cached.
func TestFailoverOfTheSystemRangeSlowsNobody(t *testing.T) {
	f := newFixture(t, nil)
	_, known := f.create(t, "acme")
	_, cold := f.create(t, "other")
	away := f.canHang()
	synctest.Test(t, func(t *testing.T) {
		f.run(t)
		if err := f.authenticate(t, known); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		away.Store(true)
		cut := time.Now()
		for time.Since(cut) < 25*time.Second {
			began := time.Now()
			if err := f.authenticate(t, known); err != nil || time.Since(began) != 0 {
				t.Fatalf("a known credential waited %v: %v", time.Since(began), err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		var throttled *rpcerr.ThrottledError
		if err := f.authenticate(t, cold); !errors.As(err, &throttled) {
			t.Errorf("a credential that was never looked up: %v", err)
		}
		time.Sleep(time.Until(cut.Add(30 * time.Second)))
		if err := f.authenticate(t, known); !errors.As(err, &throttled) {
			t.Errorf("30 s after the last check for revocations, a known credential got: %v", err)
		}
		away.Store(false)
		if err := f.authenticate(t, known); err != nil {
			t.Errorf("the system range is back: %v", err)
		}
	})
}

// When the system range is lost right after a revocation, calls with credentials that were not looked up since are
// delayed for a moment, once a second, and then succeed.
func TestFailoverAfterARevocation(t *testing.T) {
	f := newFixture(t, nil)
	_, known := f.create(t, "acme")
	_, revoked := f.create(t, "other")
	away := f.canHang()
	synctest.Test(t, func(t *testing.T) {
		f.run(t)
		if err := f.authenticate(t, known); err != nil {
			t.Fatal(err)
		}
		if err := f.registry.RevokeCredential(t.Context(), 2, revoked.KeyID(), known.KeyID()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		away.Store(true)
		for _, most := range []time.Duration{300 * time.Millisecond, 0} {
			began := time.Now()
			if err := f.authenticate(t, known); err != nil || time.Since(began) > most {
				t.Errorf("waited %v: %v", time.Since(began), err)
			}
		}
		time.Sleep(3 * time.Second) // the lookup ends
	})
}

// A caller with many different wrong credentials caused a read of the system range for each.
func TestWrongCredentialsCostNoReads(t *testing.T) {
	f := newFixture(t, nil)
	_, credential := f.create(t, "acme")
	if err := f.authenticate(t, credential); err != nil {
		t.Fatal(err)
	}
	reads := 0
	f.kv.Before = func(context.Context, string, string) error {
		reads++
		return nil
	}
	for i := range 1000 {
		madeUp := fmt.Sprintf("vipkv1_%012d_%s_%s", i, strings.Repeat("A", 43), fingerprint)
		wrongSecret := fmt.Sprintf("vipkv1_%s_%043d_%s", credential.KeyID(), i, fingerprint)
		for _, body := range []string{madeUp, wrongSecret} {
			text := fmt.Sprintf("%s_%08x", body, crc32.ChecksumIEEE([]byte(body)))
			if _, err := f.auth.Authenticate(t.Context(), text); status.Code(err) != codes.Unauthenticated {
				t.Fatal(err)
			}
		}
	}
	if reads != 0 {
		t.Errorf("%d reads for 2,000 wrong credentials", reads)
	}
}

// The cache saves lookups and is bounded, and a flood of revoked credentials does not evict the valid one.
func TestCache(t *testing.T) {
	f := newFixture(t, func(c *tenant.AuthConfig) { c.EntriesMax = 10 })
	_, credential := f.create(t, "acme")
	var mu sync.Mutex
	asked := 0
	f.kv.Before = func(_ context.Context, _, key string) error {
		mu.Lock()
		defer mu.Unlock()
		if key == "apikey/"+credential.KeyID() {
			asked++
		}
		return nil
	}
	for i := range 300 {
		if _, err := f.auth.Authenticate(t.Context(), credential.Reveal()); err != nil {
			t.Fatal(err)
		}
		revoked, err := f.registry.BootstrapAdmin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := f.kv.Commit(t.Context(), nil,
			[]tenant.Mutation{{Key: "apikey/" + revoked.KeyID(), Delete: true}}); err != nil {
			t.Fatal(err)
		}
		if err := f.authenticate(t, revoked); status.Code(err) != codes.Unauthenticated {
			t.Fatalf("credential %d: %v", i, err)
		}
	}
	if asked != 1 {
		t.Errorf("the good credential was looked up %d times", asked)
	}
	if n := f.auth.CachedForTest(); n > 10 {
		t.Errorf("%d entries", n)
	}
}

// Reveal and ParseCredential are inverse. Every credential with one changed character is refused.
func TestCredentialRoundTrip(t *testing.T) {
	f := newFixture(t, nil)
	rapid.Check(t, func(rt *rapid.T) {
		credential, err := f.registry.BootstrapAdmin(t.Context())
		if err != nil {
			rt.Fatal(err)
		}
		text := credential.Reveal()
		if back, err := tenant.ParseCredential(text); err != nil || back != credential || len(text) != 105 {
			rt.Fatalf("%v, %v, %d characters", back, err, len(text))
		}
		changed := []byte(text)
		i := rapid.IntRange(0, len(changed)-1).Draw(rt, "at")
		changed[i] = rapid.Byte().Filter(func(b byte) bool { return b != changed[i] }).Draw(rt, "to")
		if _, err := tenant.ParseCredential(string(changed)); err == nil {
			rt.Fatalf("a change at %d was taken", i)
		}
	})
}

// A caller's own cancellation counted as a failed lookup, so the next call was answered from the outdated cache.
func TestCancelledCallDoesNotReviveARevokedCredential(t *testing.T) {
	f := newFixture(t, nil)
	_, known := f.create(t, "acme")
	_, revoked := f.create(t, "other")
	synctest.Test(t, func(t *testing.T) {
		if err := f.authenticate(t, revoked); err != nil {
			t.Fatal(err)
		}
		err := f.registry.RevokeCredential(t.Context(), 2, revoked.KeyID(), known.KeyID())
		if err != nil {
			t.Fatal(err)
		}
		f.advance(t, time.Second)
		f.kv.Before = func(context.Context, string, string) error {
			time.Sleep(time.Millisecond)
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := f.auth.Authenticate(ctx, revoked.Reveal()); !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled call: %v", err)
		}
		var refused *tenant.UnauthenticatedError
		if err := f.authenticate(t, revoked); !errors.As(err, &refused) {
			t.Errorf("the next call: %v", err)
		}
		time.Sleep(time.Second) // the lookup ends
	})
}
