//go:build integration

package otlp

import (
	"bufio"
	"context"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/porttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// startReceiver runs the OpenTelemetry Collector's receiver, and returns its URL and the batches that it has accepted.
func startReceiver(t *testing.T) (string, *bufio.Scanner) {
	program := filepath.Join(t.TempDir(), "otlpreceiver")
	if out, err := exec.Command("go", "build", "-C", "../../../../tools/otlpreceiver", "-buildvcs=false", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	address := porttest.Reserve(t)
	receiver := exec.CommandContext(ctx, program, address)
	receiver.Stderr = t.Output()
	out, err := receiver.StdoutPipe()
	if err == nil {
		_, err = receiver.StdinPipe()
	}
	if err == nil {
		err = receiver.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = receiver.Wait() })
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatal("the receiver did not start")
	}
	return "http://" + address, lines
}

func TestIntegrationCollectorReceivesSpans(t *testing.T) {
	url, batches := startReceiver(t)
	e := exporterFor(t, url)
	e.Export(sampled, &vipkvpb.TimedCall{Operation: "KV/Put", Code: "Unavailable", CallId: "9f3c2a7be1d04c55", TotalUs: 900,
		Phases: []*vipkvpb.CallPhase{{Name: "latch", Us: 200}, {Name: "replicate", Us: 700}}})
	go func() { _ = e.Run(t.Context()) }()
	type span struct {
		TraceID, SpanID, ParentSpanID, Name string
		Start                               int64 `json:"startTimeUnixNano,string"`
		End                                 int64 `json:"endTimeUnixNano,string"`
		Status                              struct{ Message string }
	}
	var batch struct {
		ResourceSpans [1]struct{ ScopeSpans [1]struct{ Spans [3]span } }
	}
	batches.Scan()
	if err := json.Unmarshal(batches.Bytes(), &batch); err != nil {
		t.Fatal(err)
	}
	spans := batch.ResourceSpans[0].ScopeSpans[0].Spans
	root, last := spans[0], spans[2]
	if root.TraceID != traceID || root.ParentSpanID != parentID || root.End-root.Start != 900_000 || root.Status.Message != "Unavailable" ||
		last.Name != "replicate" || last.ParentSpanID != root.SpanID || last.End != root.End || !strings.Contains(batches.Text(), "9f3c2a7be1d04c55") {
		t.Error(batches.Text())
	}
}
