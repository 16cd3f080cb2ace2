package httpapi_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/authz"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// unaryMethods returns the unary methods of all public services, by path.
func unaryMethods() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("vipkv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				if m := s.Methods().Get(j); !m.IsStreamingClient() && !m.IsStreamingServer() {
					all[fmt.Sprintf("/%s/%s", s.FullName(), m.Name())] = m
				}
			}
		}
		return true
	})
	return all
}

// sample returns a request whose names refer to things that exist, so that many methods succeed.
func sample(d protoreflect.MessageDescriptor) *dynamicpb.Message {
	m := dynamicpb.NewMessage(d)
	for i := range d.Fields().Len() {
		switch f := d.Fields().Get(i); {
		case f.Kind() == protoreflect.BytesKind && (f.Name() == "keys" || f.Name() == "streams") && f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOfBytes([]byte("sample\xff")))
		case f.IsList() && f.Name() == "records" && f.Message() != nil:
			m.Mutable(f).List().Append(protoreflect.ValueOfMessage(sample(f.Message())))
		case f.IsList():
		case f.Kind() == protoreflect.BytesKind && strings.Contains(" key stream value body ", " "+string(f.Name())+" "):
			m.Set(f, protoreflect.ValueOfBytes([]byte("sample\xff")))
		case f.Kind() == protoreflect.StringKind && (f.Name() == "name" || f.Name() == "tenant"):
			m.Set(f, protoreflect.ValueOfString("acme"))
		}
	}
	return m
}

// outcome is the answer or the error of a call.
type outcome struct {
	answer proto.Message
	code   string
	text   string
	detail *vipkvpb.ErrorDetail
	status int
}

func (o outcome) equal(p outcome) bool {
	return o.code == p.code && o.status == p.status && o.text == p.text && proto.Equal(o.detail, p.detail) && proto.Equal(o.answer, p.answer)
}

func (n *testNode) byGRPC(path string, m protoreflect.MethodDescriptor, request proto.Message, secret string) outcome {
	answer := dynamicpb.NewMessage(m.Output())
	err := n.grpc.Invoke(metadata.AppendToOutgoingContext(n.t.Context(), "authorization", "Bearer "+secret), path, request, answer)
	o := outcome{answer: answer, code: status.Code(err).String(), text: status.Convert(err).Message(),
		detail: &vipkvpb.ErrorDetail{}, status: rpcerr.HTTPStatus(err)}
	if typed, ok := rpcerr.Decode(err).(rpcerr.Error); ok {
		o.detail = typed.Detail()
	}
	return o
}

func (n *testNode) byJSON(path string, m protoreflect.MethodDescriptor, request proto.Message, secret string) outcome {
	body, err := protojson.Marshal(request)
	check(n.t, err)
	a := n.send("POST", path, bytes.NewReader(body), "Authorization", "Bearer "+secret)
	o := outcome{answer: dynamicpb.NewMessage(m.Output()), code: "OK", detail: &vipkvpb.ErrorDetail{}, status: a.StatusCode}
	if a.StatusCode == http.StatusOK {
		check(n.t, protojson.Unmarshal(a.body, o.answer))
		return o
	}
	var failure struct {
		Code, Message string
		Detail        json.RawMessage
	}
	check(n.t, json.Unmarshal(a.body, &failure))
	if o.code, o.text = failure.Code, failure.Message; failure.Detail != nil {
		check(n.t, protojson.Unmarshal(failure.Detail, o.detail))
	}
	return o
}

// Each method is called by gRPC, by JSON, and by gRPC again, with each kind of credential. If the two outcomes of gRPC are
// equal, that of JSON must be too. Otherwise the answer holds a time or a version, and only the status is compared.
func TestEachMethodAnswersAsGRPCDoes(t *testing.T) {
	n := start(t)
	n.expect(200, "", "PUT", "/v1/keys/sample%FF", "\x00\xff<>")
	n.expect(200, "", "POST", "/v1/streams/sample%FF", "\x00\xff<>")
	_, other, err := n.admin.Admin().CreateTenant(t.Context(), "suspended")
	check(t, err)
	_, err = n.admin.Admin().SuspendTenant(t.Context(), "suspended")
	check(t, err)
	secrets := map[string]string{"no": "", "malformed": "nonsense", "wrong": n.secret[:len(n.secret)-8] + other[len(other)-8:],
		"suspended": other, "tenant's": n.secret, "admin's": n.adminSecret}
	rules, exact := authz.Rules(), 0
	for path, m := range unaryMethods() {
		if n.byGRPC(path, m, sample(m.Input()), "").code == codes.Unimplemented.String() { // not served on this port
			n.expect(404, "Unimplemented", "POST", path, "{}")
			continue
		}
		for whose, secret := range secrets {
			request := sample(m.Input())
			// The admin's writes could delete the tenant or replace the authority, so they get requests that must fail.
			// TestAdminWrites has one that succeeds.
			if whose == "admin's" && rules[path].Manages {
				n.expect(400, `unknown field \"nonsense\"`, "POST", path, `{"nonsense":1}`, "Authorization", "Bearer "+secret)
				if request = absent(request); request == nil {
					continue
				}
			}
			var before, got, after outcome
			for range 3 { // a figure may change and change back
				before, got, after = n.byGRPC(path, m, request, secret), n.byJSON(path, m, request, secret), n.byGRPC(path, m, request, secret)
				if before.equal(got) || !before.equal(after) {
					break
				}
			}
			switch stable := before.equal(after); {
			case stable && !got.equal(before), got.code != before.code && got.code != after.code:
				t.Errorf("%s with %s credential:\nJSON %v %v\ngRPC %v %v", path, whose, got, got.answer, before, before.answer)
			case stable && got.code == "OK":
				exact++
			}
			if mayPass := whose == "tenant's" || whose == "admin's"; !mayPass && got.status != 401 && got.status != 403 {
				t.Errorf("%s with %s credential: %v", path, whose, got)
			}
		}
	}
	if t.Logf("%d methods; %d answers were equal in each field", len(unaryMethods()), exact); exact < 15 {
		t.Error("too few answers were compared")
	}
}

