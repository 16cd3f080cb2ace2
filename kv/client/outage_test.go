package client_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"math/big"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// failingNode is behind all endpoints of one client, in virtual time.
type failingNode struct {
	advertised            []string
	listener              *bufconn.Listener
	fault                 atomic.Value // a case of testdata/outages.json, "slow", "full", or "" for none
	connections, attempts atomic.Int32 // since the fault began
	running               atomic.Int32 // while it is full
	conns                 sync.Map
	// script, if set before connect, serves a call in the node's place if it returns true.
	script func(method string, s grpc.ServerStream) (bool, error)
}

// connect starts the node, and returns a client that has made a call.
func (n *failingNode) connect(t *testing.T, o client.Options) *client.Client {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{DNSNames: []string{"n.test"}, NotAfter: time.Now().Add(time.Hour), SerialNumber: big.NewInt(1)}
	der, createErr := x509.CreateCertificate(nil, template, template, key.Public(), key)
	root, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(errors.Join(createErr, err))
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(n.serve),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.Creds(credentials.NewServerTLSFromCert(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})))
	n.listener = bufconn.Listen(4 << 20)
	n.fault.Store("")
	go server.Serve(n.listener)
	t.Cleanup(server.Stop)
	o.Endpoints, o.Roots, o.Dial = append(o.Endpoints, "n.test:1"), x509.NewCertPool(), n.dial
	o.Roots.AddCert(root)
	c, err := client.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	n.heal(t, c)
	return c
}

func (n *failingNode) dial(ctx context.Context, _ string) (net.Conn, error) {
	n.connections.Add(1)
	if fault := n.fault.Load(); fault == "frozen" || fault == "down" {
		near, far := net.Pipe()
		if fault == "down" {
			far.Close()
		}
		return near, nil
	}
	conn, err := n.listener.DialContext(ctx)
	if err == nil {
		n.conns.Store(conn, nil)
	}
	return conn, err
}

func (n *failingNode) serve(_ any, s grpc.ServerStream) error {
	n.attempts.Add(1)
	if n.script != nil {
		method, _ := grpc.MethodFromServerStream(s)
		if served, err := n.script(method, s); served {
			return err
		}
	}
	switch n.fault.Load() {
	case "silent", "frozen":
		for n.fault.Load() != "" {
			if err := (wait.Real{}).Sleep(s.Context(), 100*time.Millisecond); err != nil {
				return err
			}
		}
	case "overloaded":
		return rpcerr.Encode(rpcerr.Overloaded("overloaded", 0))
	case "unavailable":
		return status.Error(codes.Unavailable, "cut off")
	case "standby":
		return rpcerr.Encode(rpcerr.NotPrimary(1))
	case "full":
		defer n.running.Add(-1)
		if n.running.Add(1) > 8 {
			return rpcerr.Encode(rpcerr.Overloaded("full", 100*time.Millisecond))
		}
		fallthrough
	case "slow":
		if err := (wait.Real{}).Sleep(s.Context(), 3*time.Second); err != nil {
			return err
		}
	}
	switch method, _ := grpc.MethodFromServerStream(s); method {
	case vipkvpb.KV_Locate_FullMethodName:
		return s.SendMsg(&vipkvpb.LocateResponse{Ranges: []*vipkvpb.RangeRoute{{LeaderEndpoint: "n.test:1", ReplicaEndpoints: n.advertised}}})
	case vipkvpb.KV_Put_FullMethodName:
		return s.SendMsg(&vipkvpb.GetResponse{})
	case vipkvpb.Watch_Subscribe_FullMethodName:
		for req := new(vipkvpb.SubscribeRequest); s.RecvMsg(req) == nil; {
			for _, start := range req.Start {
				s.SendMsg(&vipkvpb.SubscribeResponse{Events: []*vipkvpb.WatchEvent{{Ids: []uint64{start.Id}}}})
			}
		}
		return nil
	}
	return s.SendMsg(&vipkvpb.GetResponse{Found: true})
}

func (n *failingNode) fail(fault string) {
	synctest.Wait()
	n.connections.Store(0)
	n.attempts.Store(0)
	if n.fault.Store(fault); fault == "down" {
		for conn := range n.conns.Range {
			conn.(net.Conn).Close()
		}
	}
}

// heal ends the fault, and requires that the client is served.
func (n *failingNode) heal(t *testing.T, c *client.Client) {
	n.fault.Store("")
	if _, err := c.Get(t.Context(), []byte("k")); err != nil {
		t.Fatal(err)
	}
}

// offerGets begins gets at a rate, and does not wait for them.
func offerGets(t *testing.T, c *client.Client, seconds, perSecond int) {
	for range seconds * perSecond {
		go c.Get(t.Context(), []byte("k"))
		<-time.After(time.Second / time.Duration(perSecond))
	}
}

// behindBalancer returns a node of a cluster whose nodes all advertise the client's endpoint.
func behindBalancer() *failingNode {
	return &failingNode{advertised: []string{"n.test:1", "n.test:1", "n.test:1"}}
}

