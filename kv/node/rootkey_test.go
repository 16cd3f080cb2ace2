package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
)

// restart restarts nodes one after the other.
func (c *cluster) restart(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.stop(i)
		cfg := c.config(i)
		cfg.ResealAfter = time.Millisecond
		c.startWith(i, cfg)
		c.waitReplicated()
	}
}

// After the theft of a machine with its keyfile, the root key could not be replaced. Now it is replaced node by node
// while the cluster serves. A node without the new key prevents the change. A node with only the old key is refused
// afterwards.
func TestStolenKeyfileOpensTheClusterForEver(t *testing.T) {
	c := newCluster(t, 3)
	ctx := t.Context()
	keyfile, stolen := filepath.Join(c.home, "keyfile"), filepath.Join(c.home, "stolen")
	content, err := os.ReadFile(keyfile)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(stolen, content, 0o600); err != nil {
		t.Fatal(err)
	}
	acme := c.tenant("acme")
	if _, err := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	added, err := encryption.AddRootKey(keyfile)
	if err != nil {
		t.Fatal(err)
	}
	c.restart(1, 2)
	c.rootKeys("k1 active [], k2 unused [3]")
	err = c.admin.Admin().ActivateRootKey(ctx, added.ID)
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "[3] lack the root key k2") {
		t.Errorf("node 3 lacks the key: %v", err)
	}
	c.restart(3)
	c.rootKeys("k1 active [], k2 unused []")
	if err := c.admin.Admin().ActivateRootKey(ctx, added.ID); err != nil {
		t.Fatal(err)
	}
	c.rootKeys("k1 unused [], k2 active []")
	if err := encryption.RemoveRootKey(keyfile, "k1"); err != nil {
		t.Fatal(err)
	}
	c.restart(1, 2, 3)
	c.rootKeys("k2 active []")
	c.stopAll() // so that no process has the old key in memory
	for i := range 3 {
		c.start(i + 1)
	}
	c.waitReplicated()
	got, err := acme.Get(ctx, []byte("k"))
	if err != nil || string(got.Value) != "v" {
		t.Errorf("%v, %v", got, err)
	}
	c.tenant("another")

	c.stop(3)
	thief := c.config(3)
	thief.Keyfile = stolen
	if err := node.Run(ctx, thief); !errors.Is(err, node.ErrWrongKeyfile) ||
		!strings.Contains(err.Error(), added.Fingerprint) {
		t.Errorf("a node with the old keyfile: %v", err)
	}
}

// A cluster that has never activated a root key keeps its first one, whichever key a keyfile marks as active. Otherwise
// it would call the first key unused without having sealed its records again, and removing that key would lose them.
func TestAnotherCopyOfTheKeyfileMakesANeededKeyUnused(t *testing.T) {
	c := newCluster(t, 1)
	ctx, keyfile := t.Context(), filepath.Join(c.home, "keyfile")
	acme := c.tenant("acme")
	if _, err := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	_, err := encryption.AddRootKey(keyfile)
	content, readErr := os.ReadFile(keyfile)
	marked := strings.Replace(string(content), `"active": "k1"`, `"active": "k2"`, 1)
	if err := errors.Join(err, readErr, os.WriteFile(keyfile, []byte(marked), 0o600)); err != nil || marked == string(content) {
		t.Fatalf("the keyfile does not mark k2: %v", err)
	}
	c.restart(1)
	c.rootKeys("k1 active [], k2 unused []")
	if err := c.admin.Admin().ActivateRootKey(ctx, "k2"); err != nil {
		t.Fatal(err)
	}
	c.rootKeys("k1 unused [], k2 active []")
	if err := encryption.RemoveRootKey(keyfile, "k1"); err != nil {
		t.Fatal(err)
	}
	c.restart(1)
	if got, err := acme.Get(ctx, []byte("k")); err != nil || string(got.Value) != "v" {
		t.Errorf("%v, %v", got, err)
	}
}

// rootKeys waits until the list of root keys is as expected.
func (c *cluster) rootKeys(want string) {
	c.t.Helper()
	c.wait("the root keys "+want, func() error {
		keys, err := c.admin.Admin().ListRootKeys(context.Background())
		if err != nil {
			return err
		}
		var have []string
		for _, k := range keys {
			have = append(have, fmt.Sprint(k.Id, " ", proto.Word(k.State), " ", k.MissingOn))
		}
		if got := strings.Join(have, ", "); got != want {
			return fmt.Errorf("have %s", got)
		}
		return nil
	})
}
