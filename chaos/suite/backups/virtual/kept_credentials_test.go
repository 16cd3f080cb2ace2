package virtual_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/token"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// keptSite is a cluster of one node with its own destination of backups.
type keptSite struct {
	*bubble.Cluster
	t       *testing.T
	admin   *client.Admin
	dir     string
	archive *archive.Archive
}

// newKeptSite starts a site with the keyfile of another cluster, or with a new one. The caller closes it.
func newKeptSite(t *testing.T, keyfileOf *bubble.Cluster) *keptSite {
	o := options(t)
	o.Neighbor = keyfileOf
	s := &keptSite{Cluster: sure(bubble.New(t.Context(), 1, o))(t), t: t, dir: t.TempDir()}
	s.admin, s.archive = sure(s.Admin(t.Context()))(t), archive.New(sure(store.Open(t.Context(), "dir:"+s.dir, store.Options{}))(t))
	return s
}

func (s *keptSite) backUp() proto.Timestamp {
	s.t.Helper()
	return sure(backup.NewJob(backup.Config{Admin: s.admin, Archive: s.archive, FullAfter: 9, Hold: time.Hour}).Run(s.t.Context(), false))(s.t).To
}

// restore is restore --all --keep-credentials.
func (s *keptSite) restore(from *keptSite, at proto.Timestamp) (restore.Kept, error) {
	ctx, b := s.t.Context(), restore.Backup{Archive: from.archive, Admin: s.admin}
	plan := sure(restore.PlanAll(ctx, b, restore.AllOptions{Options: restore.Options{At: at}}))(s.t)
	keeper, err := restore.KeepCredentials(ctx, b, plan.Catalog)
	if err != nil {
		return restore.Kept{}, err
	}
	plan.Target.Keep = keeper
	for _, o := range sure(plan.Run(ctx, nil))(s.t) {
		must(s.t, o.Err)
	}
	return keeper.Finish(ctx)
}

func (s *keptSite) issue(owner client.Owner, role string) string {
	return sure(s.admin.CreateLimitedCredential(s.t.Context(), owner, "private label", client.CredentialLimits{Role: role}))(s.t).Credential
}

func (s *keptSite) revoke(owner client.Owner, text string) {
	id, _ := credential.KeyIDOf(text)
	must(s.t, s.admin.RevokeCredential(s.t.Context(), owner, id))
}

// expect makes a call on a new connection: a put of the key, or a call of operators if the key is empty. Its error must
// contain want. An empty want stands for no error.
func (s *keptSite) expect(want, credential, key string) {
	s.t.Helper()
	c, err := s.Open(credential)
	if err == nil && key == "" {
		_, err = c.Admin().ListBackups(s.t.Context())
	} else if err == nil {
		_, err = c.Put(s.t.Context(), []byte(key), nil, client.PutOptions{})
	}
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		s.t.Errorf("have %v, want %q", err, want)
	}
}

func (s *keptSite) usage() (rows []string) {
	for row, err := range s.admin.Usage(s.t.Context(), "", time.Time{}, time.Time{}) {
		if must(s.t, err); row.Requests > 0 {
			row.StoredBytes, row.TenantId = nil, 0 // the restored tenant is measured anew
			rows = append(rows, row.String())
		}
	}
	return rows
}

func writerOf(prefix string) *vipkvpb.Role {
	return &vipkvpb.Role{Name: "user", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_WRITE, Prefix: []byte(prefix)}}}
}