func TestOutageCostsFewConnectionsAndAttempts(t *testing.T) {
	var table struct {
		Seconds, CallsPerSecond int
		Cases                   map[string]struct{ Connections, Attempts int32 }
	}
	text, err := os.ReadFile("testdata/outages.json")
	if err = errors.Join(err, json.Unmarshal(text, &table)); err != nil {
		t.Fatal(err)
	}
	for fault, most := range table.Cases {
		synctest.Test(t, func(t *testing.T) {
			n := behindBalancer()
			c := n.connect(t, client.Options{})
			n.fail(fault)
			offerGets(t, c, table.Seconds, table.CallsPerSecond)
			// Without any new connection, the client would never leave a bad node or a standby.
			if made, attempts := n.connections.Load(), n.attempts.Load(); made == 0 || made > most.Connections || attempts > most.Attempts {
				t.Errorf("%s: %d connections and %d attempts, want at most %+v", fault, made, attempts, most)
			}
			n.fail(fault)
			offerGets(t, c, 60, 1)
			if made, attempts := n.connections.Load(), n.attempts.Load(); made > 4*most.Connections || attempts > 270 {
				t.Errorf("%s: %d connections and %d attempts for 60 calls in the next minute", fault, made, attempts)
			}
			n.heal(t, c)
		})
	}
}

func TestOldOutageDoesNotSlowTheRetriesOfAnIdleClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{})
		n.fail("unavailable")
		offerGets(t, c, 1, 1)
		<-time.After(time.Minute)
		began := time.Now()
		time.AfterFunc(100*time.Millisecond, func() { n.fault.Store("") })
		if _, err := c.Get(t.Context(), []byte("k")); err != nil || time.Since(began) > time.Second/2 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestSilentNodeGetsNoConnectionAtItsOwnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &failingNode{advertised: []string{"n.test:1", "n.test:2", "n.test:3"}}
		c := n.connect(t, client.Options{Endpoints: []string{"n.test:2", "n.test:3"}})
		n.fail("silent")
		offerGets(t, c, 30, 1)
		if n.heal(t, c); n.connections.Load() != 0 {
			t.Errorf("%d new connections", n.connections.Load())
		}
	})
}

// The client has no route to the nodes of the other site, which are slow because all clients arrive there at once.
func TestSwitchNeedsNoNewConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &failingNode{advertised: []string{"n.test:1", "n.test:2", "n.test:3"}}
		c := n.connect(t, client.Options{Endpoints: []string{"n.test:2", "n.test:3", "n.test:4", "n.test:5", "n.test:6"}})
		for _, fault := range []string{"standby", "silent"} {
			n.fail(fault)
			go func() {
				for range c.Watch(t.Context(), client.Stream("s"), client.WatchOptions{}) {
				}
			}()
			if offerGets(t, c, 12, 1); n.connections.Load() != 0 {
				t.Errorf("%s: %d new connections", fault, n.connections.Load())
			}
		}
		if offerGets(t, c, 30, 1); n.connections.Load() == 0 {
			t.Error("after a long outage, the client has not tried whether an unknown endpoint is a balancer")
		}
	})
}

func TestRareCallsNeedNoLookUpsWhileTheClusterRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{})
		n.fail("unavailable")
		offerGets(t, c, 1, 1)
		n.heal(t, c)
		n.heal(t, c) // learns the route again
		for i, want := range []int32{1, 1, 2} {
			<-time.After(12 * time.Second)
			n.fail("")
			if n.heal(t, c); n.attempts.Load() != want {
				t.Errorf("get %d took %d calls, want %d", i, n.attempts.Load(), want)
			}
		}
	})
}

func TestConnectionThatAnswersFirstIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{})
		n.fail("frozen")
		offerGets(t, c, 4, 1)
		n.fail("")
		n.heal(t, c)
		if offerGets(t, c, 60, 1); n.connections.Load() != 0 {
			t.Errorf("%d connections after the pause", n.connections.Load())
		}
	})
}

func TestBurstIsServedByANodeThatIsSlowerThanTheAttemptTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{Endpoints: []string{"n.test:2", "n.test:3"}, Timeout: 30 * time.Second})
		n.fail("slow")
		var calls errgroup.Group
		for range 100 {
			calls.Go(func() error { _, err := c.Get(t.Context(), []byte("k")); return err })
		}
		if err := calls.Wait(); err != nil {
			t.Error(err)
		}
	})
}

func TestLongUploadIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := behindBalancer()
		c := n.connect(t, client.Options{Endpoints: []string{"n.test:2"}})
		n.fail("slow")
		if _, err := c.Put(t.Context(), []byte("k"), make([]byte, 1<<20), client.PutOptions{}); err != nil || n.attempts.Load() != 1 {
			t.Errorf("%d attempts: %v", n.attempts.Load(), err)
		}
	})
}

func TestWatchesThatReachNoNodeSaySo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalls, starts atomic.Int32
		n := behindBalancer()
		c := n.connect(t, client.Options{OnStall: func(error) { stalls.Add(1) }})
		for range 20 {
			go func() {
				for range c.Watch(t.Context(), client.Stream("s"), client.WatchOptions{}) {
					starts.Add(1)
				}
			}()
		}
		n.fail("down")
		if <-time.After(5 * time.Second); stalls.Load() != 0 {
			t.Error("a short interruption is reported")
		}
		<-time.After(55 * time.Second)
		n.heal(t, c)
		if <-time.After(5 * time.Second); stalls.Load() < 3 || stalls.Load() > 6 || starts.Load() != 40 {
			t.Errorf("%d reports in a minute, and %d starts of 20 watches", stalls.Load(), starts.Load())
		}
	})
}
