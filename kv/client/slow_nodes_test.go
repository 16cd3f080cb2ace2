package client_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// slowNodes makes each connection of a failingNode a node of its own. They count from 1, in the order of their first calls.
type slowNodes struct {
	*failingNode
	slow         func(node int) bool
	gets, starts atomic.Int32 // the nodes that have served the last Get, and the last start of a watch
	resumed      atomic.Bool  // that start had a token

	mu    sync.Mutex
	nodes map[*peer.Peer]int
}

func withSlowNodes(n *failingNode, slow func(node int) bool) *slowNodes {
	s := &slowNodes{failingNode: n, slow: slow, nodes: map[*peer.Peer]int{}}
	n.script = s.serve
	return s
}

func (n *slowNodes) serve(method string, s grpc.ServerStream) (bool, error) {
	from, _ := peer.FromContext(s.Context())
	n.mu.Lock()
	if n.nodes[from] == 0 {
		n.nodes[from] = len(n.nodes) + 1
	}
	node := n.nodes[from]
	n.mu.Unlock()
	switch method {
	case vipkvpb.KV_Locate_FullMethodName:
		route := &vipkvpb.RangeRoute{ReplicaEndpoints: n.advertised}
		return true, s.SendMsg(&vipkvpb.LocateResponse{Slow: n.slow(node), Ranges: []*vipkvpb.RangeRoute{route}})
	case vipkvpb.KV_Get_FullMethodName:
		n.gets.Store(int32(node))
	case vipkvpb.Watch_Subscribe_FullMethodName:
		req := new(vipkvpb.SubscribeRequest)
		err := s.RecvMsg(req)
		if err == nil {
			n.starts.Store(int32(node))
			n.resumed.Store(len(req.Start[0].Token) > 0)
		}
		for ; err == nil; err = (wait.Real{}).Sleep(s.Context(), time.Second) {
			event := &vipkvpb.WatchEvent{Ids: []uint64{req.Start[0].Id}, Token: []byte("t"), Changes: []*vipkvpb.Change{{}}}
			s.SendMsg(&vipkvpb.SubscribeResponse{Events: []*vipkvpb.WatchEvent{event}})
		}
		return true, err
	}
	return false, nil
}

func watchInBackground(t *testing.T, c *client.Client) {
	go func() {
		for _, err := range c.Watch(t.Context(), client.Stream("s"), client.WatchOptions{}) {
			if err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
		}
	}()
}

func TestClientBehindOneAddressLeavesASlowNodeWithItsWatches(t *testing.T) {
	for _, getsPerSecond := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			var starved atomic.Bool
			n := withSlowNodes(behindBalancer(), func(node int) bool { return node <= 2 && starved.Load() })
			c := n.connect(t, client.Options{})
			watchInBackground(t, c)
			if offerGets(t, c, 30, 1); n.connections.Load() != 1 || n.starts.Load() != 1 {
				t.Errorf("with a healthy node: %d connections, and the watch is at node %d", n.connections.Load(), n.starts.Load())
			}
			starved.Store(true)
			offerGets(t, c, 15, getsPerSecond)
			<-time.After(30 * time.Second)
			if n.heal(t, c); n.gets.Load() != 3 || n.starts.Load() != 3 || !n.resumed.Load() {
				t.Errorf("calls go to node %d, and the watch is at node %d; it has resumed: %v", n.gets.Load(), n.starts.Load(), n.resumed.Load())
			}
		})
	}
}

func TestClientStaysAndConnectsRarelyIfAllNodesAreSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := withSlowNodes(behindBalancer(), func(int) bool { return true })
		c := n.connect(t, client.Options{})
		watchInBackground(t, c)
		if offerGets(t, c, 300, 1); n.gets.Load() != 1 || n.starts.Load() != 1 || n.connections.Load() > 8 {
			t.Errorf("calls go to node %d, the watch is at node %d, after %d connections", n.gets.Load(), n.starts.Load(), n.connections.Load())
		}
	})
}

func TestWatchLeavesASlowNodeForAnotherEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var starved atomic.Bool
		n := withSlowNodes(&failingNode{}, func(node int) bool { return node == 1 && starved.Load() })
		watchInBackground(t, n.connect(t, client.Options{Endpoints: []string{"n.test:2"}}))
		<-time.After(5 * time.Second)
		before := n.starts.Load()
		starved.Store(true)
		if <-time.After(20 * time.Second); before != 1 || n.starts.Load() != 2 || n.connections.Load() != 2 {
			t.Errorf("the watch was at node %d and is at %d, after %d connections", before, n.starts.Load(), n.connections.Load())
		}
	})
}
