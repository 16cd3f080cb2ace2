package node_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func hasPhases(call *vipkvpb.TimedCall, names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(call.Phases, func(p *vipkvpb.CallPhase) bool { return p.Name == name })
	})
}

func TestMonitor(t *testing.T) {
	if testing.Short() {
		t.Skip("needs 12 s")
	}
	c := newCluster(t, 3)
	ctx, admin := t.Context(), c.admin.Admin()
	tenant, credential, err := admin.CreateTenant(ctx, "acme")
	if err != nil {
		t.Fatal(err)
	}
	acme, key := c.open(credential), []byte("a-secret-key")
	if _, err := acme.Put(ctx, key, []byte("v"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}

	t.Run("a trace has the leader's phases at every node", func(t *testing.T) {
		forwarded := 0
		for i := range c.nodes {
			call := c.traced(i, credential, func(ctx context.Context, kv vipkvpb.KVClient, opt grpc.CallOption) error {
				_, err := kv.Put(ctx, &vipkvpb.PutRequest{Key: key, Value: []byte("v")}, opt)
				return err
			})
			if !hasPhases(call, "admit", "route", "latch", "timestamp", "evaluate", "replicate") || call.RangeId == 0 ||
				call.Operation != "KV/Put" || call.TenantId != tenant.Id {
				t.Errorf("at node %d: %v", i+1, call)
			}
			if hasPhases(call, "forward") {
				forwarded++
			}
		}
		if forwarded < 2 {
			t.Errorf("%d of 3 calls were forwarded", forwarded)
		}
	})

	t.Run("figures add up the calls of all nodes", func(t *testing.T) {
		c.wait("four puts", func() error {
			resp, err := admin.Figures(ctx, &vipkvpb.GetFiguresRequest{ByNode: true})
			if err != nil {
				return err
			}
			puts := map[uint64]uint64{}
			for _, l := range resp.Latencies {
				if l.Name == "writes" {
					puts[l.NodeId] = l.Window.Count
				}
			}
			if puts[0] < 4 || puts[1]*puts[2]*puts[3] == 0 || puts[0] != puts[1]+puts[2]+puts[3] || len(resp.Silent) > 0 {
				return fmt.Errorf("writes by node: %v; silent: %v", puts, resp.Silent)
			}
			return nil
		})
		resp, err := admin.TenantFigures(ctx, &vipkvpb.ListTenantFiguresRequest{WindowMs: 3_600_000})
		if err != nil || len(resp.Tenants) != 1 || resp.Tenants[0].TenantId != tenant.Id || resp.Tenants[0].Latency.Count < 4 {
			t.Errorf("tenants: %v, %v", resp, err)
		}
		if _, err := acme.Admin().Figures(ctx, &vipkvpb.GetFiguresRequest{}); status.Code(err) != codes.PermissionDenied {
			t.Errorf("with a tenant's credential: %v", err)
		}
	})

	t.Run("a sampled call reaches the collector", func(t *testing.T) {
		var mu sync.Mutex
		var got []byte
		collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if body, err := io.ReadAll(r.Body); err == nil && r.URL.Path == "/v1/traces" {
				mu.Lock()
				defer mu.Unlock()
				got = append(got, body...)
			}
		}))
		defer collector.Close()
		c.stop(3)
		resp, err := admin.Figures(ctx, &vipkvpb.GetFiguresRequest{})
		if err != nil || len(resp.Silent) != 1 || resp.Silent[0].NodeId != 3 {
			t.Errorf("with node 3 stopped, silent are %v; %v", resp.GetSilent(), err)
		}
		cfg := c.config(3)
		cfg.OTLPEndpoint = collector.URL
		c.startWith(3, cfg)
		const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
		c.traced(2, credential, func(ctx context.Context, kv vipkvpb.KVClient, opt grpc.CallOption) error {
			ctx = metadata.AppendToOutgoingContext(ctx, "traceparent", "00-"+trace+"-00f067aa0ba902b7-01")
			_, err := kv.Get(ctx, &vipkvpb.GetRequest{Key: key}, opt)
			return err
		})
		c.wait("the spans", func() error {
			mu.Lock()
			defer mu.Unlock()
			if !strings.Contains(hex.EncodeToString(got), trace) || !bytes.Contains(got, []byte("evaluate")) || bytes.Contains(got, key) {
				return fmt.Errorf("the collector has %q", got)
			}
			return nil
		})
	})

	t.Run("a call without a quorum is slow", func(t *testing.T) {
		conn := c.dial()
		c.stop(3)
		c.stop(2)
		limited, cancel := context.WithTimeout(withCredential(ctx, credential), 500*time.Millisecond)
		defer cancel()
		if _, err := vipkvpb.NewKVClient(conn).Put(limited, &vipkvpb.PutRequest{Key: key}); err == nil {
			t.Fatal("a put succeeded without a quorum")
		}
		c.start(2)
		c.wait("the slow call", func() error {
			resp, err := admin.SlowCalls(ctx, &vipkvpb.ListSlowCallsRequest{TenantId: tenant.Id, Limit: 1, NodeId: 1})
			if err != nil || len(resp.Calls) != 1 || resp.Calls[0].Code == "OK" {
				return fmt.Errorf("%v, %w", resp, err)
			}
			if call := resp.Calls[0]; call.Operation != "KV/Put" || len(call.Phases) == 0 || strings.Contains(call.String(), string(key)) {
				t.Errorf("the slow call: %v", call)
			}
			return nil
		})
	})
}

// traced makes a call at node i+1 as a stock client would, and returns its phases.
func (c *cluster) traced(
	i int, credential string, call func(context.Context, vipkvpb.KVClient, grpc.CallOption) error,
) *vipkvpb.TimedCall {
	c.t.Helper()
	kv, timed := vipkvpb.NewKVClient(c.dialNode(i)), &vipkvpb.TimedCall{}
	ctx := metadata.AppendToOutgoingContext(withCredential(c.t.Context(), credential), "vipkv-trace", "1")
	c.wait("a traced call", func() error {
		var trailers metadata.MD
		if err := call(ctx, kv, grpc.Trailer(&trailers)); err != nil {
			return err
		}
		return gproto.Unmarshal([]byte(strings.Join(trailers.Get("vipkv-trace-bin"), "")), timed)
	})
	return timed
}
