package node_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/porttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// refusals makes calls that a node refuses, and counts them by caller.
type refusals struct {
	*cluster
	conn *grpc.ClientConn
	http *http.Client
	api  string
	want map[string]uint64 // by callerOf
}

// refusedCaller is a credential, with the tenant and role under which the audit log must list it.
type refusedCaller struct {
	credential string
	tenant     uint32
	role       string
}

func callerOf(tenant uint32, role string) string {
	return fmt.Sprintf("tenant %d, role %q", tenant, role)
}

func newRefusals(t *testing.T) *refusals {
	r := &refusals{cluster: newCluster(t, 1), api: porttest.Reserve(t), want: map[string]uint64{}}
	r.stop(1)
	cfg := r.config(1)
	cfg.ListenAPI = r.api
	r.startWith(1, cfg)
	root, err := r.admin.Authority(t.Context())
	r.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(root)
	r.conn, r.http = r.dial(), &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(r.http.CloseIdleConnections)
	return r
}

func (r *refusals) as(secret string) context.Context {
	return metadata.AppendToOutgoingContext(r.t.Context(), "authorization", "Bearer "+secret)
}

func (r *refusals) count(what string, by refusedCaller, code codes.Code) {
	r.t.Helper()
	if code != codes.PermissionDenied && code != codes.Unauthenticated {
		r.t.Fatalf("%s by %s is not refused: %v", what, callerOf(by.tenant, by.role), code)
	}
	r.want[callerOf(by.tenant, by.role)]++
}

// byGRPC calls a method of any kind. An empty message is a valid request of each.
func (r *refusals) byGRPC(method string, by refusedCaller) {
	stream, err := r.conn.NewStream(r.as(by.credential), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	r.must(err)
	_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg returns the status
	_ = stream.CloseSend()
	r.count(method, by, grpcstatus.Code(stream.RecvMsg(&emptypb.Empty{})))
}

// byPipe calls a method on a pipe of the given kind, which opener opens.
func (r *refusals) byPipe(kind, opener, method string, by refusedCaller) {
	ctx, cancel := context.WithCancel(r.as(opener))
	defer cancel()
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, kind)
	r.must(err)
	call := &vipkvpb.Call{Id: 1, Method: method}
	if kind == vipkvpb.Pipe_Share_FullMethodName {
		call.Authorization = "Bearer " + by.credential
	}
	r.must(stream.SendMsg(&vipkvpb.Calls{Calls: []*vipkvpb.Call{call}}))
	var answers vipkvpb.Answers
	r.must(stream.RecvMsg(&answers))
	var result status.Status
	r.must(proto.Unmarshal(answers.Answers[0].Status, &result))
	r.count(method+" on "+kind, by, codes.Code(result.Code))
}

func (r *refusals) byHTTP(verb, path, body string, by refusedCaller) {
	req, err := http.NewRequestWithContext(r.t.Context(), verb, "https://"+r.api+path, strings.NewReader(body))
	r.must(err)
	req.Header.Set("Authorization", "Bearer "+by.credential)
	req.Header.Set("Content-Type", "application/json")
	resp, err := r.http.Do(req)
	r.must(err)
	r.must(resp.Body.Close())
	r.count(verb+" "+path+": "+resp.Status, by,
		map[int]codes.Code{http.StatusForbidden: codes.PermissionDenied, http.StatusUnauthorized: codes.Unauthenticated}[resp.StatusCode])
}

// inSubscription starts a watch that the caller's role does not permit.
func (r *refusals) inSubscription(by refusedCaller) {
	ctx, cancel := context.WithCancel(r.as(by.credential))
	defer cancel()
	stream, err := vipkvpb.NewWatchClient(r.conn).Subscribe(ctx)
	r.must(err)
	r.must(stream.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{{Id: 1,
		Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_KeyPrefix{KeyPrefix: []byte("secret/")}}}}}))
	resp, err := stream.Recv()
	r.must(err)
	r.count("a watch in a subscription", by, codes.Code(resp.Events[0].GetError().GetCode()))
}

// logged restarts the node, which writes the sums, and returns the denials in the log.
func (r *refusals) logged() (records []audit.Record) {
	r.stop(1)
	r.start(1)
	r.wait("the denials", func() (err error) {
		records, err = audit.List(r.t.Context(), r.admin.Admin(), audit.Filter{Kinds: []string{string(act.Denial)}})
		got := map[string]uint64{}
		for _, record := range records {
			got[callerOf(record.TenantID, record.Role)] += max(record.Repeats, 1)
		}
		if err == nil && !maps.Equal(got, r.want) {
			err = fmt.Errorf("the log has %v, and the node has refused %v", got, r.want)
		}
		return err
	})
	return records
}

func (r *refusals) newCaller(tenant string, limits client.CredentialLimits) refusedCaller {
	owner, caller := client.Owner{Tenant: tenant}, refusedCaller{role: authz.RoleTenant.String()}
	if tenant == "" {
		owner, caller.role = client.Owner{Admin: true}, limits.Role
	} else {
		r.tenant(tenant)
		caller.tenant = uint32(r.tenantID(tenant))
	}
	if tenant != "" && limits.Role != "" {
		r.must(r.admin.Admin().SetRole(r.t.Context(), tenant, &vipkvpb.Role{Name: limits.Role,
			Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte("public/")}}}))
	}
	made, err := r.admin.Admin().CreateLimitedCredential(r.t.Context(), owner, "", limits)
	r.must(err)
	caller.credential = made.Credential
	return caller
}

