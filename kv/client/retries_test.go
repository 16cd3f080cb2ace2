package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

var updateRetries = flag.Bool("update-retries", false, "write "+retriesFile+" from the behaviour of this client")

// retriesFile is the table of retry cases that the clients for Go, TypeScript and Python all run. It has three parts:
//   - requests: the method and the message that a call sends, without a request id,
//   - errors: the gRPC code, and the detail if there is one,
//   - cases: see retryCase.
const retriesFile = "testdata/retries.json"

// retryCase is one call. Its attempts get Errors in turn, and succeed after the last one.
type retryCase struct {
	Request string   `json:"request"`
	Errors  []string `json:"errors"`
	// Attempts has a letter for each attempt that the client makes. Equal letters are equal request ids, and "-" is none.
	Attempts string `json:"attempts"`
	Outcome  string `json:"outcome"` // "ok", "ambiguous", or "failed" with the error of the last attempt
}

type retryCall func(context.Context, *client.Client) error

func errorOf[T any](_ T, err error) error { return err }

func retryCalls() map[string]retryCall {
	k, v, epoch := []byte("k"), []byte("v"), []byte("0123456789abcdef")
	plain, withID := []client.Record{{Body: v}}, []client.Record{{Body: v, ClientID: "c"}}
	withTime := []client.Record{{Body: v, ClientID: "c", ClientIDTime: time.UnixMilli(1000)}}
	put := func(o client.PutOptions) retryCall {
		return func(ctx context.Context, c *client.Client) error { return errorOf(c.Put(ctx, k, v, o)) }
	}
	appendTo := func(records []client.Record, o client.AppendOptions) retryCall {
		return func(ctx context.Context, c *client.Client) error { return errorOf(c.Append(ctx, "s", records, o)) }
	}
	commit := func(t client.Transaction) retryCall {
		return func(ctx context.Context, c *client.Client) error { return errorOf(c.Commit(ctx, t)) }
	}
	mutations := []client.Mutation{{Key: k, Value: v}}
	return map[string]retryCall{
		"get":                      func(ctx context.Context, c *client.Client) error { return errorOf(c.Get(ctx, k)) },
		"put":                      put(client.PutOptions{}),
		"put_if_absent":            put(client.PutOptions{IfAbsent: true}),
		"put_if_version":           put(client.PutOptions{IfVersion: 7}),
		"put_with_own_id":          put(client.PutOptions{RequestID: client.RequestID(epoch)}),
		"append":                   appendTo(plain, client.AppendOptions{}),
		"append_after_0":           appendTo(plain, client.AppendOptions{ExpectLastSeq: new(uint64(0))}),
		"append_after_0_in_epoch":  appendTo(plain, client.AppendOptions{ExpectLastSeq: new(uint64(0)), ExpectEpoch: epoch}),
		"append_after_3":           appendTo(plain, client.AppendOptions{ExpectLastSeq: new(uint64(3))}),
		"append_client_id":         appendTo(withID, client.AppendOptions{}),
		"append_timed_id":          appendTo(withTime, client.AppendOptions{}),
		"append_timed_id_in_epoch": appendTo(withTime, client.AppendOptions{ExpectEpoch: epoch}),
		"append_remembered":        appendTo(withID, client.AppendOptions{Remember: time.Hour, ExpectLastSeq: new(uint64(3))}),
		"commit": commit(client.Transaction{Mutations: mutations,
			Conditions: []client.Condition{{Key: k, Version: 7}, {Key: v}}}),
		"commit_scanned": commit(client.Transaction{Mutations: mutations,
			Conditions: []client.Condition{{Key: k}}, Unchanged: []client.Unchanged{{Start: k, End: v, Since: 7}}}),
		"commit_appends": commit(client.Transaction{
			Appends: []client.Append{{Stream: "r", Records: withID}, {Stream: "s", Records: plain}}}),
		"commit_appends_and_put": commit(client.Transaction{Mutations: mutations,
			Appends: []client.Append{{Stream: "r", Records: withID}, {Stream: "s", Records: plain}}}),
		"delete_if_version": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Delete(ctx, k, client.DeleteOptions{IfVersion: 7}))
		},
		"delete_range": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.DeleteRange(ctx, k, v, client.DeleteRangeOptions{At: 7}))
		},
		"replace": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Replace(ctx, "s", client.Record{Seq: 1, Body: v, Version: 7}))
		},
		"edit": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Edit(ctx, "s", "u", client.Record{Seq: 1, Body: v, Version: 7}))
		},
		"annotate_if_absent": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Annotate(ctx, "s", "u", 1, v, client.AnnotateOptions{IfVersion: new(uint64)}))
		},
		"annotate_if_version": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Annotate(ctx, "s", "u", 1, v, client.AnnotateOptions{IfVersion: new(uint64(7))}))
		},
		"set_members": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.SetMembers(ctx, "s", client.MemberChanges{Set: []client.Member{{User: "u"}}}))
		},
		"set_members_if": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.SetMembersIf(ctx, "s", client.MemberChanges{Set: []client.Member{{User: "u"}}},
				client.MemberCondition{User: "u"}, client.MemberCondition{User: "v", Version: 7}))
		},
		"send": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.Send(ctx, "s", "u", withID[0], client.SendOptions{}))
		},
		"import": func(ctx context.Context, c *client.Client) error {
			records := []client.Record{{Body: v, Sender: "u", OriginalTime: time.UnixMilli(1000)}}
			return errorOf(c.Import(ctx, "s", records, client.AppendOptions{ExpectLastSeq: new(uint64(3))}))
		},
		"mark_read": func(ctx context.Context, c *client.Client) error {
			return errorOf(c.MarkRead(ctx, "s", "u", 1, client.MarkReadOptions{}))
		},
	}
}

