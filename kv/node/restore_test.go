package node_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/porttest"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// restored starts a second cluster on copies of c's data directories.
func (c *cluster) restored(copies []node.Copy) *cluster {
	c.t.Helper()
	if _, err := node.Restore(c.home+"/keyfile", copies); err != nil {
		c.t.Fatal(err)
	}
	r := &cluster{t: c.t, home: c.home, dir: c.dir}
	c.t.Cleanup(r.stopAll)
	for i, copied := range copies {
		cfg := c.config(i + 1)
		cfg.DataDir, cfg.Init, cfg.AdminCredentialOut = copied.DataDir, false, ""
		cfg.Listen, cfg.ListenPeer, cfg.ListenHTTP = porttest.Reserve(c.t), copied.PeerAddress, porttest.Reserve(c.t)
		r.nodes = append(r.nodes, nil)
		r.startWith(i+1, cfg)
	}
	return r
}

// Nodes on copies joined the original cluster if it was running, and served its data.
func TestRestoredCopyNeverTalksToTheOriginal(t *testing.T) {
	c := newCluster(t, 3)
	ctx := context.Background()
	_, credential, err := c.admin.Admin().CreateTenant(ctx, "acme")
	if err != nil {
		t.Fatal(err)
	}
	acme := c.open(credential)
	put := func(cl *client.Client, value string) {
		t.Helper()
		if _, err := cl.Put(ctx, []byte("k"), []byte(value), client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(cl *client.Client, value string) {
		t.Helper()
		if got, err := cl.Get(ctx, []byte("k")); err != nil || string(got.Value) != value {
			t.Fatalf("got %q, %v; want %q", got.Value, err, value)
		}
	}
	put(acme, "before")
	c.stopAll()
	var copies []node.Copy
	for i := range 3 {
		to := fmt.Sprintf("%s/copy%d", t.TempDir(), i+1)
		copyTree(t, c.data(i), to)
		copies = append(copies, node.Copy{DataDir: to, PeerAddress: porttest.Reserve(t)})
	}
	for i := range 3 {
		c.start(i + 1)
	}
	c.waitReplicated()
	put(acme, "after")

	_, err = node.Restore(c.home+"/keyfile", copies[:1])
	if err == nil || !strings.Contains(err.Error(), "no quorum") {
		t.Fatalf("one copy of three: %v", err)
	}
	r := c.restored(copies)
	again := r.open(credential)
	want(again, "before")
	put(again, "elsewhere")
	want(acme, "after")
	nodes, err := c.admin.Admin().ListNodes(ctx)
	if err != nil || len(nodes) != 3 {
		t.Fatalf("%d nodes, %v", len(nodes), err)
	}
	for i, n := range nodes {
		if n.PeerAddress != c.nodes[i].addrs.Peer {
			t.Errorf("the original believes that node %d is at %s", n.Id, n.PeerAddress)
		}
	}
}

// After a crash between the removals of two markers, Restore refused the copies. And a node started on a marked store,
// which may still belong to the old cluster.
func TestRestoreInterruptedWhileRemovingMarkers(t *testing.T) {
	c := newCluster(t, 3)
	c.stopAll()
	var copies []node.Copy
	for i := range 3 {
		to := t.TempDir() + "/copy"
		copyTree(t, c.data(i), to)
		copies = append(copies, node.Copy{DataDir: to, PeerAddress: porttest.Reserve(t)})
	}
	first, err := node.Restore(c.home+"/keyfile", copies)
	if err != nil {
		t.Fatal(err)
	}
	store, err := engine.OpenPebble(copies[2].DataDir, engine.Options{FS: engine.DefaultFS()})
	if err != nil {
		t.Fatal(err)
	}
	var b storage.Batch
	b.Set(keys.Store("restoring"), slices.Concat(first[2].Member.Cluster[:], []byte("the old cluster.")))
	if err := errors.Join(store.Commit(&b, true), store.Close()); err != nil {
		t.Fatal(err)
	}

	cfg := c.config(3)
	cfg.DataDir, cfg.ListenPeer = copies[2].DataDir, copies[2].PeerAddress
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if err := node.Run(ctx, cfg); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("start on a marked store: %v", err)
	}
	if again, err := node.Restore(c.home+"/keyfile", copies); err != nil || !slices.Equal(again, first) {
		t.Fatalf("got %v, %v; want %v", again, err, first)
	}
	_, err = node.Restore(c.home+"/keyfile", copies)
	if err == nil || !strings.Contains(err.Error(), "holds the identity") {
		t.Errorf("after the end: %v", err)
	}
}
