package node_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/operate/recovery"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func fileHashes(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	hashes := map[string][sha256.Size]byte{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == engine.Ballast {
			return err
		}
		content, err := os.ReadFile(path)
		hashes[path] = sha256.Sum256(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return hashes
}

// endsAfter is a context that is cancelled when it has been asked some number of times.
type endsAfter struct {
	context.Context
	left *int
}

func (c endsAfter) Err() error {
	if *c.left--; *c.left < 0 {
		return context.Canceled
	}
	return nil
}

// leaveIntent gives a key an intent whose primary key, "b", has none. The intent gets the stored value of the key like.
func (c *cluster) leaveIntent(i int, like, key []byte, start uint64) {
	c.withEngine(i-1, func(e engine.Engine) {
		intent := []byte{0x12, 0} // see docs/internals/formats.md
		for _, n := range []uint64{start + 1, start + 2, uint64(proto.Timestamp(start).Physical())} {
			intent = binary.BigEndian.AppendUint64(intent, n)
		}
		value, err := e.Get(keys.Version(like, proto.Timestamp(start)))
		c.must(err)
		var b storage.Batch
		b.Set(keys.Data(key), slices.Concat(intent, []byte{1, 2, byte(keys.SpacePlain), 'b'}, value))
		c.must(e.Commit(&b, true))
	})
}

func agree(*recovery.Plan) error { return nil }

func (c *cluster) survivors(nodes ...int) recovery.Config {
	cfg := recovery.Config{Keyfile: filepath.Join(c.home, "keyfile")}
	for _, i := range nodes {
		cfg.Survivors = append(cfg.Survivors, node.Copy{DataDir: c.data(i - 1), PeerAddress: porttest.Reserve(c.t)})
	}
	return cfg
}

// recovered starts the nodes of a recovered cluster.
func (c *cluster) recovered(result *recovery.Result) *cluster {
	c.t.Helper()
	r := &cluster{t: c.t, home: c.home, dir: filepath.Dir(result.Nodes[0].DataDir)}
	c.t.Cleanup(r.stopAll)
	for i, n := range result.Nodes {
		cfg := c.config(int(n.ID))
		cfg.DataDir, cfg.Init, cfg.AdminCredentialOut = n.DataDir, false, ""
		cfg.Listen, cfg.ListenPeer, cfg.ListenHTTP = porttest.Reserve(c.t), n.Source.PeerAddress, porttest.Reserve(c.t)
		r.startWith(i+1, cfg)
	}
	secret, err := os.ReadFile(filepath.Join(c.home, "admin.credential"))
	c.must(err)
	r.admin = r.open(strings.TrimSpace(string(secret)))
	return r
}

