package gateway

import (
	"context"
	"errors"
	"log/slog"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/encoding/prototext"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/quota"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// What a tenant at its storage quota gets.
const (
	fullServed   = "served"
	fullRationed = "rationed" // the call stores markers, so it takes from the tenant's allowance
	fullRefused  = "refused"
)

// cost is the decision about one request.
type cost struct {
	method  string
	request string // in text format; BODY stands for 3,000 bytes
	units   uint64 // without the answer's
	advance int64  // bytes that are charged for the answer before the call runs
	full    string
}

func costs() []cost {
	const small, batch, page = 32 << 10, 512 << 10, 1 << 20
	return []cost{
		{"KV/Get", "", 1, small, fullServed},
		{"KV/BatchGet", `keys: ["a", "b"]`, 2, batch, fullServed},
		{"KV/Scan", "", 1, page, fullServed},
		{"KV/Put", "value: BODY", 3, 0, fullRefused},
		{"KV/Delete", "key: BODY", 3, 0, fullRationed},
		{"KV/DeleteRange", "", 1, batch, fullServed},
		{"KV/Add", "key: BODY", 3, 0, fullRefused},
		{"KV/AddExpiring", "key: BODY", 3, 0, fullRefused},
		{"KV/SetMax", "key: BODY", 3, 0, fullRefused},
		{"KV/Begin", "", 1, small, fullServed},
		{"KV/Lock", "", 1, 0, fullServed},
		{"KV/Commit", "conditions {} mutations {value: BODY}", 4, 0, fullRefused},
		{"KV/Commit", "appends {records {body: BODY}}", 3, 0, fullRefused},
		{"KV/Commit", "mutations {delete: true}", 1, 0, fullRationed},
		{"KV/CommitWithConversations", `sends {body: BODY} member_changes {set {}} member_conditions {}`, 6, 0, fullRefused},
		{"KV/CommitWithConversations", `member_changes {remove: "u"}`, 2, 0, fullServed},
		{"KV/Progress", "", 0, small, fullServed},
		{"KV/SetBarrier", "", 1, 0, fullServed},
		{"KV/ReleaseBarrier", "", 1, 0, fullServed},
		{"KV/Barriers", "", 1, small, fullServed},
		{"KV/Versions", "", 1, batch, fullServed},
		{"KV/Locks", "", 1, batch, fullServed},
		{"KV/Locate", "", 0, small, fullServed},

		{"Streams/Append", "records {body: BODY} records {}", 4, 0, fullRefused},
		{"Streams/AppendRemembered", "append {records {body: BODY}}", 4, 0, fullRefused},
		{"Streams/BatchAppend", "appends {records {body: BODY}} appends {records {}}", 4, 128, fullRefused},
		{"Streams/Read", "", 1, page, fullServed},
		{"Streams/Seek", "", 10, small, fullServed},
		{"Streams/BatchLast", `streams: ["a", "b"]`, 2, page, fullServed},
		{"Streams/Replace", "body: BODY", 3, 0, fullRefused},
		{"Streams/Redact", "", 1, 0, fullRationed},
		{"Streams/Truncate", "", 1, 0, fullRationed},
		{"Streams/Retain", "", 1, 0, fullRationed},
		{"Streams/DeleteStream", "", 1, 0, fullRationed},
		{"Streams/Head", "", 1, small, fullServed},
		{"Streams/BatchHead", `streams: ["a", "b"]`, 2, batch, fullServed},
		{"Streams/List", "", 1, batch, fullServed},

		{"Conversations/SetMembers", "set {} set {}", 4, 0, fullRefused},
		{"Conversations/SetMembers", `remove: "a" record {body: BODY}`, 5, 0, fullRefused},
		{"Conversations/SetMembers", `remove: "a"`, 2, 0, fullServed},
		{"Conversations/SetMembersIf", "change {set {}} conditions {} conditions {}", 4, 0, fullRefused},
		{"Conversations/SetMembersIf", `change {remove: "a"} conditions {}`, 3, 0, fullServed},
		{"Conversations/Annotate", "value: BODY", 3, 0, fullRefused},
		{"Conversations/Annotate", "imported: true", 3, 0, fullRefused},
		{"Conversations/Annotate", "", 1, 0, fullServed},
		{"Conversations/Members", "", 1, batch, fullServed},
		{"Conversations/Send", "body: BODY", 3, 0, fullRefused},
		{"Conversations/Send", "remember_ms: 1", 2, 0, fullRefused},
		{"Conversations/SendWithOptions", `body: BODY options {labels: "a"}`, 3, 0, fullRefused},
		{"Conversations/ImportWithLabels", `append {records {body: BODY sender: "a" quiet: true}}`, 4, 0, fullRefused},
		{"Conversations/History", "filter {since_ms: 1 before_ms: 2}", 21, page, fullServed},
		{"Conversations/MarkRead", "", 1, 0, fullServed},
		{"Conversations/MarkThreadRead", "", 1, 0, fullServed},
		{"Conversations/SetState", "muted: true", 2, 0, fullRationed},
		{"Conversations/SetState", `data: "a"`, 2, 0, fullRefused},
		{"Conversations/SendWithOptions", `options {notify: ["a", "b"] followers: "c"}`, 4, 0, fullRefused},
		{"Conversations/History", "", 1, page, fullServed},
		{"Conversations/Amend", "body: BODY", 3, 0, fullRefused},
		{"Conversations/Amend", "redact: true", 1, 0, fullServed},
		{"Conversations/Inbox", "", 1, page, fullServed},
		{"Conversations/Inbox", "wait_ms: 1", 1, 0, fullServed},
		{"Conversations/EraseUser", "", 10, 0, fullServed},
		{"Conversations/EraseUserBefore", "", 10, 0, fullServed},
		{"Conversations/Import", `append {records {body: BODY sender: "a"}}`, 4, 0, fullRefused},

		{"Watch/Changes", "", 1, page, fullServed},
		{"Watch/Changes", "wait_ms: 1", 1, 0, fullServed},
		{"Watch/Subscribe", "", 0, small, fullServed},
		{"Watch/RegisterConsumer", "", 1, 0, fullServed},
		{"Watch/ListConsumers", "", 1, small, fullServed},

		{"CallLog/ListCalls", "", 1, small, fullServed},
		{"Account/GetOwnAccess", "", 1, small, fullServed},
		{"Account/GetOwnReport", "", 10, small, fullServed},
		{"Account/GetOwnQuota", "", 1, small, fullServed},
		{"Account/ListOwnUsage", "", 1, small, fullServed},
	}
}

// Without a case in priceOf, markerBytes and chargeExpected, a write would cost one unit at any size, and pass a full quota.
func TestEveryCallOfTenantsHasADecisionAboutItsCost(t *testing.T) {
	undecided := authz.Rules()
	for _, want := range costs() {
		delete(undecided, "/vipkv.v1."+want.method)
		synctest.Test(t, func(t *testing.T) {
			if got := costOf(t, want.method, want.request); got != want {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
	caller, _ := authz.NewPrincipal(1, authz.RoleTenant)
	for method, rule := range undecided {
		if strings.HasPrefix(method, "/vipkv.") && !rule.Public && !rule.OpensPipe && rule.Check(caller, method) == nil {
			t.Errorf("%s has no row in costs", method)
		}
	}
}

// costOf admits a request for tenant 1, which has room, and for tenant 2, which is full.
func costOf(t *testing.T, method, request string) cost {
	limiter := quota.NewLimiter(quota.LimiterConfig{Nodes: func() int { return 1 }, Records: oneByteQuotas{}, Census: oneByteQuotas{},
		Demand: func(proto.TenantID) float64 { return 1 },
		Report: func(context.Context, *internalpb.UseReport) (*internalpb.UseAnswer, error) {
			return &internalpb.UseAnswer{Full: &internalpb.FullTenants{Stored: map[uint32]uint64{2: 1}}}, nil
		},
		ClusterVersion: version.Fixed(version.Newest), Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
	go func() { _ = limiter.Run(t.Context()) }()
	time.Sleep(time.Second)
	control := testControl(t, func(c *admission.Config) { c.Quotas = limiter })

	c := cost{method: method, request: request, full: fullServed}
	call := func(credential string) error {
		m := parseRequest(t, method, request)
		return rpcerr.Decode(control.Do(t.Context(), admission.Call{Method: "/vipkv.v1." + method, Credential: credential},
			func(_ context.Context, s *admission.Share) (err error) {
				if err = s.Authorize(m); err == nil {
					err = chargeExpected(s, m)
					_, c.advance = control.Held()
				}
				return err
			}))
	}
	if err := call("tenant1"); err != nil {
		t.Fatalf("%s: %v", method, err)
	}
	limiter.Drain(func(_ proto.TenantID, _ string, used quota.Counts) { c.units += used.Units })
	if _, full := errors.AsType[*rpcerr.QuotaFullError](call("tenant2")); full {
		c.full = fullRefused
	} else if _, throttled := errors.AsType[*rpcerr.ThrottledError](call("tenant2")); throttled {
		c.full = fullRationed
	}
	return c
}

func parseRequest(t *testing.T, method, text string) gproto.Message {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("vipkv.v1." + path.Dir(method) + "." + path.Base(method)))
	if err != nil {
		t.Fatalf("%s: %v", method, err)
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.(protoreflect.MethodDescriptor).Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	m := kind.New().Interface()
	if err := prototext.Unmarshal([]byte(strings.ReplaceAll(text, "BODY", `"`+strings.Repeat("x", 3000)+`"`)), m); err != nil {
		t.Fatalf("%s: %v", method, err)
	}
	return m
}

// oneByteQuotas is a node without ranges, on which each tenant may store one byte.
type oneByteQuotas struct{ quota.Records }

func (oneByteQuotas) ByID(context.Context, proto.TenantID) (*internalpb.TenantRecord, error) {
	return &internalpb.TenantRecord{Name: "acme", Quota: &vipkvpb.Quota{StorageBytes: 1}}, nil
}

func (oneByteQuotas) ChangesSince(context.Context, uint64) (tenant.Changes, error) {
	return tenant.Changes{}, nil
}

func (oneByteQuotas) Changes() []*internalpb.RangeBytes { return nil }
func (oneByteQuotas) Resend(...uint64)                  {}
func (oneByteQuotas) ResendAll()                        {}