// The first cluster is lost while it replaces its authority, and the second before its restore is confirmed.
func TestKeptCredentialsOutliveTwoClusters(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, app, operators := t.Context(), client.Owner{Tenant: "app"}, client.Owner{Admin: true}
		a := newKeptSite(t, nil)
		full, unpaid, leaver := sure(a.NewTenant(ctx, "app"))(t), sure(a.NewTenant(ctx, "unpaid"))(t), sure(a.NewTenant(ctx, "leaver"))(t)
		must(t, a.admin.SetRole(ctx, "app", writerOf("")))
		limited, early, late, job, fired := a.issue(app, "user"), a.issue(app, ""), a.issue(app, ""), a.issue(operators, "backup"), a.issue(operators, "")
		public, private, _ := ed25519.GenerateKey(nil)
		key := sure(a.admin.AddTokenKey(ctx, "app", sure(x509.MarshalPKIXPublicKey(public))(t), ""))(t)
		jwt := sure(token.Signer{KeyID: key.Key.Id, Authority: key.Authority, Key: private}.Sign("user", time.Now(), token.LifetimeMax))(t)
		a.expect("", full, "k")
		a.expect("", leaver, "k")
		sure(a.admin.ShredTenant(ctx, "leaver", sure(a.admin.GetTenant(ctx, "leaver"))(t).Id))(t)
		moment := a.backUp()

		a.revoke(app, early)
		must(t, a.admin.SetRole(ctx, "app", writerOf("own/")))
		sure(a.admin.SuspendTenant(ctx, "unpaid"))(t)
		sure(a.admin.ReplaceAuthority(ctx))(t)
		time.Sleep(121 * time.Second)
		newer, bill, last := a.issue(app, ""), a.usage(), a.backUp()
		must(t, a.Close())

		b := newKeptSite(t, a.Cluster)
		if kept := sure(b.restore(a, moment))(t); kept.Credentials != 5 || kept.TokenKeys != 1 || kept.Operators != 3 || kept.AsOf != last {
			t.Errorf("kept %+v, of the backup at %d", kept, last)
		}
		b.expect("suspended", full, "k")
		b.expect("suspended", jwt, "own/k")
		b.expect("recover confirm", fired, "")
		b.revoke(app, late)
		b.revoke(operators, fired)
		sure(b.restore(a, moment))(t) // a repetition undoes no revocation
		b.backUp()
		must(t, b.Close())

		c := newKeptSite(t, b.Cluster)
		defer func() { must(t, c.Close()) }()
		sure(c.restore(b, 0))(t)
		if got := c.usage(); len(bill) != 2 || !slices.Equal(got, bill) {
			t.Errorf("the usage is %q, and was %q", got, bill)
		}
		if done := sure(c.admin.ConfirmRecovery(ctx))(t); !slices.Equal(done.Resumed, []string{"app"}) {
			t.Errorf("the confirmation has resumed %v", done)
		}
		for _, valid := range []string{full, limited, newer, jwt} {
			c.expect("", valid, "own/k")
		}
		c.expect("role", limited, "k")
		c.expect("role", jwt, "k")
		c.expect("suspended", unpaid, "k")
		for _, revoked := range []string{early, late, fired, leaver} {
			c.expect("revoked", revoked, "k")
		}
		for _, operator := range []string{job, sure(a.AdminCredential())(t), sure(b.AdminCredential())(t), sure(c.AdminCredential())(t)} {
			c.expect("", operator, "")
		}
		time.Sleep(10 * time.Second)
		var requests uint64
		for row, err := range sure(c.Open(full))(t).Usage(ctx, time.Time{}, time.Time{}) {
			must(t, err)
			requests += row.Requests
		}
		if requests != 5 {
			t.Errorf("the customer is billed for %d requests, want one of the first cluster and four of the last", requests)
		}
	})
}

// Past days of usage are stored once, and again under a new root key, so that a restore needs only the newest keyfile.
func TestKeptCredentialsAfterANewRootKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, ctx := newKeptSite(t, nil), t.Context()
		app := sure(a.NewTenant(ctx, "app"))(t)
		sure(encryption.AddRootKey(a.Keyfile()))(t)
		a.expect("", app, "k")
		must(t, errors.Join(a.CloseClients(), a.Stop(1)))
		time.Sleep(72 * time.Hour)
		must(t, errors.Join(a.Start(1), a.OpenAdmin(), a.WaitHealthy(ctx, 1)))
		a.admin = sure(a.Admin(ctx))(t)
		a.expect("", app, "k")
		days := func() []string { return sure(filepath.Glob(filepath.Join(a.dir, "usage", "*-[1-9]*")))(t) }
		a.backUp()
		first := sure(os.ReadFile(days()[0]))(t)
		if a.backUp(); len(days()) != 1 || !bytes.Equal(first, sure(os.ReadFile(days()[0]))(t)) {
			t.Errorf("the second backup has stored the past day again: %v", days())
		}
		must(t, a.admin.ActivateRootKey(ctx, "k2"))
		time.Sleep(time.Minute)
		bill, _ := a.usage(), a.backUp()
		must(t, errors.Join(a.Close(), encryption.RemoveRootKey(a.Keyfile(), "k1")))
		for _, file := range days() {
			must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-48*time.Hour)))
		}
		if sure(a.archive.Prune(ctx, archive.PruneOptions{Now: time.Now(), Keep: time.Hour}))(t); len(days()) != 1 {
			t.Errorf("prune leaves %v", days())
		}

		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, b.Close()) }()
		sure(b.restore(a, 0))(t)
		if got := b.usage(); len(bill) != 2 || !slices.Equal(got, bill) {
			t.Errorf("the usage is %q, and was %q", got, bill)
		}
		sure(b.admin.ConfirmRecovery(ctx))(t)
		sure(sure(b.Open(sure(a.AdminCredential())(t)))(t).Admin().EndAuthority(ctx))(t)
		time.Sleep(10 * time.Second)
		b.expect("", app, "k")

		must(t, os.WriteFile(days()[0], []byte("damaged"), 0o600))
		if _, err := b.restore(a, 0); !errors.Is(err, archive.ErrDamaged) {
			t.Errorf("a restore with a damaged day: %v", err)
		}
		if problems := sure((&archive.Verifier{Archive: a.archive}).Tenants(ctx, sure(a.archive.Catalog(ctx))(t), nil))(t); len(problems) != 1 {
			t.Errorf("verify finds %v", problems)
		}
	})
}

