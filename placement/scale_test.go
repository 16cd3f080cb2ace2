package placement

import (
	"context"
	"fmt"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The benchmarks of this file measure the costs in "A thousand nodes" of docs/internals/architecture.md.

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// largeDriver returns an inactive driver whose records have 1,000 nodes and so many ranges.
func largeDriver(b *testing.B, ranges int) *Driver {
	s := &memState{data: map[string][]byte{}}
	put := func(key []byte, m gproto.Message) {
		kv, err := encodeRecord(key, m)
		check(b, err)
		s.data[string(key)] = kv.Value
	}
	put([]byte(allocatorKey), &internalpb.AllocatorRecord{Next: 1 << 40})
	for n := uint64(1); n <= 1000; n++ {
		host := fmt.Sprintf("10.0.%d.%d:", n/250, n%250)
		put(nodeKey(proto.NodeID(n)), &internalpb.NodeRecord{StoreId: n, Issue: 1, Node: &internalpb.NodeInfo{NodeId: n,
			ClientAddress: host + "7000", PeerAddress: host + "7001", HttpAddress: host + "7002", Version: "v1.0.0",
			Locality: map[string]string{"zone": fmt.Sprint(n % 3)}}})
	}
	for i := range uint64(ranges) {
		d := &internalpb.Descriptor{RangeId: i + 1, Epoch: &internalpb.Epoch{Version: 1, Conf: 1}, NextReplicaId: 4,
			Start: keys.Plain(1, fmt.Appendf(nil, "%020d", i)), End: keys.Plain(1, fmt.Appendf(nil, "%020d", i+1))}
		for r := range uint64(3) {
			d.Replicas = append(d.Replicas, &internalpb.Replica{StoreId: 1 + (i+r)%1000, ReplicaId: r + 1})
		}
		put(rangeKey(proto.RangeID(i+1)), &internalpb.RangeRecord{Desc: d})
	}
	cfg := DefaultConfig()
	cfg.NowMs = func() int64 { return 0 }
	d, err := New(cfg, s)
	check(b, err)
	return d
}

// BenchmarkScaleHeartbeat handles a heartbeat without changes, and encodes its answer.
func BenchmarkScaleHeartbeat(b *testing.B) {
	d, size := largeDriver(b, 1), 0
	check(b, d.Activate(b.Context(), 1))
	for sequence := uint64(1); b.Loop(); sequence++ {
		resp, err := d.Heartbeat(b.Context(), &internalpb.HeartbeatRequest{
			Store: &internalpb.StoreInfo{StoreId: 1, NodeId: 1}, Sequence: sequence})
		check(b, err)
		encoded, err := gproto.Marshal(resp)
		check(b, err)
		size = len(encoded)
	}
	b.ReportMetric(float64(size), "answer-bytes")
}

// BenchmarkScaleActivation activates a driver with 100,000 ranges, whose records are in memory.
func BenchmarkScaleActivation(b *testing.B) {
	d := largeDriver(b, 100_000)
	for term := uint64(1); b.Loop(); term++ {
		check(b, d.Activate(b.Context(), term))
	}
}

type constantOracle struct {
	internalpb.UnimplementedPlacementServer
}

func (constantOracle) Timestamps(context.Context, *internalpb.TimestampsRequest) (*internalpb.TimestampsResponse, error) {
	return &internalpb.TimestampsResponse{}, nil
}

// BenchmarkScaleCall makes a small call over loopback, without TLS. With -cpu 1 it measures the work of both ends.
func BenchmarkScaleCall(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(b, err)
	server := grpc.NewServer()
	internalpb.RegisterPlacementServer(server, constantOracle{})
	go func() { _ = server.Serve(l) }() // ends with Stop
	defer server.Stop()
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(b, err)
	defer conn.Close()
	for client := internalpb.NewPlacementClient(conn); b.Loop(); {
		_, err := client.Timestamps(b.Context(), &internalpb.TimestampsRequest{Count: 1})
		check(b, err)
	}
}
