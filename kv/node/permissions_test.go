package node_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// rpc is a method of the public API.
type rpc struct{ protoreflect.MethodDescriptor }

// allRPCs finds the methods in the descriptors, so that a new method is tested without a change here.
func allRPCs() (all []rpc) {
	protoregistry.GlobalFiles.RangeFilesByPackage("vipkv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for methods, j := f.Services().Get(i).Methods(), 0; j < methods.Len(); j++ {
				all = append(all, rpc{methods.Get(j)})
			}
		}
		return true
	})
	return all
}

func (m rpc) path() string { return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()) }

func (m rpc) opensPipe() bool {
	return m.path() == vipkvpb.Pipe_Connect_FullMethodName || m.path() == vipkvpb.Pipe_Share_FullMethodName
}

// ofTenants reports whether tenants may call the method.
func (m rpc) ofTenants() bool {
	return slices.Contains([]protoreflect.Name{"Account", "CallLog", "KV", "Streams", "Conversations", "Watch"}, m.Parent().Name())
}

// ofOperators reports whether operators may call the method. They share only the pipe and the log of calls with tenants.
func (m rpc) ofOperators() bool { return !m.ofTenants() || m.Parent().Name() == "CallLog" }

func (m rpc) readOnly() bool {
	options, _ := m.Options().(*descriptorpb.MethodOptions)
	return options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
}

// request returns an encoded request in which each key, stream and span has the given name. named is false if the
// request has no place for one. For a method that changes the cluster, the request cannot be decoded: an admitted call
// then fails with InvalidArgument, and changes nothing.
func (m rpc) request(t *testing.T, name string) (encoded []byte, named bool) {
	if m.opensPipe() {
		return nil, false
	}
	if !m.ofTenants() && !m.readOnly() {
		return []byte{0xff}, false
	}
	request := dynamicpb.NewMessage(m.Input())
	named = fillNames(request, name)
	encoded, err := gproto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	return encoded, named
}

func fillNames(m protoreflect.Message, name string) (named bool) {
	for fields, i := m.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		f, value := fields.Get(i), protoreflect.ValueOfBytes([]byte(name))
		isName := slices.Contains([]protoreflect.Name{"key", "keys", "stream", "streams", "start", "prefix"}, f.Name())
		switch {
		case f.Message() != nil && f.IsList():
			named = fillNames(m.Mutable(f).List().AppendMutable().Message(), name) || named
		case f.Name() == "target" || f.Name() == "append" || f.Name() == "change":
			named = fillNames(m.Mutable(f).Message(), name) || named
		case f.Kind() != protoreflect.BytesKind:
		case f.Name() == "end":
			m.Set(f, protoreflect.ValueOfBytes([]byte(name+"z")))
		case isName && f.IsList():
			m.Mutable(f).List().Append(value)
			named = true
		case isName:
			m.Set(f, value)
			named = true
		}
	}
	return named
}

func withCredential(ctx context.Context, text string) context.Context {
	if text == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+text)
}

// callByGRPC makes a call on a stream of its own, and returns the first answer.
func callByGRPC(ctx context.Context, conn *grpc.ClientConn, m rpc, request []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, m.path())
	if err != nil {
		return nil, err
	}
	in, out := new(emptypb.Empty), new(emptypb.Empty)
	in.ProtoReflect().SetUnknown(request)
	_, _ = stream.SendMsg(in), stream.CloseSend() // RecvMsg returns the status
	if err := stream.RecvMsg(out); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var watches vipkvpb.SubscribeResponse // reports the refusal of a watch in an event
	if m.Name() == "Subscribe" && gproto.Unmarshal(out.ProtoReflect().GetUnknown(), &watches) == nil && len(watches.Events) > 0 {
		err = status.Error(codes.Code(watches.Events[0].Error.GetCode()), watches.Events[0].Error.GetMessage())
	}
	return out.ProtoReflect().GetUnknown(), err
}

