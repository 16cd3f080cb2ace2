package monitor

import (
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ring is a cluster of monitors by id. A node that is down is nil.
type ring map[proto.NodeID]*node

func (r ring) server(id proto.NodeID) *Server {
	return &Server{Local: r[id].Monitor, Others: func() map[proto.NodeID]func() (grpc.ClientConnInterface, error) {
		others := map[proto.NodeID]func() (grpc.ClientConnInterface, error){}
		for other, n := range r {
			if other != id {
				others[other] = func() (grpc.ClientConnInterface, error) { return direct{to: n}, nil }
			}
		}
		return others
	}}
}

// run lets steps pass, in each of which node 3 serves ten gets of tenant 7.
func (r ring) run(t *testing.T, steps int) {
	for range steps {
		for id, n := range r {
			for i := 0; n != nil && id == 3 && i < 10; i++ {
				n.Record(get(7, time.Millisecond))
			}
			if n != nil {
				n.step()
			}
		}
		for id, n := range r {
			if n != nil {
				r.server(id).copySteps(t.Context())
			}
		}
	}
}

func TestFiguresOutlastTheirNode(t *testing.T) {
	r := ring{}
	for id := range proto.NodeID(5) {
		r[id+1] = newNode(id + 1)
	}
	check := func(when string, from proto.NodeID, gets uint64) *vipkvpb.GetFiguresResponse {
		t.Helper()
		var resp *vipkvpb.GetFiguresResponse
		for _, req := range []*vipkvpb.GetFiguresRequest{{TenantId: 7, WindowMs: windowMaxMs}, {WindowMs: windowMaxMs}} {
			var err error
			if resp, err = r.server(from).GetFigures(t.Context(), req); err != nil || resp.Latencies[0].Window.Count != gets {
				t.Fatalf("%s: %v has %d gets, want %d; %v", when, req, resp.GetLatencies()[0].Window.Count, gets, err)
			}
		}
		return resp
	}
	r.run(t, 180) // longer than the steps of five seconds are kept
	r[3] = nil
	r.run(t, 4)
	if resp := check("while it is down", 5, 1800); len(resp.Silent) != 1 || resp.Silent[0].NodeId != 3 {
		t.Errorf("silent: %v", resp.Silent)
	}
	one, err := r.server(5).GetFigures(t.Context(), &vipkvpb.GetFiguresRequest{NodeId: 3, WindowMs: 30_000})
	if err != nil || !near(one.Series[0].Values[1], 2, 0.2) || !math.IsNaN(one.Series[0].Values[2]) {
		t.Errorf("the calls of the dead node: %v, %v", one.GetSeries()[0], err)
	}

	// The new process numbers its latencies differently, and is copied before it has its past.
	r[3] = newNode(3)
	r[3].nowMs = r[1].nowMs
	startMs := r[3].nowMs
	r[3].history.latencyIDLocked("operation KV/Put")
	r.run(t, 2)
	if !r.server(3).recoverPast(t.Context(), startMs) {
		t.Fatal("the node has not got its past")
	}
	check("after its restart", 3, 1820)
	one, _ = r.server(3).GetFigures(t.Context(), &vipkvpb.GetFiguresRequest{NodeId: 3, WindowMs: 35_000})
	gaps := slices.Collect(func(yield func(bool) bool) {
		for _, v := range one.Series[0].Values {
			yield(math.IsNaN(v))
		}
	})
	if !slices.Equal(gaps, []bool{false, true, true, true, true, false, false}) {
		t.Errorf("gaps: %v", gaps)
	}
	delete(r, 3)
	check("after its removal", 4, 1820)
}

func TestCopiesAreBounded(t *testing.T) {
	n := newNode(1)
	for id := range uint64(10) {
		n.step()
		h := n.historyOf(id + 2)
		if err := h.extend(n.history.export(0)); err != nil {
			t.Fatal(err)
		}
		n.copies.put(id+2, h)
	}
	if newest := n.copies.newest(); len(newest) != copiesMax || newest[8] == 0 || newest[11] == 0 {
		t.Errorf("copies: %v", newest)
	}
}

func FuzzCopiedSteps(f *testing.F) {
	n := newNode(1)
	n.Record(admission.Ended{Method: vipkvpb.KV_Put_FullMethodName, Tenant: 7, Took: time.Millisecond})
	n.step()
	seed, _ := gproto.Marshal(n.history.export(0))
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		resp, h := &internalpb.HistoryResponse{}, &history{values: n.history.values}
		if gproto.Unmarshal(b, resp) != nil || h.extend(resp) != nil {
			return
		}
		req := stepsFor(n.nowMs, recentWindowMs, 10, false)
		if steps, err := h.read(req); err != nil || checkSteps(req, steps) != nil {
			t.Errorf("accepted steps cannot be read: %v", err)
		}
	})
}