func second[T any](_ T, err error) error { return err }

// The test finds the methods by reflection, so it covers those that are added later.
func TestEveryRefusalIsInTheAuditLog(t *testing.T) {
	r := newRefusals(t)
	user, viewer := r.newCaller("user", client.CredentialLimits{}), r.newCaller("", client.CredentialLimits{Role: "viewer"})
	suspended, limited := r.newCaller("suspended", client.CredentialLimits{}), r.newCaller("limited", client.CredentialLimits{Role: "web"})
	r.must(second(r.admin.Admin().SuspendTenant(t.Context(), "suspended")))
	stranger := refusedCaller{credential: "nonsense"}
	asUser, err := authz.NewPrincipal(1, authz.RoleTenant)
	r.must(err)

	rules, methods := authz.Rules(), 0
	protoregistry.GlobalFiles.RangeFilesByPackage("vipkv.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				method, unary := fmt.Sprintf("/%s/%s", service.FullName(), m.Name()), !m.IsStreamingClient() && !m.IsStreamingServer()
				wrongRole := user
				if method == vipkvpb.CallLog_ListCalls_FullMethodName { // both tenants and viewers may call it
					wrongRole = limited
				} else if rules[method].Check(asUser, method) == nil {
					wrongRole = viewer
				}
				callers := []refusedCaller{stranger, suspended, wrongRole}
				if rules[method].OpensPipe { // every role may open one
					callers = callers[:2]
				}
				for _, by := range callers {
					if r.byGRPC(method, by); unary {
						r.byPipe(vipkvpb.Pipe_Share_FullMethodName, user.credential, method, by)
						r.byHTTP(http.MethodPost, method, "{}", by)
					}
				}
				if methods++; unary {
					r.byPipe(vipkvpb.Pipe_Connect_FullMethodName, wrongRole.credential, method, wrongRole)
				}
			}
		}
		return true
	})
	if methods < 80 {
		t.Fatalf("only %d methods were found", methods)
	}
	for _, by := range []refusedCaller{stranger, suspended, limited} {
		for _, path := range []string{"/v1/keys/secret", "/v1/streams/secret", "/v1/watch?prefix=secret"} {
			r.byHTTP(http.MethodGet, path, "", by)
		}
	}
	r.inSubscription(limited)
	r.logged() // package audit tests that the records of a flood stay few
}

func TestARefusedCredentialIsNamedInTheAuditLog(t *testing.T) {
	r := newRefusals(t)
	expired := r.newCaller("acme", client.CredentialLimits{ValidFor: time.Second})
	r.wait("the credential's expiry", func() error {
		_, err := vipkvpb.NewKVClient(r.conn).Get(r.as(expired.credential), &vipkvpb.GetRequest{Key: []byte("k")})
		if grpcstatus.Code(err) != codes.Unauthenticated {
			return fmt.Errorf("a get returns %v", err)
		}
		r.count("Get", expired, codes.Unauthenticated)
		return nil
	})
	// A wrong secret must not put a record under the tenant.
	parts, err := credential.Parse(expired.credential)
	r.must(err)
	fields := strings.Split(expired.credential, "_")
	fields[2] = strings.Repeat("a", len(fields[2]))
	r.byGRPC(vipkvpb.KV_Get_FullMethodName, refusedCaller{credential: strings.Join(fields, "_")})
	for _, record := range r.logged() {
		if record.TenantID != 0 && record.Credential != parts.KeyID {
			t.Errorf("the record %+v does not name the credential %s", record, parts.KeyID)
		}
	}
}

func TestTheAuditLogOfAUsersToken(t *testing.T) {
	r, ctx := newRefusals(t), t.Context()
	backEnd := r.tenant("acme")
	r.must(r.admin.Admin().SetRole(ctx, "acme", &vipkvpb.Role{Name: "phone",
		Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_MEMBER, Prefix: []byte("chat/")}}}))
	r.must(second(backEnd.EraseUser(ctx, "bob", client.EraseOptions{})))
	jwt, err := r.signer("acme").SignFor("ada", "phone", time.Now(), 5*time.Second)
	r.must(err)
	phone := refusedCaller{jwt, uint32(r.tenantID("acme")), authz.RoleTenant.String()}
	stream, err := vipkvpb.NewWatchClient(r.conn).Subscribe(r.as(jwt))
	r.must(err)
	r.must(stream.Send(&vipkvpb.SubscribeRequest{Start: []*vipkvpb.WatchStart{{Id: 1,
		Target: &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{}}}}}))
	for r.must(second(stream.Recv())); err == nil; {
		_, err = stream.Recv()
	}
	if grpcstatus.Code(err) != codes.Unauthenticated {
		t.Fatalf("the watch has ended with %v", err)
	}
	r.byGRPC(vipkvpb.Conversations_Inbox_FullMethodName, phone) // the only denial
	if details := r.logged()[0].Details; details["role"] != "phone" || !strings.HasPrefix(details["user"], "u-") {
		t.Errorf("the denial has the details %v", details)
	}
	records, err := audit.List(ctx, r.admin.Admin(), audit.Filter{Kinds: []string{string(act.Bulk)}})
	if err != nil || len(records) == 0 || records[0].Act != "EraseUser" || records[0].TenantID != phone.tenant || len(records[0].Details) > 0 {
		t.Errorf("the erasure has left %+v: %v", records, err)
	}
}
