package otlp

import (
	"context"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// tracedCall is a call that waits for its export.
type tracedCall struct {
	*vipkvpb.TimedCall
	parent callinfo.TraceParent
	ended  time.Time
}

// withKnownFlags clears the flags of a parent that the SDK does not know. It would refuse the parent, and begin another trace.
func withKnownFlags(parent callinfo.TraceParent) string {
	at := strings.LastIndexByte(string(parent), '-') + 1
	flags, _ := strconv.ParseUint(string(parent[at:]), 16, 8) // the parent is valid
	return string(parent[:at]) + (trace.TraceFlags(flags) & (trace.FlagsSampled | trace.FlagsRandom)).String()
}

// record makes a span for the call and one for each phase. Only the sum of each phase is known, so their spans follow each other.
func (c tracedCall) record(ctx context.Context, tracer trace.Tracer) {
	at := c.ended.Add(-time.Duration(c.TotalUs) * time.Microsecond)
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{callinfo.TraceHeader: withKnownFlags(c.parent)})
	ctx, root := tracer.Start(ctx, "vipkv.v1."+c.Operation, trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(at),
		trace.WithAttributes(attribute.String("vipkv.code", c.Code), attribute.String("vipkv.call_id", c.CallId),
			attribute.Int64("vipkv.tenant", int64(c.TenantId)), attribute.Int64("vipkv.retries", int64(c.Retries)),
			attribute.Int64("vipkv.range", int64(c.RangeId)), attribute.Int64("vipkv.leader_store", int64(c.LeaderStore))))
	switch c.Code {
	case "Unknown", "Unavailable", "DeadlineExceeded", "Internal", "DataLoss":
		root.SetStatus(codes.Error, c.Code)
	}
	root.End(trace.WithTimestamp(c.ended))
	for _, p := range c.Phases {
		_, span := tracer.Start(ctx, p.Name, trace.WithTimestamp(at))
		at = at.Add(time.Duration(p.Us) * time.Microsecond)
		span.End(trace.WithTimestamp(at))
	}
}
