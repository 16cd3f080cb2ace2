package otlp

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The numbers of OTLP's enums.
const (
	kindInternal = 1
	kindServer   = 2
	statusError  = 2
)

type object = map[string]any

// span is OTLP's Span in JSON, where ids are hexadecimal and 64-bit numbers are strings.
type span struct {
	TraceID      string   `json:"traceId"`
	SpanID       string   `json:"spanId"`
	ParentSpanID string   `json:"parentSpanId"`
	Name         string   `json:"name"`
	Kind         int      `json:"kind"`
	Start        int64    `json:"startTimeUnixNano,string"`
	End          int64    `json:"endTimeUnixNano,string"`
	Attributes   []object `json:"attributes,omitempty"`
	Status       object   `json:"status,omitempty"`
}

// parseParent reads a header traceparent of W3C Trace Context. sampled is false also if the header is not valid.
func parseParent(header string) (trace, parent string, sampled bool) {
	f := strings.SplitN(header, "-", 5)
	isHex := func(s string, length int) bool { return len(s) == length && strings.Trim(s, "0123456789abcdef") == "" }
	isID := func(s string, length int) bool { return isHex(s, length) && strings.Trim(s, "0") != "" }
	if len(f) < 4 || !isHex(f[0], 2) || f[0] == "ff" || f[0] == "00" && len(f) > 4 ||
		!isID(f[1], 32) || !isID(f[2], 16) || !isHex(f[3], 2) {
		return "", "", false
	}
	return f[1], f[2], strings.Contains("13579bdf", f[3][1:])
}

func text(key, value string) object { return object{"key": key, "value": object{"stringValue": value}} }

func number(key string, value uint64) object {
	return object{"key": key, "value": object{"intValue": strconv.FormatUint(value, 10)}}
}

// spansOf returns a span for the call and one for each phase. Only the sum of each phase is known, so their spans
// follow each other.
func spansOf(trace, parent string, call *vipkvpb.TimedCall, ended time.Time) []span {
	newID := func() string { return fmt.Sprintf("%016x", rand.Uint64()|1) }
	at := ended.UnixNano() - int64(call.TotalUs)*1000
	root := span{TraceID: trace, SpanID: newID(), ParentSpanID: parent, Name: "vipkv.v1." + call.Operation,
		Kind: kindServer, Start: at, End: ended.UnixNano(), Attributes: []object{
			text("vipkv.code", call.Code), number("vipkv.tenant", uint64(call.TenantId)),
			number("vipkv.range", call.RangeId), number("vipkv.leader_store", call.LeaderStore)}}
	switch call.Code {
	case "Unknown", "Unavailable", "DeadlineExceeded", "Internal", "DataLoss":
		root.Status = object{"code": statusError, "message": call.Code}
	}
	spans := []span{root}
	for _, p := range call.Phases {
		end := at + int64(p.Us)*1000
		spans = append(spans, span{TraceID: trace, SpanID: newID(), ParentSpanID: root.SpanID, Name: p.Name,
			Kind: kindInternal, Start: at, End: end})
		at = end
	}
	return spans
}

// requestOf returns an ExportTraceServiceRequest.
func requestOf(cfg Config, spans []span) object {
	return object{"resourceSpans": []object{{
		"resource": object{"attributes": []object{text("service.name", "vipkv"), text("service.version", cfg.Version),
			text("service.instance.id", strconv.FormatUint(cfg.Node, 10))}},
		"scopeSpans": []object{{"scope": object{"name": "vipkv"}, "spans": spans}},
	}}}
}
