package node_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto/porttest"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// run starts a node that may never serve, and returns a function that waits for its end.
func (c *cluster) run(cfg node.Config) (stop func() error) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx, cfg) }()
	stopped := false
	stop = func() error {
		if stopped {
			return nil
		}
		stopped = true
		cancel()
		return <-done
	}
	c.t.Cleanup(func() { _ = stop() })
	return stop
}

// says waits until /readyz of a node contains a reason.
func (c *cluster) says(addr, reason string) {
	c.t.Helper()
	c.wait("the reason: "+reason, func() error { return readyzSays(addr, reason) })
}

func readyzSays(addr, reason string) error {
	resp, err := http.Get("http://" + addr + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(text), reason) {
		err = errors.New(string(text))
	}
	return err
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func move(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// A machine that started before its data disk was mounted made a second cluster under the old addresses. Now it waits
// for the disk and then continues.
func TestUnmountedDiskMakesNoCluster(t *testing.T) {
	c := newCluster(t, 1)
	c.stop(1)
	away := c.data(0) + ".away"
	move(t, c.data(0), away)
	cfg := c.config(1)
	ready := make(chan node.Addresses, 1)
	cfg.Ready = func(a node.Addresses) { ready <- a }
	stop := c.run(cfg)
	c.says(cfg.ListenHTTP, "not mounted")
	if _, err := os.Stat(c.data(0)); err == nil {
		t.Error("something was made in the empty data directory")
	}
	move(t, away, c.data(0))
	select {
	case <-ready:
	case <-time.After(patience):
		t.Error("the node does not go on when its disk is there")
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// deafNetwork has listeners that fail when they accept a connection.
type deafNetwork struct{ node.Network }

type deafListener struct{ net.Listener }

var errDeaf = errors.New("the port is broken")

func (deafNetwork) Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	return deafListener{l}, err
}

func (deafListener) Accept() (net.Conn, error) { return nil, errDeaf }

// A node that waited for a cluster kept running after its HTTP server had failed.
func TestFatalErrorEndsAWaitingNode(t *testing.T) {
	home := t.TempDir()
	c := &cluster{t: t, home: home, dir: filepath.Join(home, "data")}
	cfg := c.config(1)
	cfg.Init, cfg.AdminCredentialOut, cfg.Net = false, "", deafNetwork{}
	if err := encryption.CreateKeyfile(cfg.Keyfile); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := node.Run(ctx, cfg); !errors.Is(err, errDeaf) {
		t.Errorf("the node ends with %v", err)
	}
}

// Raft needs stores that keep acknowledged entries: a store on an old copy has lost some.
func TestOldCopyIsRefused(t *testing.T) {
	c := newCluster(t, 3)
	c.stop(3)
	copies := t.TempDir()
	copyTree(t, c.data(2), copies+"/data")
	copyTree(t, c.data(2)+".identity", copies+"/identity")
	c.start(3)
	c.waitReplicated()
	c.stop(3)

	// A copy of the data directory alone is detected by the number in the identity directory.
	move(t, c.data(2), copies+"/newest")
	copyTree(t, copies+"/data", c.data(2))
	if err := node.Run(t.Context(), c.config(3)); !errors.Is(err, node.ErrOldCopy) {
		t.Errorf("the old copy ends with %v", err)
	}

	// If the identity directory was copied at the same moment, only the other nodes can detect the copy.
	if err := os.RemoveAll(c.data(2) + ".identity"); err != nil {
		t.Fatal(err)
	}
	copyTree(t, copies+"/identity", c.data(2)+".identity")
	for range 3 { // each start raises its generation
		c.refusesCopy(c.config(3))
	}
}

// refusesCopy starts a node on an old copy of both directories and waits until it is refused. The other nodes refuse
// it if they know the node's newest process. If that process stopped before they learned of it, the store ends itself,
// because it lacks entries that it has acknowledged.
func (c *cluster) refusesCopy(cfg node.Config) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx, cfg) }()
	ended := false
	c.wait("the old copy is refused", func() error {
		select {
		case err := <-done:
			ended = true
			if !errors.Is(err, replica.ErrLogLost) {
				c.t.Fatalf("the old copy ends with %v", err)
			}
			return nil
		default:
			return readyzSays(cfg.ListenHTTP, "is an old copy")
		}
	})
	cancel()
	if ended {
		return
	}
	if err := <-done; err != nil && !errors.Is(err, replica.ErrLogLost) { // one peer may refuse it while another reaches its store
		c.t.Error(err)
	}
}

