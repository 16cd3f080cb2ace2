package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// roles authenticates "tenant N" and "admin", until one is revoked.
type roles struct {
	t       *testing.T
	revoked *sync.Map // by credential; nil: none
}

func (r roles) Authenticate(_ context.Context, credential string) (authz.Principal, error) {
	tenant, role := proto.SystemTenant, authz.RoleAdmin
	if r.revoked != nil {
		if _, ok := r.revoked.Load(credential); ok {
			credential = ""
		}
	}
	switch {
	case credential == "admin":
	case strings.HasPrefix(credential, "tenant"):
		tenant, role = proto.TenantID(credential[len("tenant")]-'0'), authz.RoleTenant
	default:
		return authz.Principal{}, status.Error(codes.Unauthenticated, "who are you?")
	}
	p, err := authz.NewPrincipal(tenant, role)
	if err != nil {
		r.t.Fatal(err)
	}
	return p, nil
}

// AuthenticateCached implements admission.Authenticator.
func (r roles) AuthenticateCached(credential string) (p authz.Principal, err error, ok bool) {
	p, err = r.Authenticate(context.Background(), credential)
	return p, err, true
}

// admitted is a gateway behind admission, as in a simulation.
type admitted struct {
	*Gateway
	Unary grpc.UnaryServerInterceptor
}

func testRouter(r route.Ranges) *route.Router {
	cfg := route.DefaultConfig()
	cfg.Ranges, cfg.BackoffMin, cfg.BackoffMax = r, time.Microsecond, time.Microsecond
	return route.New(cfg)
}

func testGateway(t *testing.T, f *routetest.Ranges) admitted {
	return admitted{New(Config{Router: testRouter(f), ClusterVersion: version.Fixed(version.Newest),
		NowMs: func() int64 { return 1 }}), Unary(testControl(t, nil))}
}

// testControl admits one call of a tenant at a time, unless change says otherwise.
func testControl(t *testing.T, change func(*admission.Config)) *admission.Control {
	c := admission.DefaultConfig()
	c.Authenticator, c.Logger, c.Registerer = roles{t: t}, slog.New(slog.DiscardHandler), prometheus.NewRegistry()
	c.Active = func(context.Context, proto.TenantID) error { return nil }
	c.RequestsMax, c.DeadlineMax = 2, time.Second
	if change != nil {
		change(&c)
	}
	return admission.New(c)
}

func as(credential string) context.Context {
	return metadata.NewIncomingContext(context.Background(), metadata.Pairs("authorization", "Bearer "+credential))
}

// The interceptor refuses calls without a credential that is valid for the method.
func TestAdmission(t *testing.T) {
	for _, c := range []struct {
		credential, method string
		want               codes.Code
	}{
		{"", vipkvpb.KV_Get_FullMethodName, codes.Unauthenticated},
		{"wrong", vipkvpb.KV_Get_FullMethodName, codes.Unauthenticated},
		{"tenant1", vipkvpb.KV_Get_FullMethodName, codes.OK},
		{"tenant1", vipkvpb.Admin_CreateTenant_FullMethodName, codes.PermissionDenied},
		{"admin", vipkvpb.Admin_CreateTenant_FullMethodName, codes.OK},
		{"admin", vipkvpb.KV_Get_FullMethodName, codes.PermissionDenied},
		{"tenant1", "/vipkv.v1.KV/NotThere", codes.PermissionDenied},
		{"tenant1", "vipkv.v1.KV/Get", codes.PermissionDenied},
		{"", "/grpc.health.v1.Health/Check", codes.OK},
	} {
		g := testGateway(t, &routetest.Ranges{})
		handler := func(context.Context, any) (any, error) { return nil, nil }
		_, err := g.Unary(as(c.credential), nil, &grpc.UnaryServerInfo{FullMethod: c.method}, handler)
		if status.Code(err) != c.want {
			t.Errorf("%q calls %s: %v, want %v", c.credential, c.method, err, c.want)
		}
	}
}