// A replacement swaps credentials. A restore to a time before it gives each customer its own.
func TestKeptCredentialsFollowTheCustomer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, ctx := newKeptSite(t, nil), t.Context()
		credentials := map[string]string{"app": sure(a.NewTenant(ctx, "app"))(t), "other": sure(a.NewTenant(ctx, "other"))(t)}
		for name, text := range credentials {
			a.expect("", text, name)
		}
		a.backUp()
		moment := sure(sure(a.Open(credentials["app"]))(t).Begin(ctx))(t)
		sure(a.admin.ReplaceTenant(ctx, "app", "other"))(t)
		a.backUp()
		must(t, a.Close())

		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, b.Close()) }()
		sure(b.restore(a, proto.Timestamp(moment)))(t)
		sure(b.admin.ConfirmRecovery(ctx))(t)
		for name, text := range credentials {
			sure(sure(b.Open(text))(t).Get(ctx, []byte(name)))(t)
		}
	})
}

// The source makes another backup between two attempts to restore the same moment.
func TestKeptCredentialsOfAnEarlierAttempt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, ctx := newKeptSite(t, nil), t.Context()
		b := newKeptSite(t, a.Cluster)
		defer func() { must(t, errors.Join(b.Close(), a.Close())) }()
		leaked, moment := sure(a.NewTenant(ctx, "app"))(t), a.backUp()
		sure(b.restore(a, moment))(t)
		a.revoke(client.Owner{Tenant: "app"}, leaked)
		a.backUp()
		if kept := sure(b.restore(a, moment))(t); kept.AsOf != moment {
			t.Errorf("the operator is told to repeat the revocations since %d, but the credentials are of %d", kept.AsOf, moment)
		}

		interrupted := &vipkvpb.BeginRestoreRequest{Name: "half", Origin: &vipkvpb.TenantOrigin{Kind: "import"}}
		access, deleted := sure(gproto.Marshal(&internalpb.Access{Name: "half"}))(t), writerOf("")
		deleted.Name = "deleted"
		for _, roles := range [][]*vipkvpb.Role{{deleted, writerOf("own/")}, {writerOf("own/")}} {
			sure(load.Begin(ctx, b.admin, interrupted, load.Settings{Roles: roles, Access: access}))(t).Close()
		}
		if roles := sure(b.admin.ListRoles(ctx, "half"))(t); len(roles) != 1 || roles[0].Name != "user" {
			t.Errorf("the tenant has the roles %v", roles)
		}
	})
}

func TestKeptCredentialsStaySealed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, stranger, ctx := newKeptSite(t, nil), newKeptSite(t, nil), t.Context()
		defer func() { must(t, errors.Join(a.Close(), stranger.Close())) }()
		id, _ := credential.KeyIDOf(sure(a.NewTenant(ctx, "app"))(t))
		admin := a.admin
		a.admin = sure(a.Open(a.issue(client.Owner{Admin: true}, "backup")))(t).Admin()
		a.backUp()
		found, _, err := sure(a.archive.Catalog(ctx))(t).ClusterRecords(ctx)
		must(t, err)
		sealed, cluster := found[0].Sealed, found[0].Run.Cluster
		all := slices.Clone(sealed)
		must(t, filepath.WalkDir(a.dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				all = append(all, sure(os.ReadFile(path))(t)...)
			}
			return err
		}))
		for _, plain := range []string{id, "private label", "VIPKV cluster authority"} {
			if bytes.Contains(all, []byte(plain)) {
				t.Errorf("the backup shows %q", plain)
			}
		}
		refused := func(want string, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("have %v, want %q", err, want)
			}
		}
		_, err = a.restore(a, 0)
		refused("needs the admin credential", err)
		_, err = stranger.restore(a, 0)
		refused("must run with the keyfile", err)

		parts := new(internalpb.SealedRecords)
		must(t, gproto.Unmarshal(sealed, parts))
		_, err = admin.OpenFrame(ctx, &vipkvpb.OpenFrameRequest{Keys: sure(gproto.Marshal(parts.Keys))(t), Frame: &vipkvpb.BackupFrame{Sealed: parts.Envelope}})
		refused("a frame is damaged", err)
		parts.Envelope[len(parts.Envelope)-1] ^= 1
		for want, req := range map[string]*vipkvpb.LoadClusterRecordsRequest{
			"is not a result":   {Sealed: []byte("text")},
			"are damaged":       {Sealed: sure(gproto.Marshal(parts))(t), ClusterId: cluster},
			"another cluster":   {Sealed: sealed, ClusterId: "0123"},
			"an earlier backup": {Sealed: sealed, ClusterId: cluster, NotBefore: uint64(a.backUp())},
		} {
			_, err := admin.LoadClusterRecords(ctx, req)
			refused(want, err)
		}
	})
}
