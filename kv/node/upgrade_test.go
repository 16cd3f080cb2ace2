package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// newFirstCluster starts a cluster at version 1, of one node that knows no newer version.
func newFirstCluster(t *testing.T) *cluster {
	t.Helper()
	t.Parallel()
	home := t.TempDir()
	c := &cluster{t: t, home: home, dir: filepath.Join(home, "data")}
	if err := encryption.CreateKeyfile(filepath.Join(home, "keyfile")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.stopAll)
	c.startWith(1, node.AsFirstBinary(c.config(1)))
	var secret []byte
	c.wait("the admin credential", func() (err error) {
		secret, err = os.ReadFile(filepath.Join(home, "admin.credential"))
		return err
	})
	c.admin = c.open(strings.TrimSpace(string(secret)))
	return c
}

func (c *cluster) waitUpgrade(step string, at version.Version, waitingFor ...uint64) {
	c.t.Helper()
	c.wait("the upgrade's step "+step, func() error {
		u, err := c.admin.Admin().UpgradeStatus(c.t.Context())
		if err == nil && (proto.Word(u.Step) != step || u.Version != uint32(at) || !slices.Equal(u.WaitingFor, waitingFor)) {
			return fmt.Errorf("%v", u)
		}
		return err
	})
}

// expectFormat checks the marker files, which are all that an older binary reads before it refuses a directory.
func (c *cluster) expectFormat(want version.Version, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		marker, err := os.ReadFile(filepath.Join(c.data(i-1), engine.Marker))
		if err != nil || !strings.Contains(string(marker), fmt.Sprintf("\nformat %d\n", want)) {
			c.t.Fatalf("node %d: want format %d, the marker is %q, %v", i, want, marker, err)
		}
	}
}

func TestRollingUpgrade(t *testing.T) {
	c := newFirstCluster(t)
	admin := c.admin.Admin()
	c.start(2)
	c.start(3)
	c.waitReplicated()
	c.waitUpgrade("binaries", version.First, 1)
	if _, err := admin.FinishUpgrade(t.Context(), 0); status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("finish while node 1 is old: %v", err)
	}
	c.stop(1)
	c.start(1)
	c.waitUpgrade("ready", version.First)
	c.waitReplicated()
	c.expectFormat(version.First, 1, 2, 3)

	c.stop(3)
	if _, err := admin.FinishUpgrade(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	c.waitUpgrade("formats", version.First, 3)
	c.expectFormat(version.Newest, 1, 2)
	c.expectFormat(version.First, 3)
	c.stopAll()
	for i := 1; i <= 3; i++ {
		c.start(i)
	}
	c.waitUpgrade("none", version.Newest)
	c.start(4)
	c.expectFormat(version.Newest, 1, 2, 3, 4)
}

// A restored copy must neither lock the old binary out before the upgrade is finished, nor let it in afterwards.
func TestRestoredCopyKeepsItsFormat(t *testing.T) {
	c := newFirstCluster(t)
	for _, want := range []version.Version{version.First, version.Newest} {
		if want > version.First {
			c.start(1)
			c.waitUpgrade("ready", version.First)
			if _, err := c.admin.Admin().FinishUpgrade(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			c.waitUpgrade("none", want)
		}
		c.stop(1)
		copied := &cluster{t: t, dir: t.TempDir()}
		copyTree(t, c.data(0), copied.data(0))
		copies := []node.Copy{{DataDir: copied.data(0), PeerAddress: c.nodes[0].addrs.Peer}}
		if _, err := node.Restore(filepath.Join(c.home, "keyfile"), copies); err != nil {
			t.Fatal(err)
		}
		copied.expectFormat(want, 1)
	}
}