// openPipe returns when the node has accepted or refused a pipe.
func openPipe(ctx context.Context, t *testing.T, conn *grpc.ClientConn) vipkvpb.Pipe_ConnectClient {
	pipe, err := vipkvpb.NewPipeClient(conn).Connect(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = pipe.Header() // callOnPipe returns a refusal
	return pipe
}

func callOnPipe(pipe vipkvpb.Pipe_ConnectClient, method string, request []byte) (response []byte, err error) {
	// If the pipe has ended, Recv returns its status.
	_ = pipe.Send(&vipkvpb.Calls{Calls: []*vipkvpb.Call{{Id: 1, Method: method, Request: request}}})
	for {
		answers, err := pipe.Recv()
		if err != nil {
			return nil, err
		}
		for _, a := range answers.Answers {
			if response = append(response, a.Response...); a.More {
				continue
			}
			s := status.New(codes.OK, "").Proto()
			if err := gproto.Unmarshal(a.Status, s); err != nil {
				return nil, err
			}
			return response, status.ErrorProto(s)
		}
	}
}

func grants(prefix string, actions ...vipkvpb.Action) (list []*vipkvpb.Grant) {
	for _, a := range actions {
		list = append(list, &vipkvpb.Grant{Action: a, Prefix: []byte(prefix)})
	}
	return list
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) limited(owner client.Owner, role string, valid time.Duration) string {
	c.t.Helper()
	made, err := c.admin.Admin().CreateLimitedCredential(c.t.Context(), owner, "",
		client.CredentialLimits{Role: role, ValidFor: valid})
	c.must(err)
	return made.Credential
}

func (c *cluster) signer(tenant string) token.Signer {
	c.t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	c.must(err)
	der, err := x509.MarshalPKIXPublicKey(public)
	c.must(err)
	added, err := c.admin.Admin().AddTokenKey(c.t.Context(), tenant, der, "")
	c.must(err)
	return token.Signer{KeyID: added.Key.Id, Authority: added.Authority, Key: private}
}

func (c *cluster) sign(s token.Signer, role string, age time.Duration) string {
	c.t.Helper()
	text, err := s.Sign(role, time.Now().Add(-age), token.LifetimeMax)
	c.must(err)
	return text
}

// TestEveryRPCWithEveryCredential calls each method, by gRPC and by pipe, and compares who is let in with a table.
func TestEveryRPCWithEveryCredential(t *testing.T) {
	c := newCluster(t, 1)
	ctx, admin, conn := t.Context(), c.admin.Admin(), c.dial()
	const secret = "the value of a secret key"
	acme, operator, owner := client.Owner{Tenant: "acme"}, client.Owner{Admin: true}, c.tenant("acme")
	_, err := owner.Put(ctx, []byte("secret/a"), []byte(secret), client.PutOptions{})
	c.must(err)
	_, err = owner.Append(ctx, "secret/a", []client.Record{{Body: []byte(secret)}}, client.AppendOptions{})
	c.must(err)
	_, otherTenant, err := admin.CreateTenant(ctx, "other")
	c.must(err)
	for _, role := range []*vipkvpb.Role{
		{Name: "some", Allow: grants("", authz.Actions()...), Deny: grants("secret/", authz.Actions()...)},
		{Name: "all", Allow: grants("", authz.Actions()...)},
		{Name: "reader", Allow: grants("", vipkvpb.Action_ACTION_READ)},
		{Name: "deleted", Allow: grants("", authz.Actions()...)},
	} {
		c.must(admin.SetRole(ctx, "acme", role))
	}
	signer, revokedSigner := c.signer("acme"), c.signer("other") // one tenant may not have all the pipes below
	forger := revokedSigner
	forger.KeyID = signer.KeyID
	foreign, err := credential.Parse(c.limited(acme, "", 0))
	c.must(err)
	foreign.KeyID = "OtherCluster"

	// The verdicts. OK stands for any code except the other two.
	type verdict func(m rpc, named bool) codes.Code
	unknown := func(rpc, bool) codes.Code { return codes.Unauthenticated }
	only := func(permitted func(m rpc, named bool) bool) verdict {
		return func(m rpc, named bool) codes.Code {
			if m.opensPipe() || permitted(m, named) {
				return codes.OK
			}
			return codes.PermissionDenied
		}
	}
	revealsNothing := func(m rpc) bool {
		return m.ofTenants() && slices.Contains([]protoreflect.Name{"GetOwnAccess", "ListConsumers", "Begin", "Locate", "Progress", "Inbox"}, m.Name())
	}
	tenant := only(func(m rpc, _ bool) bool { return m.ofTenants() })
	inside := only(func(m rpc, named bool) bool { return m.ofTenants() && named || revealsNothing(m) })
	outside := only(func(m rpc, _ bool) bool { return revealsNothing(m) })
	reader := only(func(m rpc, _ bool) bool {
		return m.ofTenants() && m.readOnly() && m.Name() != "Progress" && (m.Parent().Name() != "Watch" || m.Name() == "ListConsumers")
	})
	views := func(m rpc) bool {
		return m.ofOperators() && m.readOnly() && m.Name() != "ReadBackup" && m.Name() != "ListBackupTenants" && m.Name() != "ReadClusterRecords"
	}
	viewer := only(func(m rpc, _ bool) bool { return views(m) })
	backup := only(func(m rpc, _ bool) bool { return views(m) || m.Parent().Name() == "Backup" })
	nothing := only(func(rpc, bool) bool { return false })

	revoked, revokedToken := c.limited(acme, "", 0), c.sign(revokedSigner, "all", 0)
	callers := []struct {
		who, credential, name string
		want                  verdict
	}{
		{"no credential", "", "secret/a", unknown},
		{"another cluster's", foreign.Text(), "secret/a", unknown},
		{"forged token", c.sign(forger, "all", 0), "secret/a", unknown},
		{"another tenant's", otherTenant, "secret/a", tenant},
		{"expired", c.limited(acme, "", time.Millisecond), "secret/a", unknown},
		{"expired admin", c.limited(operator, "", time.Millisecond), "secret/a", unknown},
		{"expired token", c.sign(signer, "all", time.Hour), "secret/a", unknown},
		{"revoked", revoked, "secret/a", unknown},
		{"revoked token", revokedToken, "secret/a", unknown},
		{"deleted role", c.limited(acme, "deleted", 0), "secret/a", nothing},
		{"token of no role", c.sign(signer, "none", 0), "secret/a", nothing},
		{"restricted, outside", c.limited(acme, "some", time.Hour), "secret/a", outside},
		{"restricted, inside", c.limited(acme, "some", 0), "open/a", inside},
		{"token, outside", c.sign(signer, "some", 0), "secret/a", outside},
		{"token, inside", c.sign(signer, "some", 0), "open/a", inside},
		{"read-only", c.limited(acme, "reader", 0), "open/a", reader},
		{"role with all rights", c.limited(acme, "all", 0), "open/a", tenant},
		{"full", c.limited(acme, "", 0), "open/a", tenant},
		{"viewer", c.limited(operator, "viewer", 0), "secret/a", viewer},
		{"backup", c.limited(operator, "backup", time.Hour), "secret/a", backup},
		{"admin", c.limited(operator, "admin", 0), "secret/a", only(func(m rpc, _ bool) bool { return m.ofOperators() })},
	}

	// The revoked credentials use pipes that were opened before the revocation, one for each method.
	opened := map[[2]string]vipkvpb.Pipe_ConnectClient{}
	for _, m := range allRPCs() {
		for _, text := range []string{revoked, revokedToken} {
			opened[[2]string{text, m.path()}] = openPipe(withCredential(ctx, text), t, conn)
		}
	}
	revokedID, _ := credential.KeyIDOf(revoked)
	c.must(admin.RevokeCredential(ctx, acme, revokedID))
	_, err = admin.DeleteRole(ctx, "acme", "deleted")
	c.must(err)
	c.must(admin.RevokeTokenKey(ctx, "other", revokedSigner.KeyID))
	c.wait("the last revocation", func() error {
		_, err := vipkvpb.NewKVClient(conn).Begin(withCredential(ctx, revokedToken), &vipkvpb.BeginRequest{})
		return wantCode(err, codes.Unauthenticated)
	})

	for _, caller := range callers {
		for _, m := range allRPCs() {
			request, named := m.request(t, caller.name)
			check := func(transport string, answer []byte, err error) {
				got := status.Code(err)
				if got != codes.Unauthenticated && got != codes.PermissionDenied {
					got = codes.OK
				}
				if want := caller.want(m, named); got != want || bytes.Contains(answer, []byte(secret)) {
					t.Errorf("%s calls %s by %s: %q, %v; want %v", caller.who, m.path(), transport, answer, err, want)
				}
			}
			ctx, cancel := context.WithTimeout(withCredential(ctx, caller.credential), patience)
			answer, err := callByGRPC(ctx, conn, m, request)
			check("gRPC", answer, err)
			if !m.IsStreamingClient() && !m.IsStreamingServer() {
				pipe := opened[[2]string{caller.credential, m.path()}]
				if pipe == nil {
					pipe = openPipe(ctx, t, conn)
				}
				answer, err = callOnPipe(pipe, m.path(), request)
				check("pipe", answer, err)
			}
			cancel()
		}
	}
	item, err := owner.Get(ctx, []byte("secret/a"))
	head, headErr := owner.Head(ctx, "secret/a")
	if err != nil || string(item.Value) != secret || headErr != nil || head.LastSeq != 1 {
		t.Errorf("the secret key and stream: %v, %v, %v, %v", item, err, head, headErr)
	}
}

func wantCode(err error, want codes.Code) error {
	if status.Code(err) != want {
		return fmt.Errorf("got %v, want %v", err, want)
	}
	return nil
}

// A changed role holds on a pipe that was opened before, both for the check of requests and for what answers show.
func TestChangedRoleHoldsOnOpenPipe(t *testing.T) {
	c := newCluster(t, 1)
	ctx, admin, conn := t.Context(), c.admin.Admin(), c.dial()
	created, _, err := admin.CreateTenant(ctx, "acme")
	c.must(err)
	_, err = admin.SplitRange(ctx, keys.Plain(proto.TenantID(created.Id), []byte("secret/a")))
	c.must(err)
	set := func(deny ...*vipkvpb.Grant) {
		c.must(admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "r", Allow: grants("", authz.Actions()...), Deny: deny}))
	}
	set()
	var pipes []vipkvpb.Pipe_ConnectClient
	texts := []string{c.limited(client.Owner{Tenant: "acme"}, "r", 0), c.sign(c.signer("acme"), "r", 0)}
	for _, text := range texts {
		pipes = append(pipes, openPipe(withCredential(ctx, text), t, conn))
	}
	get, err := gproto.Marshal(&vipkvpb.GetRequest{Key: []byte("secret/a")})
	c.must(err)
	expect := func(want codes.Code) {
		for _, pipe := range pipes {
			c.wait("the role on an open pipe", func() error {
				routes, err := callOnPipe(pipe, vipkvpb.KV_Locate_FullMethodName, nil)
				if err != nil || bytes.Contains(routes, []byte("secret/a")) != (want == codes.OK) {
					return fmt.Errorf("routes %q, %v", routes, err)
				}
				_, err = callOnPipe(pipe, vipkvpb.KV_Get_FullMethodName, get)
				return wantCode(err, want)
			})
		}
	}
	expect(codes.OK)
	set(grants("secret/", vipkvpb.Action_ACTION_READ)...)
	expect(codes.PermissionDenied)

	// The SDK works with the coarser routes. A commit that is partly denied changes nothing in any range.
	for _, text := range texts {
		sdk, key := c.open(text), []byte("a")
		_, err = sdk.Commit(ctx, client.Transaction{Mutations: []client.Mutation{{Key: key}},
			Conditions: []client.Condition{{Key: []byte("secret/b")}}})
		c.must(wantCode(err, codes.PermissionDenied))
		if _, err := sdk.Get(ctx, key); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("after a denied commit: %v", err)
		}
		_, err = sdk.Commit(ctx, client.Transaction{Mutations: []client.Mutation{{Key: []byte("b")}, {Key: []byte("secret/c")}}})
		c.must(err)
	}
	set()
	expect(codes.OK)
}