// absent makes a request refer to a tenant or a node that cannot exist. It returns nil if the request refers to neither.
func absent(m *dynamicpb.Message) (changed *dynamicpb.Message) {
	for _, name := range []protoreflect.Name{"name", "tenant", "node_id", "range_id"} {
		switch f := m.Descriptor().Fields().ByName(name); {
		case f == nil || f.IsList():
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString("not a name!"))
			changed = m
		case f.Kind() == protoreflect.Uint64Kind:
			m.Set(f, protoreflect.ValueOfUint64(1<<40))
			changed = m
		}
	}
	return changed
}

func TestAdminWrites(t *testing.T) {
	n := start(t)
	admin := []string{"Authorization", "bearer " + n.adminSecret}
	var created struct{ Credential string }
	check(t, json.Unmarshal(n.expect(200, `"name":"globex"`, "POST", "/vipkv.v1.Admin/CreateTenant", `{"name":"globex"}`, admin...).body, &created))
	n.expect(409, "AlreadyExists", "POST", "/vipkv.v1.Admin/CreateTenant", `{"name":"globex"}`, admin...)
	n.expect(404, "NotFound", "GET", "/v1/keys/ready", "", "Authorization", "Bearer "+created.Credential)
	n.expect(200, "yes", "GET", "/v1/keys/ready", "")
	n.expect(403, "PermissionDenied", "GET", "/v1/keys/ready", "", admin...)
	n.expect(200, "SERVING", "POST", "/grpc.health.v1.Health/Check", "", "Authorization", "")
}

func TestOpenAPIHasEachMethod(t *testing.T) {
	b, err := os.ReadFile("../../../docs/openapi.json")
	check(t, err)
	var file struct{ Paths map[string]any }
	check(t, json.Unmarshal(b, &file))
	for path := range unaryMethods() {
		if file.Paths[path] == nil {
			t.Errorf("docs/openapi.json lacks %s: run make openapi", path)
		}
	}
}

// unsent fails the test if its bytes are asked for.
type unsent struct{ t *testing.T }

func (u unsent) Read([]byte) (int, error) {
	u.t.Error("the node has asked for the body of a request that it must refuse")
	return 0, io.ErrUnexpectedEOF
}

