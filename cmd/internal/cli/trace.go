package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// traceBarWidth is the length of the bar of a phase that takes the whole call.
const traceBarWidth = 30

// tracePrinter returns the function that prints each call's phases to standard error, or nil without --trace.
func (a *App) tracePrinter() func(*vipkvpb.TimedCall) {
	if !a.Trace {
		return nil
	}
	var mu sync.Mutex // some commands make several calls at a time
	return func(call *vipkvpb.TimedCall) {
		mu.Lock()
		defer mu.Unlock()
		if a.JSON {
			_ = json.NewEncoder(a.Err).Encode(Object{"trace": TimedCallJSON(call)}) // best effort, like a.Note
			return
		}
		head := fmt.Sprintf("%s: %s in %s on node %d", call.Operation, call.Code, MicrosText(call.TotalUs), call.NodeId)
		if call.RangeId != 0 {
			head += fmt.Sprintf(", range %d on store %d", call.RangeId, call.LeaderStore)
		}
		a.Note(head)
		for _, p := range call.Phases {
			bar := strings.Repeat("#", int(min(p.Us*traceBarWidth/max(call.TotalUs, 1), traceBarWidth)))
			a.Note(strings.TrimRight(fmt.Sprintf("  %-10s %10s  %s", p.Name, MicrosText(p.Us), bar), " "))
		}
	}
}

func MicrosText(us uint64) string {
	if us >= 100_000 {
		return fmt.Sprintf("%d ms", us/1000)
	}
	return fmt.Sprintf("%.3f ms", float64(us)/1000)
}

func TimedCallJSON(call *vipkvpb.TimedCall) Object {
	phases := []Object{}
	for _, p := range call.Phases {
		phases = append(phases, Object{"name": p.Name, "us": p.Us})
	}
	return Object{"time_ms": call.TimeMs, "node": call.NodeId, "tenant_id": call.TenantId, "operation": call.Operation,
		"code": call.Code, "total_us": call.TotalUs, "phases": phases, "key_hash": call.KeyHash, "range": call.RangeId,
		"leader_store": call.LeaderStore, "request_bytes": call.RequestBytes, "response_bytes": call.ResponseBytes,
		"call_id": call.CallId, "trace_id": call.TraceId, "retries": call.Retries, "client_us": call.ClientUs, "reason": call.Reason,
		"slow": call.Slow, "skipped": call.Skipped}
}