// retryErrors returns each status code without a detail, each kind of detail, and the variants that change an outcome.
func retryErrors(t *testing.T) map[string]error {
	details := map[string]string{
		"condition_1_failed": `{"conditionFailed": {"index": 1}}`,
		"condition_2_failed": `{"conditionFailed": {"index": 2}}`,
		"stream_at_2":        `{"streamConflict": {"stream": "cw==", "lastSeq": 2}}`,
		"stream_at_5":        `{"streamConflict": {"stream": "cw==", "lastSeq": 5}}`,
		"overloaded":         `{"throttled": {"retryAfterMs": 20, "overloaded": true}}`,
		"key_revoked":        `{"keyUnavailable": {"revoked": true}}`,
		"standby":            `{"notPrimary": {"generation": 1}}`,
		"client_id_too_old":  `{"requestOutsideWindow": {"clientId": true}}`,
		"request_early":      `{"requestOutsideWindow": {"nowMs": 1800000000000, "issuedMs": 1800000003000}}`,
		"request_far_ahead":  `{"requestOutsideWindow": {"nowMs": 1800000000000, "issuedMs": 1800000300000}}`,
	}
	for kinds, i := new(vipkvpb.ErrorDetail).ProtoReflect().Descriptor().Fields(), 0; i < kinds.Len(); i++ {
		details[string(kinds.Get(i).Name())] = fmt.Sprintf(`{%q: {}}`, kinds.Get(i).JSONName())
	}
	all := map[string]error{"too_many_watches": rpcerr.Encode(rpcerr.TooManyWatches())}
	for name, text := range details {
		var detail vipkvpb.ErrorDetail
		if err := protojson.Unmarshal([]byte(text), &detail); err != nil {
			t.Fatal(err)
		}
		all[name] = rpcerr.Encode(rpcerr.FromDetail(&detail))
	}
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		all[code.String()] = status.Error(code, "scripted")
	}
	return all
}

// retryCases returns the cases without their results. "Unavailable" stands for an answer that was lost.
func retryCases(calls map[string]retryCall, errs map[string]error) (cases []retryCase) {
	add := func(request string, errs ...string) { cases = append(cases, retryCase{Request: request, Errors: errs}) }
	for _, e := range slices.Sorted(maps.Keys(errs)) {
		add("get", e)
		add("put", e)
		add("put", "Unavailable", e)
		add("put", e, e, e, "not_member")
	}
	for _, request := range slices.Sorted(maps.Keys(calls)) {
		add(request, "request_outside_window", "Unavailable")
		if request == "get" || request == "put" {
			continue
		}
		for _, e := range []string{"condition_failed", "condition_1_failed", "condition_2_failed", "stream_at_2", "stream_at_5",
			"too_large", "invalid_argument", "request_outside_window"} {
			add(request, "Unavailable", e)
		}
	}
	add("put_with_own_id", "request_early", "request_early", "request_early")
	add("put_with_own_id", "request_far_ahead")
	return cases
}

// scriptedNode answers the attempts of one call.
type scriptedNode struct {
	grpc.ClientConnInterface
	errs     []error
	method   string
	request  proto.Message // without its id
	ids      []string      // the distinct request ids
	attempts string
}

