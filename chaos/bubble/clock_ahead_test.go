package bubble_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// All nodes boot a year ahead, and their clocks are corrected ten seconds later.
func TestBootWithClocksAhead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o, ctx := options(t), t.Context()
		o.Amend = func(_ int, cfg *node.Config) { cfg.RetentionEvery = 30 * time.Second }
		c := sure(bubble.New(ctx, 3, o))(t)
		defer func() { must(t, c.Close()) }()
		acme, admin := sure(c.Tenant(ctx, "acme"))(t), sure(c.Admin(ctx))(t)
		setClocks := func(ahead time.Duration) {
			for n := 1; n <= 3; n++ {
				c.SetClock(n, ahead)
			}
		}
		boot := func(ahead time.Duration) {
			c.PowerLoss(1, 2, 3)
			setClocks(ahead)
			for n := 1; n <= 3; n++ {
				must(t, c.Start(n))
			}
			time.Sleep(10 * time.Second)
		}
		signIn := func(credential string) error {
			o := c.ClientOptions()
			o.Credential = credential
			user := sure(client.Open(ctx, o))(t)
			defer user.Close()
			_, err := user.Get(ctx, []byte("k"))
			return err
		}
		validFor := func(d time.Duration) string {
			return sure(admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "", client.CredentialLimits{ValidFor: d}))(t).Credential
		}
		wantFloor := func(want uint64) {
			t.Helper()
			if head := sure(acme.Head(ctx, "room"))(t); head.FloorSeq != want {
				t.Errorf("the stream is %+v, want the floor %d", head, want)
			}
		}
		sure(acme.Put(ctx, []byte("k"), nil, client.PutOptions{}))(t)
		sure(acme.Append(ctx, "room", []client.Record{{ClientID: "hi"}}, client.AppendOptions{}))(t)
		must(t, admin.SetTenantRetention(ctx, "acme", 30*24*time.Hour))
		must(t, admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "reader", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ}}}))
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		added := sure(admin.AddTokenKey(ctx, "acme", sure(x509.MarshalPKIXPublicKey(key.Public()))(t), ""))(t)
		signer := token.Signer{KeyID: added.Key.Id, Authority: added.Authority, Key: key}
		jwt, credential := sure(signer.SignFor("ada", "reader", time.Now(), 15*time.Minute))(t), validFor(time.Hour)

		expired, owner := validFor(time.Minute), client.Owner{Tenant: "acme"}
		revoked := sure(admin.CreateCredential(ctx, owner, ""))(t)

		boot(year)
		sure(admin.Status(ctx))(t) // reconnects, so that the next write is not in doubt
		must(t, admin.RevokeCredential(ctx, owner, revoked.Info.Id))
		setClocks(0)
		time.Sleep(time.Minute)
		wantFloor(1)
		fails(t, signIn(jwt), "expired")
		if s := sure(admin.Status(ctx))(t); !strings.Contains(s.String(), "run vipkv cluster correct-clock") {
			t.Errorf("the status names no remedy: %v", s)
		}
		version := sure(acme.Begin(ctx))(t)
		sure(admin.CorrectClock(ctx))(t)
		for _, fault := range []func(){func() {}, func() { must(t, admin.TransferLeader(ctx, 1, 2)) }, func() { boot(0) }} {
			fault()
			time.Sleep(2 * time.Second)
			must(t, signIn(jwt))
			must(t, signIn(credential))
			fails(t, signIn(expired), "expired")
			fails(t, signIn(revoked.Credential), "revoked")
			must(t, c.WaitHealthy(ctx, 3))
			if w := sure(acme.Put(ctx, []byte("k"), nil, client.PutOptions{}))(t); w.Version <= version {
				t.Errorf("the version went back from %d to %d", version, w.Version)
			}
		}
		brief := validFor(time.Minute)
		time.Sleep(time.Minute + time.Second)
		fails(t, signIn(brief), "expired")
		wantFloor(1)

		boot(31 * 24 * time.Hour) // a real month without power needs no command
		time.Sleep(time.Minute)
		fails(t, signIn(credential), "expired")
		wantFloor(2)
	})
}

