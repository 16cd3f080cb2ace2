package node_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// awaitCall waits until a logged call with the id, or any for "", satisfies ok.
func (c *cluster) awaitCall(as *client.Client, id string, ok func(*vipkvpb.TimedCall) bool) {
	c.t.Helper()
	c.wait("the logged call "+id, func() error {
		resp, err := as.Calls(c.t.Context(), &vipkvpb.ListCallsRequest{Id: id})
		if !slices.ContainsFunc(resp.GetCalls(), ok) {
			return fmt.Errorf("%v, %w", resp, err)
		}
		return nil
	})
}

func TestFailedCallsCanBeFound(t *testing.T) {
	if testing.Short() {
		t.Skip("needs 10 s")
	}
	c := newCluster(t, 3)
	ctx, admin, key := t.Context(), c.admin.Admin(), []byte("a-secret-key")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, credential, err := admin.CreateTenant(ctx, "acme")
	must(err)
	options := client.Options{Endpoints: c.endpoints(), Credential: credential, Timeout: time.Minute}
	options.TraceParent = func(ctx context.Context) string {
		headers := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, headers)
		return headers["traceparent"]
	}
	acme, err := client.Open(ctx, options)
	must(err)
	defer acme.Close()
	other := c.tenant("other")

	var id string
	conflict := func(call *vipkvpb.TimedCall) bool { return call.CallId == id && call.Reason == "ConditionFailed" }
	for i := range byte(3) { // the later ones use a pipe
		span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1, i}, SpanID: trace.SpanID{1}})
		_, err = acme.Put(trace.ContextWithSpanContext(ctx, span), key, nil, client.PutOptions{IfVersion: 1})
		id = client.CallID(err)
		c.awaitCall(acme, id, conflict)
		c.awaitCall(c.admin, span.TraceID().String(), conflict)
	}

	t.Log("neither another tenant nor a limited role sees the calls")
	if resp, err := other.Calls(ctx, &vipkvpb.ListCallsRequest{Id: id}); err != nil || len(resp.Calls) > 0 {
		t.Errorf("another tenant gets %v, %v", resp, err)
	}
	if _, err := other.Calls(ctx, &vipkvpb.ListCallsRequest{TenantId: c.tenantID("acme")}); err == nil {
		t.Error("a tenant may name another one")
	}
	must(admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "some",
		Allow: []*vipkvpb.Grant{{Prefix: []byte("b"), Actions: []vipkvpb.Action{vipkvpb.Action_ACTION_READ}}}}))
	created, err := admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "acme"}, "", client.CredentialLimits{Role: "some"})
	must(err)
	limited := c.open(created.Credential)
	if _, err := limited.Calls(ctx, &vipkvpb.ListCallsRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a limited role gets %v", err)
	}

	t.Log("reads and operators' calls have ids too")
	_, err = limited.Get(ctx, key)
	c.awaitCall(acme, "", func(call *vipkvpb.TimedCall) bool { return call.CallId == client.CallID(err) })
	_, err = admin.GetTenant(ctx, "nobody")
	c.awaitCall(c.admin, "", func(call *vipkvpb.TimedCall) bool { return call.CallId == client.CallID(err) })

	t.Log("a call that the SDK retries at the rate limit is slow, and its attempts share an id")
	_, err = admin.SetQuota(ctx, "other", client.QuotaChange{UnitsPerSecond: new(uint64(20))})
	must(err)
	c.wait("a retried call", func() error {
		_, _ = other.Put(ctx, key, make([]byte, 20<<10), client.PutOptions{})
		resp, err := c.admin.Calls(ctx, &vipkvpb.ListCallsRequest{TenantId: c.tenantID("other"), Limit: 2})
		if calls := resp.GetCalls(); len(calls) < 2 || calls[0].Retries == 0 || calls[0].ClientUs < 200_000 ||
			calls[0].CallId != calls[1].CallId || !strings.Contains(calls[1].Reason, "its quota") {
			return fmt.Errorf("%v, %w", resp, err)
		}
		return nil
	})

	t.Log("a write that gets no answer is found, also after a restart")
	c.stop(3)
	c.stop(2)
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err = acme.Put(short, key, nil, client.PutOptions{})
	unanswered := client.CallID(err)
	c.stop(1)
	if file, err := os.ReadFile(filepath.Join(c.data(0), "calls.jsonl")); err != nil || bytes.Contains(file, key) {
		t.Errorf("the file has %s, %v", file, err)
	}
	for i := range 3 {
		c.start(i + 1)
	}
	c.awaitCall(acme, unanswered, func(call *vipkvpb.TimedCall) bool { return call.CallId == unanswered })
	c.awaitCall(acme, id, conflict)
}