// Creating a tenant left no line in any log. Each administrative call is logged with the credential's id and its
// object, but without keys, also when it is refused.
func TestAdministrativeActsAreLogged(t *testing.T) {
	var text strings.Builder
	unary := Unary(testControl(t, func(c *admission.Config) {
		c.Logger, c.Authenticator = slog.New(slog.NewTextHandler(&text, nil)), anybody{}
	}))
	who := credential.Parts{KeyID: strings.Repeat("k", credential.KeyIDLength),
		Secret:    strings.Repeat("s", credential.SecretLength),
		Authority: strings.Repeat("a", credential.FingerprintLength)}
	leaked := credential.Parts{KeyID: "leakedleaked", Secret: strings.Repeat("S", credential.SecretLength),
		Authority: who.Authority}
	for _, c := range []struct {
		method string
		req    any
		err    error
		want   string
	}{
		{vipkvpb.Admin_CreateTenant_FullMethodName, &vipkvpb.CreateTenantRequest{Name: "acme"}, nil,
			`msg="administrative act" act=CreateTenant outcome=OK credential=kkkkkkkkkkkk name=acme`},
		{vipkvpb.Admin_RemoveNode_FullMethodName, &vipkvpb.RemoveNodeRequest{NodeId: 3},
			status.Error(codes.FailedPrecondition, "it runs"),
			`act=RemoveNode outcome=FailedPrecondition credential=kkkkkkkkkkkk node_id=3`},
		{vipkvpb.Admin_RemoveNode_FullMethodName, &vipkvpb.RemoveNodeRequest{},
			rpcerr.Invalid("node_id", "is missing"), `act=RemoveNode outcome=InvalidArgument`},
		{vipkvpb.Admin_RevokeCredential_FullMethodName, &vipkvpb.RevokeCredentialRequest{Admin: true, Id: leaked.Text()},
			nil, `id=vipkv1_leakedleaked_<secret>_`},
		{vipkvpb.Admin_SplitRange_FullMethodName, &vipkvpb.SplitRangeRequest{Key: []byte("user")}, nil,
			"act=SplitRange outcome=OK credential=kkkkkkkkkkkk\n"},
		{vipkvpb.Admin_Status_FullMethodName, &vipkvpb.StatusRequest{}, nil, ""},
	} {
		text.Reset()
		_, err := unary(as(who.Text()), c.req, &grpc.UnaryServerInfo{FullMethod: c.method},
			func(context.Context, any) (any, error) { return nil, c.err })
		if status.Code(err) != status.Code(rpcerr.Encode(c.err)) {
			t.Fatalf("%s: %v", c.method, err)
		}
		if got := text.String(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: logged %q, want %q", c.method, got, c.want)
		}
	}
}

// anybody accepts every credential as an administrator's.
type anybody struct{}

func (a anybody) AuthenticateCached(string) (p authz.Principal, err error, ok bool) {
	p, err = a.Authenticate(context.Background(), "")
	return p, err, true
}

func (anybody) Authenticate(context.Context, string) (authz.Principal, error) {
	return authz.NewPrincipal(proto.SystemTenant, authz.RoleAdmin)
}

// A full node refuses a request at once, with a time for the retry. A panic fails only its own request.
func TestFullAndPanic(t *testing.T) {
	g := testGateway(t, &routetest.Ranges{})
	info := &grpc.UnaryServerInfo{FullMethod: vipkvpb.KV_Get_FullMethodName}
	var inner error
	_, err := g.Unary(as("tenant1"), nil, info, func(ctx context.Context, _ any) (any, error) {
		_, inner = g.Unary(as("tenant1"), nil, info, func(context.Context, any) (any, error) { return nil, nil })
		return nil, nil
	})
	var throttled *rpcerr.ThrottledError
	if err != nil || !errors.As(rpcerr.Decode(inner), &throttled) || throttled.RetryAfterMs == 0 {
		t.Errorf("the request: %v; one more: %v", err, inner)
	}
	_, err = g.Unary(as("tenant1"), nil, info, func(context.Context, any) (any, error) { panic("secret") })
	if status.Code(err) != codes.Internal || strings.Contains(err.Error(), "secret") {
		t.Errorf("after a panic: %v", err)
	}
	_, err = g.Unary(as("tenant1"), nil, info, func(context.Context, any) (any, error) {
		return nil, errors.New("range 7 of another tenant")
	})
	if status.Code(err) != codes.Internal || strings.Contains(err.Error(), "range 7") {
		t.Errorf("an internal error's text went out: %v", err)
	}
}

