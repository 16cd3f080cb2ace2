package proc_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// operator runs commands on a cluster with the admin credential.
type operator struct {
	*proc.Cluster
	t          *testing.T
	admin      *client.Admin
	credential string
}

func newOperator(t *testing.T, o proc.Options) *operator {
	t.Helper()
	op := &operator{Cluster: newCluster(t, o), t: t}
	var err error
	op.credential, err = op.AdminCredential()
	must(t, err)
	op.admin, err = op.Admin(t.Context())
	must(t, err)
	return op
}

// command returns a command that is not yet started.
func (o *operator) command(args ...string) *exec.Cmd {
	cli := proctest.CLI{T: o.t, Binary: bin.release, Endpoints: o.Endpoints(), Credential: o.credential}
	return cli.Command(append(args, "--json", "--timeout=1m")...)
}

// printed has the fields of the commands' results that the tests need.
type printed struct {
	Credential, Digest string
	Records            int
}

func (o *operator) run(args ...string) (p printed) {
	o.t.Helper()
	code, out, errs := proctest.Run(o.t, o.command(args...))
	if code != 0 {
		o.t.Fatalf("%v: exit code %d: %s", args, code, errs)
	}
	if args[0] == "restore" || args[0] == "tenant" {
		must(o.t, json.Unmarshal([]byte(out), &p))
	}
	return p
}

// refuse runs a command that must fail with a text.
func (o *operator) refuse(want string, args ...string) {
	o.t.Helper()
	if code, _, errs := proctest.Run(o.t, o.command(args...)); code == 0 || !strings.Contains(errs, want) {
		o.t.Errorf("%v: exit code %d, want an error with %q: %s", args, code, want, errs)
	}
}

func (o *operator) open(credential string) *client.Client {
	o.t.Helper()
	cl, err := o.Open(credential)
	must(o.t, err)
	return cl
}

// ok returns a function that returns v, or ends the test if there was an error.
func ok[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}

func appendBodies(t *testing.T, cl *client.Client, stream string, bodies ...string) {
	t.Helper()
	var records []client.Record
	for _, b := range bodies {
		records = append(records, client.Record{Body: []byte(b)})
	}
	ok(cl.Append(t.Context(), stream, records, client.AppendOptions{}))(t)
}

// bodiesOf returns a stream's records up to a timestamp, as "SEQ=BODY". at 0 stands for all.
func bodiesOf(t *testing.T, cl *client.Client, stream string, at uint64) (bodies []string) {
	t.Helper()
	for _, r := range ok(workload.ReadStream(t.Context(), cl, stream))(t) {
		if at == 0 || r.Version <= at {
			bodies = append(bodies, fmt.Sprintf("%d=%s", r.Seq, r.Body))
		}
	}
	return bodies
}

// lastingKeys returns the keys without an expiry at a timestamp, as "VERSION VALUE".
func lastingKeys(t *testing.T, cl *client.Client, at uint64) map[string]string {
	t.Helper()
	page := ok(cl.ScanPage(t.Context(), client.ScanOptions{At: at, Limit: 10_000}))(t)
	all := map[string]string{}
	for _, item := range page.Items {
		if item.Expires.IsZero() {
			all[string(item.Key)] = fmt.Sprintf("%d %s", item.Version, item.Value)
		}
	}
	return all
}

// Under the bank and messenger workloads, with a backup each second, restores to ten moments have the bank's sum and
// the source's data and digest. Half of them go into a cluster with another keyfile.
func TestRestoresToRandomMoments(t *testing.T) {
	if testing.Short() {
		t.Skip("needs two clusters, a load, and ten restores")
	}
	home, fresh := newOperator(t, proc.Options{}), newOperator(t, proc.Options{Nodes: 1})
	ctx, dest := t.Context(), "dir:"+t.TempDir()
	source := ok(home.Tenant(ctx, "acme"))(t)
	ok(home.Split(ctx, "acme", workload.SplitKeys("")...))(t)
	appendBodies(t, source, "~truncated", "a", "b", "c")
	appendBodies(t, source, "~deleted", "d", "e")
	appendBodies(t, source, "~redacted", "secret", "public")
	session := ok(live.StartSession(ctx, live.SessionConfig{Name: "acme", Tenant: home.Tenant, Timeout: 2 * time.Minute,
		Workloads: []string{"bank", "messenger"}, Load: load.Config{Pace: 50 * time.Millisecond}}))(t)
	defer session.Stop()

	var moments []uint64
	home.run("backup", "run", "--to", dest)
	first := ok(source.Begin(ctx))(t)
	mistakes := []func(){
		func() { ok(source.Truncate(ctx, "~truncated", 4))(t) },
		func() { ok(source.DeleteStream(ctx, "~deleted", nil))(t) },
		func() { ok(source.Redact(ctx, "~redacted", 1))(t) },
		func() { appendBodies(t, source, "~deleted", "again") },
	}
	var done []uint64 // a timestamp after each mistake
	for _, mistake := range mistakes {
		must(t, session.Await(ctx, session.Now(), 100, 30))
		moments = append(moments, ok(source.Begin(ctx))(t))
		mistake()
		done = append(done, ok(source.Begin(ctx))(t))
		home.run("backup", "run", "--to", dest)
	}
	must(t, session.Finish(ctx).Err())
	for len(moments) < 10 {
		at := first + rand.Uint64N(done[3]-first)
		if !slices.ContainsFunc([]int{0, 1, 3}, func(i int) bool { return moments[i] < at && at < done[i] }) {
			moments = append(moments, at)
		}
	}
	for i, at := range moments {
		name, moment, target := fmt.Sprint("copy", i), fmt.Sprint(at), home
		args := []string{"restore", "--from", dest, "--tenant", "acme", "--at", moment, "--as", name}
		if i%2 == 1 {
			target, args = fresh, append(args, "--source-keyfile", home.Keyfile())
		}
		restored := target.open(target.run(args...).Credential)
		want := home.run("tenant", "digest", "acme", "--skip-expiring", "--at", moment)
		if got := target.run("tenant", "digest", name, "--skip-expiring"); got != want {
			t.Errorf("moment %d: digest %v, want %v", at, got, want)
		}
		compareWithSource(t, source, restored, at)
		wantStreams := map[string][]string{"~redacted": {"1=", "2=public"}, "~truncated": nil, "~deleted": nil}
		if at < done[0] {
			wantStreams["~truncated"] = []string{"1=a", "2=b", "3=c"}
		}
		if at < done[1] {
			wantStreams["~deleted"] = []string{"1=d", "2=e"}
		}
		for stream, want := range wantStreams {
			if got := bodiesOf(t, restored, stream, 0); !slices.Equal(got, want) {
				t.Errorf("moment %d: %s has %v, want %v", at, stream, got, want)
			}
		}
	}
}

