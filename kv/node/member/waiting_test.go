package member

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/dial"
	"github.com/vipkv/vipkv/proto/pipe"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// useLanes gives a node one dial.Conn to each other node, as package node does.
func useLanes(t *testing.T, n *callee, streamsMax int) {
	var mu sync.Mutex
	conns, plain := map[string]*dial.Conn{}, n.links.dial
	n.links.dial = func(to Target) (grpc.ClientConnInterface, error) {
		mu.Lock()
		defer mu.Unlock()
		if n.lost[to.Addr] {
			return plain(to)
		}
		open := func() (*grpc.ClientConn, error) {
			conn, err := plain(to)
			cc, _ := conn.(*grpc.ClientConn)
			return cc, err
		}
		if conns[to.Addr] == nil {
			main, err := open()
			if err != nil {
				return nil, err
			}
			conn := dial.NewConn(pipe.New(main), streamsMax, open)
			conns[to.Addr] = conn
			t.Cleanup(func() { _ = conn.Close() }) // testLinks closes its connections too
		}
		return conns[to.Addr], nil
	}
}

// More rounds wait at another node than a connection carries, directly or through a third node. Other calls still get there.
func TestIdleWatchesLeaveRoomBetweenNodes(t *testing.T) {
	const streamsMax, rounds = 4, 10
	for _, cut := range []bool{false, true} {
		nodes := threeNodes(t, grpc.MaxConcurrentStreams(streamsMax))
		for _, n := range nodes[1:] {
			useLanes(t, n, streamsMax)
		}
		loseEachOther(nodes[1], nodes[2], cut)
		pingAll(nodes)
		arrived := make(chan struct{}, rounds)
		nodes[2].answer = func(ctx context.Context, req *internalpb.ExecuteRequest) (*internalpb.ExecuteResponse, error) {
			if string(req.Message) != "command" {
				arrived <- struct{}{}
				<-ctx.Done()
			}
			return &internalpb.ExecuteResponse{}, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var waiting sync.WaitGroup
		for range rounds {
			round, err := mvcc.Parse(mvcc.Request{Tenant: 1, Message: &internalpb.RoundRequest{From: 1, WaitMs: 3000}})
			if err != nil {
				t.Fatal(err)
			}
			waiting.Go(func() { _, _ = (&rangeClient{self: 1, links: nodes[1].links}).Execute(ctx, 2, round) }) // ends with ctx
			select {
			case <-arrived:
			case <-ctx.Done():
				t.Errorf("cut %v: a round is held back", cut)
			}
		}
		if _, err := execute(t, nodes[1], 2, time.Minute); err != nil {
			t.Errorf("cut %v: %v", cut, err)
		}
		cancel()
		waiting.Wait()
	}
}
