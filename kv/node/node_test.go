package node_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/node/identity"
	"github.com/vipkv/vipkv/kv/node/peering"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/porttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// cluster has several nodes in this process, with real listeners on loopback and real files.
type cluster struct {
	t     *testing.T
	dir   string // of the stores; the keyfile lies beside it
	home  string
	nodes []*testNode
	tune  []func(*node.Tunables)
	admin *client.Client
	ahead [9]atomic.Int64 // ms by which the wall clock of each node is ahead, from node 1 on
}

type testNode struct {
	addrs  node.Addresses // later starts use the same ports
	cancel context.CancelFunc
	done   chan error
}

// patience is how long a test waits for anything that must happen. A machine that is very slow needs minutes.
const patience = 5 * time.Minute

// newCluster starts n nodes and returns when they form one cluster. Tests with clusters run in parallel, because they
// mostly wait for heartbeats and elections.
func newCluster(t *testing.T, n int, tune ...func(*node.Tunables)) *cluster {
	t.Helper()
	t.Parallel()
	home := t.TempDir()
	c := &cluster{t: t, home: home, tune: tune, dir: filepath.Join(home, "data")}
	if err := encryption.CreateKeyfile(filepath.Join(home, "keyfile")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.stopAll)
	for i := 1; i <= n; i++ {
		c.start(i)
	}
	var secret []byte
	c.wait("the admin credential", func() (err error) {
		secret, err = os.ReadFile(filepath.Join(home, "admin.credential"))
		return err
	})
	c.admin = c.open(strings.TrimSpace(string(secret)))
	c.waitReplicated()
	return c
}

func (c *cluster) data(i int) string { return filepath.Join(c.dir, fmt.Sprint("node", i+1)) }

// config returns the configuration of node i, counted from 1, for its first start or a later one.
func (c *cluster) config(i int) node.Config {
	c.t.Helper()
	level := slog.LevelWarn
	if testing.Verbose() {
		level = slog.LevelInfo
	}
	cfg := node.Config{
		DataDir: c.data(i - 1), Keyfile: filepath.Join(c.home, "keyfile"), Version: "test",
		Logger:   slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})).With("node", i),
		Tunables: node.DefaultTunables(),
		WallMs:   func() int64 { return time.Now().UnixMilli() + c.ahead[i].Load() },
	}
	for _, tune := range c.tune {
		tune(&cfg.Tunables)
	}
	if i <= len(c.nodes) {
		old := c.nodes[i-1].addrs
		cfg.Listen, cfg.ListenPeer, cfg.ListenHTTP = old.Client, old.Peer, old.HTTP
	} else {
		cfg.Listen, cfg.ListenPeer, cfg.ListenHTTP = porttest.Reserve(c.t), porttest.Reserve(c.t), porttest.Reserve(c.t)
		if i > 1 {
			cfg.Join, cfg.JoinToken = []string{c.nodes[0].addrs.Peer}, c.joinToken(0)
		}
	}
	if i == 1 {
		cfg.Init, cfg.AdminCredentialOut = true, filepath.Join(c.home, "admin.credential")
	}
	return cfg
}

// start starts node i, counted from 1, for the first time or again.
func (c *cluster) start(i int) {
	c.t.Helper()
	c.startWith(i, c.config(i))
}

func (c *cluster) startWith(i int, cfg node.Config) {
	c.t.Helper()
	ready := make(chan node.Addresses, 1)
	cfg.Ready = func(a node.Addresses) { ready <- a }
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{cancel: cancel, done: make(chan error, 1)}
	go func() { n.done <- node.Run(ctx, cfg) }()
	select {
	case n.addrs = <-ready:
	case err := <-n.done:
		c.t.Fatalf("node %d: %v", i, err)
	case <-time.After(patience):
		c.t.Fatalf("node %d is not ready", i)
	}
	if i <= len(c.nodes) {
		c.nodes[i-1] = n
	} else {
		c.nodes = append(c.nodes, n)
	}
}

// joinToken makes a token for a new node, or for a member that has lost its key.
func (c *cluster) joinToken(of proto.NodeID) string {
	c.t.Helper()
	token, err := node.JoinToken(filepath.Join(c.home, "keyfile"), identity.DirFor(c.data(0)),
		peering.Token{Expires: time.Now().Add(time.Hour), Node: of})
	if err != nil {
		c.t.Fatal(err)
	}
	return token
}

// stop stops node i if it runs.
func (c *cluster) stop(i int) {
	n := c.nodes[i-1]
	if n.cancel == nil {
		return
	}
	n.cancel()
	n.cancel = nil
	if err := <-n.done; err != nil {
		c.t.Errorf("node %d ended with: %v", i, err)
	}
}

func (c *cluster) stopAll() {
	for i := range c.nodes {
		c.stop(i + 1)
	}
}

func (c *cluster) endpoints() (out []string) {
	for _, n := range c.nodes {
		out = append(out, n.addrs.Client)
	}
	return out
}

func (c *cluster) open(credential string) *client.Client {
	c.t.Helper()
	cl, err := client.Open(context.Background(), client.Options{
		Endpoints: c.endpoints(), Credential: credential, Timeout: patience})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if err := cl.Close(); err != nil {
			c.t.Error(err)
		}
	})
	return cl
}