// compareWithSource checks the workloads' data by the tenants' own reads, which share no code with a restore.
func compareWithSource(t *testing.T, source, restored *client.Client, at uint64) {
	t.Helper()
	keys, sum := lastingKeys(t, restored, 0), 0
	if want := lastingKeys(t, source, at); !reflect.DeepEqual(keys, want) {
		t.Errorf("moment %d: keys %v, want %v", at, keys, want)
	}
	for key, text := range keys {
		if strings.Contains(key, "/bank/") {
			sum += ok(strconv.Atoi(strings.Fields(text)[1]))(t)
		}
	}
	if sum != 600 {
		t.Errorf("moment %d: the bank has %d, want 600", at, sum)
	}
	for s, err := range source.Streams(t.Context(), "") {
		must(t, err)
		if s.Name[0] != '~' && !slices.Equal(bodiesOf(t, restored, s.Name, 0), bodiesOf(t, source, s.Name, at)) {
			t.Errorf("moment %d: stream %s differs", at, s.Name)
		}
	}
}

// A clone from before a mistake replaces the tenant. Clients keep their credentials and the current roles.
func TestCloneReplacesATenant(t *testing.T) {
	o, ctx := newOperator(t, proc.Options{Nodes: 1}), t.Context()
	app, key := ok(o.Tenant(ctx, "acme"))(t), []byte("k")
	setReader := func(prefix string) {
		must(t, o.admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "reader",
			Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte(prefix)}}}))
	}
	setReader("")
	reader := o.open(ok(o.admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "",
		client.CredentialLimits{Role: "reader"}))(t).Credential)
	ok(app.Put(ctx, key, []byte("good"), client.PutOptions{}))(t)
	before := ok(app.Begin(ctx))(t)
	ok(app.Put(ctx, key, []byte("bad"), client.PutOptions{}))(t)
	token := ok(app.Changes(ctx, client.KeyPrefix(nil), client.ChangesOptions{}))(t).Token
	setReader("k")
	cloned := o.run("tenant", "clone", "acme", "--at", fmt.Sprint(before), "--as", "fixed")
	o.refuse("already", "tenant", "clone", "acme", "--as", "fixed")
	o.refuse("lies before its history", "tenant", "digest", "fixed", "--at", fmt.Sprint(before))
	o.refuse("already", "tenant", "clone", "fixed", "--as", "acme")
	if origin := ok(o.admin.GetTenant(ctx, "fixed"))(t).Origin; origin.Tenant != "acme" || len(origin.DomainIds) != 1 {
		t.Errorf("the clone's origin is %v", origin)
	}
	must(t, o.admin.SetRole(ctx, "fixed", &vipkvpb.Role{Name: "reader", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ}}}))

	o.run("tenant", "replace", "acme", "--by", "fixed")
	o.refuse("is suspended", "tenant", "replace", "acme", "--by", "fixed") // a repetition does not swap back
	for _, cl := range []*client.Client{app, reader} {
		if item := ok(cl.Get(ctx, key))(t); string(item.Value) != "good" {
			t.Errorf("after the replacement, the key has %q", item.Value)
		}
	}
	if _, err := reader.Get(ctx, []byte("other")); err == nil || !strings.Contains(err.Error(), "reader") {
		t.Errorf("the current role must deny other keys, got %v", err)
	}
	if _, err := app.GetAt(ctx, key, before); !errors.As(err, new(*rpcerr.BelowSafePointError)) {
		t.Errorf("a read from before the replacement: %v", err)
	}
	if _, err := app.Changes(ctx, client.KeyPrefix(nil), client.ChangesOptions{WatchOptions: client.WatchOptions{Token: token}}); err == nil {
		t.Error("a watch continues across the replacement")
	}
	if _, err := o.open(cloned.Credential).Get(ctx, key); !errors.As(err, new(*rpcerr.TenantStateError)) {
		t.Errorf("the replaced data must be suspended, got %v", err)
	}
	if testing.Short() {
		return
	}
	o.run("tenant", "resume", "fixed")
	o.run("tenant", "replace", "acme", "--by", "fixed")
	if item := ok(app.Get(ctx, key))(t); string(item.Value) != "bad" {
		t.Errorf("after the swap back, the key has %q", item.Value)
	}
}
