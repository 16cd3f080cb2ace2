package monitor

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"

	"github.com/vipkv/vipkv/kv/activity/monitor/calllog"
	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/phase"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const slowThreshold = admission.SlowCall

// seemsSlow reports whether a tenant's application has waited long, in the node or in its SDK.
func seemsSlow(e *admission.Ended) bool {
	return e.Tenant != 0 && !waits(e) && e.Elapsed+e.Took >= slowThreshold
}

// LogCall implements admission.Config.LogCall.
func (m *Monitor) LogCall(e admission.Ended) bool {
	if e.Err == nil && !seemsSlow(&e) {
		return false
	}
	return m.cfg.Calls.Add(calllog.Key{Tenant: uint32(e.Tenant), Code: e.Code.String()}, e.ID, func() *vipkvpb.TimedCall {
		call := m.describe(&e)
		call.KeyHash = m.hashKey(e.Tenant, e.Request)
		return call
	})
}

// failureReason returns TimedCall.Reason. The text of an error may quote keys or users, so it is left out (I3).
func failureReason(err error) string {
	typed, ok := errors.AsType[rpcerr.Error](rpcerr.Decode(err))
	if !ok {
		return ""
	}
	if throttled, ok := typed.(*rpcerr.ThrottledError); ok {
		return "Throttled: " + throttled.Reason
	}
	detail := typed.Detail().ProtoReflect()
	return string(detail.WhichOneof(detail.Descriptor().Oneofs().Get(0)).Message().Name())
}

// describe returns what may be shown of a call, to operators and to its own tenant.
func (m *Monitor) describe(e *admission.Ended) *vipkvpb.TimedCall {
	call := &vipkvpb.TimedCall{TimeMs: m.cfg.NowMs(), NodeId: uint64(m.cfg.Node), TenantId: uint32(e.Tenant),
		Operation: operationOf(e.Method), Code: e.Code.String(), TotalUs: uint64(e.Took.Microseconds()),
		RequestBytes: uint64(e.Received), ResponseBytes: uint64(e.Sent), CallId: e.ID.String(), TraceId: e.TraceParent.TraceID(),
		Retries: uint32(e.Retries), ClientUs: uint64(e.Elapsed.Microseconds()), Reason: failureReason(e.Err), Slow: seemsSlow(e)}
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
	case interface{ GetAppend() *vipkvpb.AppendRequest }:
		name = r.GetAppend().GetStream()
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