func (n *scriptedNode) Invoke(_ context.Context, method string, in, out any, opts ...grpc.CallOption) error {
	if method == vipkvpb.KV_Locate_FullMethodName {
		return nil
	}
	for _, o := range opts {
		if p, ok := o.(grpc.PeerCallOption); ok {
			p.PeerAddr.Addr = scriptedAddr{} // the attempt was sent
		}
	}
	n.method, n.request = method, proto.Clone(in.(proto.Message))
	holder := n.request.ProtoReflect()
	if r, ok := n.request.(interface{ GetAppend() *vipkvpb.AppendRequest }); ok {
		holder = r.GetAppend().ProtoReflect()
	}
	letter := "-"
	if field := holder.Descriptor().Fields().ByName("request_id"); field != nil {
		id := string(holder.Get(field).Message().Interface().(*vipkvpb.RequestId).Id)
		if !slices.Contains(n.ids, id) {
			n.ids = append(n.ids, id)
		}
		letter = string(rune('a' + slices.Index(n.ids, id)))
		holder.Clear(field)
	}
	if n.attempts += letter; len(n.attempts) <= len(n.errs) {
		return n.errs[len(n.attempts)-1]
	}
	if got, ok := out.(*vipkvpb.GetResponse); ok {
		got.Found = true
	}
	return nil
}

type scriptedAddr struct{}

func (scriptedAddr) Network() string { return "script" }
func (scriptedAddr) String() string  { return "node:1" }

// run fills in the results of a case, and returns the node that it ran on.
func (rc *retryCase) run(t *testing.T, call retryCall, errs map[string]error) *scriptedNode {
	node := &scriptedNode{}
	for _, name := range rc.Errors {
		node.errs = append(node.errs, errs[name])
	}
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{"node:1"}, World: &client.World{
		Connect: func(string) (grpc.ClientConnInterface, error) { return node, nil },
		Wait:    wait.Real{}, Now: time.Now, Clock: time.Now, Draw: func(int64) int64 { return 0 }}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = call(t.Context(), c)
	rc.Attempts, rc.Outcome = node.attempts, "ok"
	if _, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err); ambiguous {
		rc.Outcome = "ambiguous"
	} else if err != nil {
		rc.Outcome = "failed"
		if last := node.errs[len(node.attempts)-1]; status.Code(rpcerr.Encode(err)) != status.Code(last) {
			t.Errorf("%+v: got %v, want the last error, %v", *rc, err, last)
		}
	}
	if lost := slices.Index(rc.Errors, "Unavailable"); lost >= 0 && lost < len(rc.Attempts) &&
		strings.Trim(rc.Attempts[lost:], rc.Attempts[lost:lost+1]) != "" {
		t.Errorf("%+v: the request id has changed after a lost answer (I1)", *rc)
	}
	return node
}

// jsonLine returns v as JSON on one line. Unlike that of protojson, its white space is stable.
func jsonLine(t *testing.T, v any) string {
	line, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(line)
}

func TestSharedRetryCases(t *testing.T) {
	calls, errs := retryCalls(), retryErrors(t)
	var requestLines, errorLines, caseLines []string
	synctest.Test(t, func(t *testing.T) {
		for _, rc := range retryCases(calls, errs) {
			node := rc.run(t, calls[rc.Request], errs)
			caseLines = append(caseLines, jsonLine(t, rc))
			requestLines = append(requestLines, fmt.Sprintf("%q: %s", rc.Request,
				jsonLine(t, map[string]any{"method": node.method, "message": json.RawMessage(protojson.Format(node.request))})))
		}
	})
	for name, err := range errs {
		fields := map[string]any{"code": uint32(status.Code(err))}
		if typed, ok := errors.AsType[rpcerr.Error](rpcerr.Decode(err)); ok {
			fields["detail"] = json.RawMessage(protojson.Format(typed.Detail()))
		}
		errorLines = append(errorLines, fmt.Sprintf("%q: %s", name, jsonLine(t, fields)))
	}
	slices.Sort(requestLines)
	slices.Sort(errorLines)
	got := fmt.Appendf(nil, "{\n\"requests\": {\n%s\n},\n\"errors\": {\n%s\n},\n\"cases\": [\n%s\n]\n}\n",
		strings.Join(slices.Compact(requestLines), ",\n"), strings.Join(errorLines, ",\n"), strings.Join(caseLines, ",\n"))
	if *updateRetries {
		if err := os.WriteFile(retriesFile, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(retriesFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		for line := range strings.Lines(string(got)) {
			if !bytes.Contains(want, []byte(line)) {
				t.Log("new: ", strings.TrimSpace(line))
			}
		}
		t.Errorf("the client differs from %s; if that is intended, pass -update-retries, and run make test-clients", retriesFile)
	}
}