func TestLostMajorityTheLastNodeIsRecoveredAndGrowsToThree(t *testing.T) {
	c := newCluster(t, 3)
	ctx := t.Context()
	_, credential, err := c.admin.Admin().CreateTenant(ctx, "acme")
	c.must(err)
	acme := c.open(credential)
	c.splitAt("acme", "m")
	c.tenant("barred")
	_, err = c.admin.Admin().SuspendTenant(ctx, "barred")
	c.must(err)
	both := []client.Mutation{{Key: []byte("a"), Value: []byte("1")}, {Key: []byte("z"), Value: []byte("1")}}
	written, err := acme.Commit(ctx, client.Transaction{Mutations: both})
	c.must(err)
	_, err = acme.Get(ctx, []byte("z")) // waits until the intent is a version
	c.must(err)
	for _, key := range [][]byte{nil, keys.TenantPrefix(1), keys.TenantPrefix(2)} {
		c.verified(key) // node 1 has all entries
	}
	if _, err := recovery.Examine(ctx, c.survivors(1)); !errors.Is(err, engine.ErrLocked) {
		t.Fatalf("while the node runs: %v", err)
	}
	c.stop(3)
	c.stop(2)
	c.stop(1)
	out := filepath.Join(c.home, "recovered")
	if _, err := recovery.Apply(ctx, c.survivors(1, 2), out, agree); !errors.Is(err, recovery.ErrNotNeeded) {
		t.Fatalf("two of three: %v", err)
	}
	c.leaveIntent(1, keys.Plain(1, []byte("z")), keys.Plain(1, []byte("y")), written.Version)
	cfg, before := c.survivors(1), fileHashes(t, c.data(0))
	plan, err := recovery.Examine(ctx, cfg)
	c.must(err)
	if !slices.Equal(plan.Lost, []proto.NodeID{2, 3}) || len(plan.Spans) != 3 || !plan.HoldsTenants() ||
		plan.Spans[1].Fate != recovery.Behind || plan.Spans[1].NewestMs != proto.Timestamp(written.Version).Physical() {
		t.Fatalf("%+v", plan)
	}
	if _, err := recovery.Apply(ctx, cfg, filepath.Join(c.data(0), "out"), agree); err == nil {
		t.Fatal("the result was put inside the survivor")
	}
	var result *recovery.Result
	stride := 1
	if testing.Short() {
		stride = 7
	}
	for steps := 0; result == nil; steps += stride {
		result, err = recovery.Apply(endsAfter{ctx, new(steps)}, cfg, out, agree)
		if _, statErr := os.Stat(out); err != nil && (!errors.Is(err, context.Canceled) || statErr == nil) {
			t.Fatalf("interrupted after %d steps: %v, %v", steps, err, statErr)
		}
	}
	if again, err := recovery.Apply(ctx, cfg, out, agree); err != nil || !again.Repeated || again.Cluster != result.Cluster {
		t.Fatalf("once more: %+v, %v", again, err)
	}

	c.start(2) // a lost node returns, and changes nothing
	r := c.recovered(result)
	r.problems("vipkv cluster recover confirm")
	if _, err := r.open(credential).Get(ctx, []byte("a")); err == nil || !strings.Contains(err.Error(), "suspended") {
		t.Fatalf("before the confirmation: %v", err)
	}
	if _, err := r.admin.Admin().ListCredentials(ctx, client.Owner{Tenant: "acme"}); err != nil {
		t.Fatal(err)
	}
	if done, err := r.admin.Admin().ConfirmRecovery(ctx); err != nil || !slices.Equal(done.Resumed, []string{"acme"}) {
		t.Fatalf("%v, %v", done, err)
	}
	r.start(2)
	r.start(3)
	r.healthy(1, 4, 5)
	r.verified(keys.TenantPrefix(1))
	r.verified(nil)
	r.verified(keys.TenantPrefix(2))
	r.waitEvent("cluster", "confirmed the recovery")
	r.waitEvent("cluster", "has stopped serving")
	r.stop(1)
	acme = r.open(credential)
	for _, m := range both {
		if got, err := acme.Get(ctx, m.Key); err != nil || string(got.Value) != "1" {
			t.Fatalf("%s: %q, %v", m.Key, got.Value, err)
		}
	}
	if got, err := acme.Get(ctx, []byte("y")); !errors.Is(err, client.ErrNotFound) {
		t.Fatalf("the key of a transaction whose primary key was lost: %+v, %v", got, err)
	}
	if later, err := acme.Commit(ctx, client.Transaction{Mutations: both}); err != nil || later.Version <= written.Version {
		t.Fatalf("version %d after %d: %v", later.Version, written.Version, err)
	}
	if !maps.Equal(before, fileHashes(t, c.data(0))) {
		t.Error("the survivor's files have changed")
	}
}

// Two of four nodes are a quorum of some ranges only, and the result must use both.
func TestLostMajorityWithTwoSurvivors(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: two clusters")
	}
	c := newCluster(t, 4)
	ctx := t.Context()
	_, credential, err := c.admin.Admin().CreateTenant(ctx, "acme")
	c.must(err)
	names := []string{"b", "d", "f", "h", "k", "m", "p"}
	c.splitAt("acme", names...)
	c.wait("replicas on node 4", func() error {
		nodes, err := c.admin.Admin().ListNodes(ctx)
		if err == nil && nodes[3].Replicas < 4 {
			err = errors.New("it has too few")
		}
		return err
	})
	acme := c.open(credential)
	for _, name := range names {
		_, err := acme.Put(ctx, []byte(name), []byte(name), client.PutOptions{})
		c.must(err)
		c.verified(keys.Plain(1, []byte(name)))
	}
	c.stopAll()
	result, err := recovery.Apply(ctx, c.survivors(2, 4), filepath.Join(c.home, "recovered"), agree)
	c.must(err)
	r := c.recovered(result)
	done, err := r.admin.Admin().ConfirmRecovery(ctx)
	if err != nil || (len(done.Resumed) == 1) != result.Plan.HoldsTenants() {
		t.Fatalf("%v, %v after %+v", done, err, result.Plan)
	}
	acme = r.open(credential)
	for _, name := range names {
		if got, err := acme.Get(ctx, []byte(name)); err != nil || string(got.Value) != name {
			t.Errorf("%s: %q, %v after %+v", name, got.Value, err, result.Plan)
		}
	}
}