func TestBadRequestsWriteNothing(t *testing.T) {
	n := start(t)
	const put, overwrite = "/vipkv.v1.KV/Put", `{"key":"cmVhZHk=","value":"bm8="` // ready: no
	n.expect(400, `unknown field \"ifAbsend\"`, "POST", put, overwrite+`,"ifAbsend":true}`)
	n.expect(400, "duplicate field", "POST", put, overwrite+`,"ifAbsent":true,"if_absent":false}`)
	n.expect(400, "InvalidArgument", "POST", put, overwrite)
	n.expect(400, "InvalidArgument", "POST", put, overwrite+`}{}`)
	n.expect(400, "ifAbsent", "POST", put+"?ifAbsent=true", overwrite+"}")
	n.expect(400, "If-Match", "POST", put, overwrite+"}", "If-Match", `"1"`)
	n.expect(412, `"conditionFailed":{"index":0,"actualVersion":"`, "POST", put, overwrite+`,"ifAbsent":true}`)
	if a := n.expect(400, "", "POST", put, `{"key":"`+strings.Repeat("!", 1<<20)+`"}`); len(a.body) > 2000 {
		t.Errorf("an error has %d bytes", len(a.body))
	}
	if a := n.expect(405, "POST", "GET", put, ""); a.Header.Get("Allow") != "POST" {
		t.Error(a.Header)
	}
	n.expect(404, "no such route", "POST", "/vipkv.v1.KV/Putt", "{}")
	n.expect(404, "no such route", "POST", vipkvpb.Watch_Subscribe_FullMethodName, "{}")

	// The decoder would answer 400 to each of these.
	n.expect(413, "nesting", "POST", put, `{"key":`+strings.Repeat("[", 100_000))
	n.expect(413, "list elements", "POST", "/vipkv.v1.KV/Commit", `{"mutations":[`+strings.Repeat("{},", 200_000))
	for _, c := range []struct {
		method, target, secret string
		size                   int64
		status                 int
	}{
		{"POST", put, n.secret, 7 << 20, 413}, {"POST", "/vipkv.v1.KV/Commit", n.secret, 1 << 62, 413},
		{"PUT", "/v1/keys/ready", n.secret, 1<<20 + 1, 413}, {"PUT", "/v1/keys/ready", "wrong", 200 << 10, 401},
		{"POST", "/grpc.health.v1.Health/Check", "", 1 << 20, 413},
	} {
		r, err := http.NewRequest(c.method, n.url+c.target, unsent{t})
		check(t, err)
		r.ContentLength, r.Header = c.size, http.Header{"Expect": {"100-continue"}, "Authorization": {"Bearer " + c.secret}}
		resp, err := n.http.Do(r)
		check(t, err)
		if check(t, resp.Body.Close()); resp.StatusCode != c.status {
			t.Errorf("%s with %d bytes: %s", c.target, c.size, resp.Status)
		}
	}
	if a := n.send("PUT", "/v1/keys/ready", io.MultiReader(bytes.NewReader(make([]byte, 1<<20+1)))); a.StatusCode != 413 {
		t.Errorf("a value of unknown size: %s %s", a.Status, a.body)
	}

	// The limit is that of gRPC, although base64 is longer.
	record := `{"body":"` + base64.StdEncoding.EncodeToString(make([]byte, 900<<10)) + `"}`
	appendOf := func(count int) string {
		return `{"stream":"cw==","records":[` + strings.Repeat(record+",", count-1) + record + "]}"
	}
	n.expect(413, `"limit":"4194304"`, "POST", "/vipkv.v1.Streams/Append", appendOf(5))
	n.expect(200, `"firstSeq":"1","lastSeq":"4"`, "POST", "/vipkv.v1.Streams/Append", appendOf(4))

	item, err := n.tenant.Get(t.Context(), []byte("ready"))
	if err != nil || string(item.Value) != "yes" {
		t.Errorf("%q %v", item.Value, err)
	}
}

func TestRolesAndQuotasHold(t *testing.T) {
	n := start(t)
	admin := []string{"Authorization", "Bearer " + n.adminSecret}
	n.expect(200, "", "POST", "/vipkv.v1.Admin/SetRole",
		`{"tenant":"acme","role":{"name":"reader","allow":[{"action":"ACTION_READ","prefix":"cmVhZHk="}]}}`, admin...)
	var created struct{ Credential string }
	a := n.expect(200, "", "POST", "/vipkv.v1.Admin/CreateLimitedCredential", `{"tenant":"acme","role":"reader"}`, admin...)
	check(t, json.Unmarshal(a.body, &created))
	reader := []string{"Authorization", "Bearer " + created.Credential}
	n.expect(200, "yes", "GET", "/v1/keys/ready", "", reader...)
	n.expect(403, "", "GET", "/v1/keys/other", "", reader...)
	n.expect(403, "", "GET", "/v1/keys", "", reader...)
	n.expect(403, "", "GET", "/v1/watch?key=ready", "", reader...)
	n.expect(403, "", "PUT", "/v1/keys/ready", "no", reader...)
	n.expect(403, "", "POST", "/vipkv.v1.KV/Delete", `{"key":"cmVhZHk="}`, reader...)

	n.expect(200, "", "POST", "/vipkv.v1.Admin/SetQuota", `{"tenant":"acme","unitsPerSecond":"1"}`, admin...)
	eventually(t, "the quota", func() bool {
		a := n.send("PUT", "/v1/keys/k", bytes.NewReader(make([]byte, 64<<10)))
		return a.StatusCode == 429 && a.Header.Get("Retry-After") != "" && bytes.Contains(a.body, []byte("retryAfterMs"))
	})
}

func TestIdempotencyKey(t *testing.T) {
	n := start(t)
	key := func() []string {
		id, err := n.tenant.NewRequestID(t.Context())
		check(t, err)
		return []string{"Idempotency-Key", uuid(id)}
	}
	add, put := key(), key()
	n.expect(200, `"value":"5"`, "POST", "/vipkv.v1.KV/Add", `{"key":"bg==","by":5}`, add...)
	n.expect(200, `"duplicate":true`, "POST", "/vipkv.v1.KV/Add", `{"key":"bg==","by":5}`, add...)
	n.expect(200, "5", "GET", "/v1/keys/n", "")
	n.expect(200, `"duplicate":false`, "PUT", "/v1/keys/k", "a", put...)
	n.expect(200, `"duplicate":true`, "PUT", "/v1/keys/k", "a", put...)
	n.expect(422, "requestReused", "PUT", "/v1/keys/k", "b", put...)
	n.expect(400, "version 7", "PUT", "/v1/keys/k", "b", "Idempotency-Key", "f47ac10b-58cc-4372-a567-0e02b2c3d479")
	n.expect(400, "does not support", "POST", "/vipkv.v1.Conversations/EraseUser", `{"user":"ada"}`, key()...)
}

func uuid(id client.RequestID) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}