// dial connects to the first node like a client in another language, with the authority's certificate as root.
func (c *cluster) dial() *grpc.ClientConn { return c.dialNode(0) }

// dialNode is dial for node i+1.
func (c *cluster) dialNode(i int) *grpc.ClientConn {
	c.t.Helper()
	root, err := c.admin.Authority(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(root)
	conn, err := grpc.NewClient(c.endpoints()[i],
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots})))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			c.t.Error(err)
		}
	})
	return conn
}

// tenant makes a tenant and returns a client with its credential.
func (c *cluster) tenant(name string) *client.Client {
	c.t.Helper()
	_, credential, err := c.admin.Admin().CreateTenant(context.Background(), name)
	if err != nil {
		c.t.Fatal(err)
	}
	return c.open(credential)
}

func (c *cluster) tenantID(name string) uint32 {
	c.t.Helper()
	t, err := c.admin.Admin().GetTenant(context.Background(), name)
	if err != nil {
		c.t.Fatal(err)
	}
	return t.Id
}

func (c *cluster) wait(what string, ok func() error) {
	c.t.Helper()
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ok()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: %v", what, err)
		}
		<-tick.C
	}
}

// waitReplicated waits until every node is live and every range has the replicas it wants.
func (c *cluster) waitReplicated() {
	c.t.Helper()
	c.wait("replicas", func() error {
		st, err := c.admin.Admin().Status(context.Background())
		if err != nil {
			return err
		}
		live := 0
		for _, n := range st.Nodes {
			if n.State == vipkvpb.NodeState_NODE_STATE_LIVE {
				live++
			}
		}
		if live != len(c.nodes) || st.Ranges == 0 || st.UnderReplicated > 0 || st.WithoutLeader > 0 {
			return fmt.Errorf("%v", st)
		}
		return nil
	})
}

// Three nodes form a cluster without help. Their data survives a stop of all three.
func TestThreeNodes(t *testing.T) {
	c := newCluster(t, 3)
	ctx := context.Background()
	acme := c.tenant("acme")
	if _, err := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	c.stopAll()
	for i := range 3 {
		c.start(i + 1)
	}
	c.waitReplicated()
	got, err := acme.Get(ctx, []byte("k"))
	if err != nil || string(got.Value) != "v" {
		t.Fatalf("get: %v %v", got, err)
	}
}

// The SDK's package example runs unchanged on a real cluster.
func TestClientExample(t *testing.T) {
	c := newCluster(t, 3)
	_, credential, err := c.admin.Admin().CreateTenant(context.Background(), "example")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test", "-count=1", "-run", "TestExampleUsage", "../client")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", // as in the unit tests, so that their builds are used again
		"VIPKV_ENDPOINTS="+strings.Join(c.endpoints(), ","), "VIPKV_CREDENTIAL="+credential)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// A write was executed and its answer lost. A retry with the same request id, through another node and after the
// leader has changed, returns the recorded answer.
func TestRetryThroughAnotherNode(t *testing.T) {
	c := newCluster(t, 3)
	ctx := context.Background()
	acme := c.tenant("acme")
	id, err := acme.NewRequestID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	appendID, err := acme.NewRequestID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	first, err := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{IfAbsent: true, RequestID: id})
	if err != nil {
		t.Fatal(err)
	}
	records := []client.Record{{ClientID: "m1", Body: []byte("hello")}}
	appended, err := acme.Append(ctx, "talk", records, client.AppendOptions{RequestID: appendID})
	if err != nil {
		t.Fatal(err)
	}
	leader := 0 // stores are numbered as nodes are
	c.wait("the driver knows the range's leader", func() error {
		ranges, _, err := c.admin.Admin().ListRanges(ctx, nil, 0)
		if err == nil {
			leader = int(ranges[len(ranges)-1].LeaderStore)
		}
		if err == nil && leader == 0 {
			err = errors.New("no leader is known")
		}
		return err
	})
	c.stop(leader)
	again, err := acme.Put(ctx, []byte("k"), []byte("v"), client.PutOptions{IfAbsent: true, RequestID: id})
	if err != nil || !again.Duplicate || again.Version != first.Version {
		t.Fatalf("second put: %+v, %v; the first was %+v", again, err, first)
	}
	second, err := acme.Append(ctx, "talk", records, client.AppendOptions{RequestID: appendID})
	if err != nil || !second.Duplicate || second.FirstSeq != appended.FirstSeq {
		t.Fatalf("second append: %+v, %v; the first was %+v", second, err, appended)
	}
	third, err := acme.Append(ctx, "talk", records, client.AppendOptions{}) // another request, the same client id
	if err != nil || !third.Duplicate || third.FirstSeq != appended.FirstSeq {
		t.Fatalf("append with the same client id: %+v, %v", third, err)
	}
	page, err := acme.Latest(ctx, "talk", 10)
	if err != nil || len(page) != 1 {
		t.Fatalf("the stream holds %v, %v", page, err)
	}
}
