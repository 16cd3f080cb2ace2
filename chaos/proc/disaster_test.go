package proc_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/credential"
)

// followPage runs the commands under a heading of the page on disaster recovery, and returns their output.
func followPage(t *testing.T, cli proctest.CLI, heading string, values *strings.Replacer) (out string) {
	t.Helper()
	_, section, _ := strings.Cut(string(ok(os.ReadFile("../../docs/operate/disaster-recovery.md"))(t)), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for line := range strings.Lines(section) {
		if args, found := strings.CutPrefix(values.Replace(line), "vipkv "); found {
			out += cli.Expect(0, "", append(strings.Fields(args), "--timeout=1m")...)
		}
	}
	if out == "" {
		t.Fatalf("the page has no commands under %q", heading)
	}
	t.Log(out)
	return out
}

// A cluster is lost, and an operator follows the manual. A back end and a user's device stay open all the time, with the
// endpoints and secrets that they had.
func TestDisasterRecoveryPage(t *testing.T) {
	if testing.Short() {
		t.Skip("needs two clusters")
	}
	lost, ctx, dir := newOperator(t, proc.Options{}), t.Context(), t.TempDir()
	as := func(o *operator, credential string) proctest.CLI {
		return proctest.CLI{T: t, Binary: bin.release, Endpoints: o.Endpoints(), Credential: credential, Dir: dir}
	}
	var site atomic.Pointer[operator] // stands for the DNS records
	site.Store(lost)
	open := func(credential string) *client.Client {
		c := ok(client.Open(ctx, client.Options{Endpoints: lost.Endpoints(), Credential: credential, Timeout: time.Minute,
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				if i := slices.Index(lost.Endpoints(), address); i >= 0 {
					address = site.Load().Endpoint(i + 1)
				}
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			}}))(t)
		t.Cleanup(func() { must(t, c.Close()) })
		return c
	}
	backEnd, admin := open(ok(lost.NewTenant(ctx, "shop"))(t)), as(lost, lost.credential)
	admin.Expect(0, "", "tenant", "role", "set", "shop", "user", "--allow", "member:room/")
	admin.Expect(0, "", "tenant", "token-key", "create", "shop", "shop.key")
	device := open(strings.TrimSpace(admin.Expect(0, "", "token", "sign", "shop.key", "--role", "user", "--user", "ada")))
	leaked := lost.run("tenant", "credential", "create", "shop").Credential
	job := ok(lost.admin.CreateLimitedCredential(ctx, client.Owner{Admin: true}, "", client.CredentialLimits{Role: "backup"}))(t).Credential
	ok(backEnd.SetMembers(ctx, "room/1", client.MemberChanges{Set: []client.Member{{User: "ada"}, {User: "bob"}},
		Record: &client.Record{Body: []byte("welcome")}}))(t)
	ok(device.Send(ctx, "room/1", "ada", client.Record{Body: []byte("before")}, client.SendOptions{}))(t)
	ok(backEnd.Send(ctx, "room/1", "bob", client.Record{Body: []byte("erased")}, client.SendOptions{}))(t)
	billed := func(o *operator) (requests uint64) {
		for row, err := range o.admin.Usage(ctx, "shop", time.Time{}, time.Time{}) {
			requests += ok(row, err)(t).Requests
		}
		return requests
	}
	if !observe.Poll(ctx, time.Minute, func() bool { return billed(lost) >= 2 }) {
		t.Fatal("the usage is not recorded")
	}
	leakedID, _ := credential.KeyIDOf(leaked)
	values := strings.NewReplacer("s3://backups/prod", "dir:"+filepath.Join(dir, "backups"), "KEY_ID", leakedID)
	followPage(t, as(lost, job), "Prepare", values)
	lost.run("tenant", "credential", "revoke", "shop", leakedID)
	admin.Expect(0, "", "conversation", "erase-user", "bob", "--tenant", "shop", "--yes", "--log", "shop-erased.csv")
	must(t, lost.KillAll())

	heir := newOperator(t, proc.Options{Keyfile: lost.Keyfile()})
	admin = as(heir, heir.credential)
	if out := followPage(t, admin, "2. Restore", values); !strings.Contains(out, "kept 2 credentials of tenants, 1 JWT signing keys, 2 credentials of operators") {
		t.Errorf("the restore has printed %s", out)
	}
	if !observe.Poll(ctx, time.Minute, func() bool {
		_, _, errs := as(heir, leaked).Run("stream", "read", "room/1")
		return strings.Contains(errs, "suspended")
	}) || billed(heir) < 2 {
		t.Fatalf("the tenant is not suspended, or lacks its usage: %d requests", billed(heir))
	}
	if _, out, _ := admin.Run("status"); !strings.Contains(out, "vipkv cluster recover confirm") {
		t.Errorf("the status does not ask for the confirmation: %s", out)
	}
	followPage(t, admin, "3. Repeat later revocations, and confirm", values)
	site.Store(heir)
	followPage(t, as(heir, job), "4. Switch over", values)

	ok(device.Send(ctx, "room/1", "ada", client.Record{Body: []byte("after")}, client.SendOptions{}))(t)
	if got := bodiesOf(t, backEnd, "room/1", 0); !slices.Equal(got, []string{"1=welcome", "2=before", "3=", "4=after"}) {
		t.Errorf("the back end reads %q", got)
	}
	if _, err := device.Put(ctx, []byte("k"), nil, client.PutOptions{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a write outside the user's role: %v", err)
	}
	if _, err := open(leaked).Head(ctx, "room/1"); status.Code(err) != codes.Unauthenticated {
		t.Errorf("the revoked credential: %v", err)
	}
}
