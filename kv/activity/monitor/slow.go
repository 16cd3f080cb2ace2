package monitor

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/phase"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	slowThreshold = 200 * time.Millisecond
	slowCallsMax  = 1000
)

// slowCalls is a ring of the last slow calls. They never change once they are added.
type slowCalls struct {
	mu    sync.Mutex
	ring  [slowCallsMax]*vipkvpb.TimedCall
	added uint64
}

func (s *slowCalls) add(call *vipkvpb.TimedCall) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ring[s.added%slowCallsMax] = call
	s.added++
}

func (s *slowCalls) total() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.added
}

// SlowCalls implements internalpb.FiguresServer.
func (m *Monitor) SlowCalls(_ context.Context, req *vipkvpb.ListSlowCallsRequest) (*vipkvpb.ListSlowCallsResponse, error) {
	s, resp := &m.slow, &vipkvpb.ListSlowCallsResponse{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for age := range min(s.added, slowCallsMax) {
		call := s.ring[(s.added-1-age)%slowCallsMax]
		if len(resp.Calls) < int(req.Limit) && (req.TenantId == 0 || req.TenantId == call.TenantId) &&
			call.TimeMs >= req.SinceMs && call.TotalUs >= req.AtLeastUs {
			resp.Calls = append(resp.Calls, call)
		}
	}
	return resp, nil
}

// describe returns what may be shown of a call, to operators and to its own tenant.
func (m *Monitor) describe(e *admission.Ended) *vipkvpb.TimedCall {
	call := &vipkvpb.TimedCall{TimeMs: m.cfg.NowMs(), NodeId: uint64(m.cfg.Node), TenantId: uint32(e.Tenant),
		Operation: operationOf(e.Method), Code: e.Code.String(), TotalUs: uint64(e.Took.Microseconds()),
		RequestBytes: uint64(e.Received), ResponseBytes: uint64(e.Sent)}
	if e.Times == nil {
		return call
	}
	call.RangeId, call.LeaderStore = e.Times.Target()
	for p, ns := range phasesOf(e) {
		if ns > 0 {
			call.Phases = append(call.Phases, &vipkvpb.CallPhase{Name: phase.Phase(p).String(), Us: uint64(ns / 1000)})
		}
	}
	return call
}

// hashKey returns a keyed hash of the request's key or stream, or "" if it has no single one (I3).
func (m *Monitor) hashKey(t proto.TenantID, request any) string {
	var name []byte
	switch r := request.(type) {
	case interface{ GetKey() []byte }:
		name = r.GetKey()
	case interface{ GetStream() []byte }:
		name = r.GetStream()
	default:
		return ""
	}
	derive := hmac.New(sha256.New, m.cfg.HashSecret)
	derive.Write([]byte("vipkv slow calls"))
	h := hmac.New(sha256.New, derive.Sum(nil))
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(t)))
	h.Write(name)
	return hex.EncodeToString(h.Sum(nil)[:6])
}