// If two processes run on copies of one directory, the second is refused for as long as the first answers.
func TestSecondProcessIsRefused(t *testing.T) {
	c := newCluster(t, 3)
	c.stop(3)
	twin := c.config(3)
	twin.DataDir, twin.Listen, twin.ListenPeer, twin.ListenHTTP =
		t.TempDir()+"/twin", "127.0.0.1:0", "127.0.0.1:0", porttest.Reserve(t)
	copyTree(t, c.data(2), twin.DataDir)
	copyTree(t, c.data(2)+".identity", twin.DataDir+".identity")
	c.start(3)
	c.waitReplicated()
	stop := c.run(twin)
	c.says(twin.ListenHTTP, "refused") // as a second process or, when the machine is slow, as an old copy
	c.waitReplicated()
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A node that lost its identity directory, but not its data, returns as the same node.
func TestLostKeyIsReplaced(t *testing.T) {
	c := newCluster(t, 3)
	c.stop(3)
	old := t.TempDir() + "/old"
	move(t, c.data(2)+".identity", old)
	stop := c.run(c.config(3))
	c.says(c.config(3).ListenHTTP, "join-token create --node 3")
	if err := stop(); err != nil {
		t.Error(err)
	}
	cfg := c.config(3)
	cfg.Join, cfg.JoinToken = []string{c.nodes[0].addrs.Peer}, c.joinToken(3)
	c.startWith(3, cfg)
	c.waitReplicated()
	if nodes, err := c.admin.Admin().ListNodes(t.Context()); err != nil || len(nodes) != 3 {
		t.Errorf("%d nodes, %v", len(nodes), err)
	}
	// The old key is invalid now.
	c.stop(3)
	if err := os.RemoveAll(c.data(2) + ".identity"); err != nil {
		t.Fatal(err)
	}
	move(t, old, c.data(2)+".identity")
	stop = c.run(c.config(3))
	c.says(c.config(3).ListenHTTP, "newer certificate")
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Nodes that all restarted at new addresses did not find each other: only the placement driver distributed addresses,
// and it needs a quorum.
func TestNodesThatMovedFindEachOther(t *testing.T) {
	c := newCluster(t, 3)
	acme := c.tenant("acme")
	if _, err := acme.Put(t.Context(), []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	c.stopAll()
	moved := []string{porttest.Reserve(t), porttest.Reserve(t), porttest.Reserve(t)}
	for i := range 3 {
		cfg := c.config(i + 1)
		cfg.ListenPeer, cfg.Join = moved[i], moved
		c.startWith(i+1, cfg)
	}
	c.waitReplicated()
	if got, err := acme.Get(t.Context(), []byte("k")); err != nil || string(got.Value) != "v" {
		t.Errorf("got %q, %v", got.Value, err)
	}
}

// A node with another keyfile joined. It stopped the cluster when it became leader of the system range, because it
// could not read the records.
func TestAnotherKeyfileDoesNotJoin(t *testing.T) {
	c := newCluster(t, 1)
	cfg := c.config(2)
	cfg.Keyfile, cfg.ListenHTTP = t.TempDir()+"/keyfile", porttest.Reserve(t)
	if err := encryption.CreateKeyfile(cfg.Keyfile); err != nil {
		t.Fatal(err)
	}
	stop := c.run(cfg)
	c.says(cfg.ListenHTTP, "no root key in common")
	if err := stop(); err != nil {
		t.Error(err)
	}
	if nodes, err := c.admin.Admin().ListNodes(t.Context()); err != nil || len(nodes) != 1 {
		t.Errorf("%d nodes, %v", len(nodes), err)
	}
}

// A node that was killed while it made a cluster never started again.
func TestFoundingIsRepeated(t *testing.T) {
	home := t.TempDir()
	if err := encryption.CreateKeyfile(home + "/keyfile"); err != nil {
		t.Fatal(err)
	}
	k, err := encryption.LoadKeyfile(home + "/keyfile")
	if err != nil {
		t.Fatal(err)
	}
	system, err := encryption.SystemDomain(k, encryption.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer system.Close()
	e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		self := &internalpb.NodeInfo{PeerAddress: "node1"}
		if _, _, err := member.Bootstrap(e, system, self); err != nil {
			t.Fatal(err)
		}
	}
}