func TestRefusedRestoreNamesTheTimeThatAdmitsIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := sure(bubble.New(ctx, 3, options(t)))(t)
		defer func() { must(t, c.Close()) }()
		admin, at := sure(c.Admin(ctx))(t), proto.MakeTimestamp(time.Now().Add(year).UnixMilli(), 7)
		req := &vipkvpb.BeginRestoreRequest{Name: "acme", Origin: &vipkvpb.TenantOrigin{Kind: "import", At: uint64(at)}}
		_, err := admin.BeginRestore(ctx, req)
		fails(t, err, "--advance-to ")
		_, to, _ := strings.Cut(err.Error(), "--advance-to ")
		_, err = admin.AdvanceClock(ctx, time.Now().AddDate(1000, 0, 0))
		fails(t, err, "between the years")
		r := sure(admin.AdvanceClock(ctx, sure(time.Parse(time.RFC3339, to))(t)))(t)
		if off := time.Since(time.UnixMilli(r.CalendarMs)); off.Abs() > 5*time.Second {
			t.Errorf("the calendar is off by %v", off)
		}
		sure(admin.BeginRestore(ctx, req))(t)
		must(t, c.WaitHealthy(ctx, 3))
	})
}

// After a restart, a cluster's timestamps are a few seconds ahead, and so are its backups.
func TestRestoreWaitsForAMomentThatIsSlightlyAhead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := sure(bubble.New(ctx, 3, options(t)))(t)
		defer func() { must(t, c.Close()) }()
		admin := sure(c.Admin(ctx))(t)
		begin := func(name string, ahead time.Duration) (took time.Duration, err error) {
			began := time.Now()
			at := proto.MakeTimestamp(began.Add(ahead).UnixMilli(), 7)
			_, err = admin.BeginRestore(ctx, &vipkvpb.BeginRestoreRequest{Name: name, Origin: &vipkvpb.TenantOrigin{Kind: "import", At: uint64(at)}})
			return time.Since(began), err
		}
		time.Sleep(time.Minute) // the new cluster's own timestamps may be ahead at first
		for name, ahead := range map[string]time.Duration{"past": -time.Second, "restart": 3 * time.Second, "limit": 9500 * time.Millisecond} {
			if took, err := begin(name, ahead); err != nil || took < ahead || took > max(ahead, 0)+time.Second {
				t.Errorf("a moment that is %v ahead: %v after %v", ahead, err, took)
			}
		}
		took, err := begin("far", 11*time.Second)
		if fails(t, err, "--advance-to "); took > time.Second {
			t.Errorf("the refusal took %v", took)
		}
	})
}

// The streams of an export are newer than its moment, and a migration has no moment.
func TestLoadWaitsForRowsThatAreSlightlyAhead(t *testing.T) {
	withLoadWorld(t, 1, func(t *testing.T, w *loadWorld) {
		fill := func(name string, ahead time.Duration) error {
			req := &vipkvpb.BeginRestoreRequest{Name: name, Origin: &vipkvpb.TenantOrigin{Kind: "import", Input: "test"}}
			l := sure(load.Begin(t.Context(), w.admin, req, load.Settings{}))(t)
			defer l.Close()
			version := proto.MakeTimestamp(time.Now().Add(ahead).UnixMilli(), 7)
			must(t, l.Key(&vipkvpb.Item{Key: []byte("k"), Value: []byte("v"), Version: uint64(version)}))
			_, err := l.Finish(t.Context())
			return err
		}
		must(t, fill("near", 9*time.Second))
		if err := fill("far", time.Minute); !load.IsAhead(err) {
			t.Errorf("a row that is a minute ahead: %v", err)
		}
	})
}