// A command belongs to the tenant of the credential, so two tenants can use the same key.
func TestTenantComesFromTheCredential(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	var tenants []proto.TenantID
	f.Run = func(_ proto.StoreID, req *mvcc.Command) error {
		tenants = append(tenants, req.Tenant)
		return nil
	}
	g := testGateway(t, f)
	for _, who := range []string{"tenant1", "tenant2"} {
		_, err := g.Unary(as(who), nil, &grpc.UnaryServerInfo{FullMethod: vipkvpb.KV_Put_FullMethodName},
			func(ctx context.Context, _ any) (any, error) {
				return g.Put(ctx, &vipkvpb.PutRequest{Key: []byte("\x00\x00\x00\x02kx"), Value: []byte("v")})
			})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(tenants) != 2 || tenants[0] != 1 || tenants[1] != 2 {
		t.Errorf("the commands were of tenants %v", tenants)
	}
	for i, id := range f.IDs {
		if len(id) != 16 {
			t.Errorf("write %d was sent without a request id", i)
		}
	}
}

// A write without a request id gets one by the node's clock. When that clock is wrong, the write succeeds with a second
// id, unless an attempt may have been executed under the first. An id that the caller made is never changed.
func TestWritesWithoutAnIDWhenTheNodesClockIsWrong(t *testing.T) {
	const now = 1_800_000_000_000 // by the cluster; testGateway's clock stands at 1 ms
	old := reqid.New(now-11*60*1000, [reqid.Length]byte{})
	for name, c := range map[string]struct {
		id       *vipkvpb.RequestId
		lost     int // the number of attempts that get no answer
		ids      int
		want     error
		attempts int
	}{
		"no attempt was executed":  {ids: 2, attempts: 2},
		"an attempt may have been": {lost: 1, ids: 1, attempts: 2, want: &rpcerr.AmbiguousError{}},
		"the caller made the id, it's old": {id: &vipkvpb.RequestId{Id: old[:]}, ids: 1, attempts: 1,
			want: &rpcerr.RequestOutsideWindowError{}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
			f.Run = func(_ proto.StoreID, req *mvcc.Command) error {
				if len(f.Asked) <= c.lost {
					return status.Error(codes.Unavailable, "cut")
				}
				return reqid.ID(req.Message.(*vipkvpb.PutRequest).RequestId.Id).Check(now)
			}
			g := testGateway(t, f)
			_, err := g.Unary(as("tenant1"), nil, &grpc.UnaryServerInfo{FullMethod: vipkvpb.KV_Put_FullMethodName},
				func(ctx context.Context, _ any) (any, error) {
					return g.Put(ctx, &vipkvpb.PutRequest{Key: []byte("k"), Value: []byte("v"), RequestId: c.id})
				})
			if got := rpcerr.Decode(err); fmt.Sprintf("%T", got) != fmt.Sprintf("%T", c.want) {
				t.Errorf("got %v, want %T", got, c.want)
			}
			ids := map[string]bool{}
			for _, id := range f.IDs {
				ids[string(id)] = true
			}
			if len(ids) != c.ids || len(f.IDs) != c.attempts {
				t.Errorf("%d attempts with %d ids, want %d with %d", len(f.IDs), len(ids), c.attempts, c.ids)
			}
		})
	}
}

// A record that the range refuses for the time of its client id is not sent again under a new request id.
func TestOldClientIDIsNotSentAgain(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	f.Run = func(proto.StoreID, *mvcc.Command) error {
		return reqid.CheckClientID(1, 1_800_000_000_000)
	}
	g := testGateway(t, f)
	_, err := g.Unary(as("tenant1"), nil, &grpc.UnaryServerInfo{FullMethod: vipkvpb.Streams_Append_FullMethodName},
		func(ctx context.Context, _ any) (any, error) {
			return g.Append(ctx, &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{{ClientId: "c"}}})
		})
	var outside *rpcerr.RequestOutsideWindowError
	if !errors.As(rpcerr.Decode(err), &outside) || !outside.ClientId || len(f.Asked) != 1 {
		t.Errorf("%d attempts: %v", len(f.Asked), err)
	}
}

// Changes to a missing record or stream fail with NotFound, not as malformed requests or conflicts.
func TestChangesToWhatIsNotThere(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	f.Answer = &mvcc.Response{Message: &vipkvpb.HeadResponse{Exists: true, FloorSeq: 1, LastSeq: 2}}
	f.Run = func(_ proto.StoreID, req *mvcc.Command) error {
		if _, ok := req.Message.(*vipkvpb.RetainRequest); !ok {
			return nil
		}
		return &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Reason: "the stream does not exist"}}
	}
	g := testGateway(t, f)
	s := []byte("s")
	for method, call := range map[string]func(context.Context) (any, error){
		vipkvpb.Streams_Replace_FullMethodName: func(ctx context.Context) (any, error) {
			return g.Replace(ctx, &vipkvpb.ReplaceRequest{Stream: s, Seq: 3, IfVersion: 1})
		},
		vipkvpb.Streams_Redact_FullMethodName: func(ctx context.Context) (any, error) {
			return g.Redact(ctx, &vipkvpb.RedactRequest{Stream: s, Seq: 3})
		},
		vipkvpb.Streams_Retain_FullMethodName: func(ctx context.Context) (any, error) {
			return g.Retain(ctx, &vipkvpb.RetainRequest{Stream: s})
		},
	} {
		_, err := g.Unary(as("tenant1"), nil, &grpc.UnaryServerInfo{FullMethod: method},
			func(ctx context.Context, _ any) (any, error) { return call(ctx) })
		if status.Code(err) != codes.NotFound {
			t.Errorf("%s: %v", method, err)
		}
	}
}
