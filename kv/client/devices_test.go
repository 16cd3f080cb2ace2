package client_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

var updateDevices = flag.Bool("update-devices", false, "record this client's requests, updates and states in the shared tables")

// devicesFile is the table of syncs and follows that the clients for Go, TypeScript and Python all run. To add a case, write
// its options, state, events and answers, run the test with -update-devices, and review what it has recorded.
const devicesFile = "testdata/devices.json"

// statesFile is the same for quiet records and private states.
const statesFile = "testdata/device_states.json"

// deviceCase is one call of Sync for the user "u". With events, it is one of FollowInbox, up to a record with the body "end".
type deviceCase struct {
	Name    string `json:"name"`
	Options struct {
		Recent      int    `json:"recent,omitempty"`
		MaxBehind   int    `json:"maxBehind,omitempty"`
		FromNow     bool   `json:"fromNow,omitempty"`
		Since       []byte `json:"since,omitempty"`
		Annotations bool   `json:"annotations,omitempty"`
		Badges      bool   `json:"badges,omitempty"`
	} `json:"options"`
	State  client.SyncState  `json:"state"`
	Events []json.RawMessage `json:"events"` // of the watch, which sends them all at its start
	// Calls has the exchanges of Inbox and History. Only those of one stream, and those of the inbox, are in order.
	Calls []*exchange `json:"calls"`
	// Together is the number of calls of History that must have arrived before one is answered.
	Together int              `json:"together"`
	Updates  []string         `json:"updates"` // by describeUpdate; "too old" for the error about a node's release
	End      client.SyncState `json:"end"`
}

type exchange struct {
	Stream   string          `json:"stream"` // empty for Inbox
	Request  json.RawMessage `json:"request"`
	Response json.RawMessage `json:"response,omitempty"`
	Error    string          `json:"error,omitempty"` // as in retriesFile
}

// deviceServer replays a case, and stores the requests in it.
type deviceServer struct {
	vipkvpb.UnimplementedConversationsServer
	vipkvpb.UnimplementedWatchServer
	vipkvpb.UnimplementedKVServer
	*deviceCase
	mu        sync.Mutex
	histories int
	together  chan struct{}
}

func (s *deviceServer) answer(stream string, request, response proto.Message) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.Calls, func(e *exchange) bool { return e.Stream == stream && e.Request == nil })
	if i < 0 {
		return status.Errorf(codes.FailedPrecondition, "unexpected call %v", request)
	}
	e := s.Calls[i]
	if e.Request, err = protojson.Marshal(request); err != nil {
		return err
	}
	if e.Error != "" {
		return rpcerr.Encode(map[string]error{"gap": &rpcerr.GapError{Gap: &vipkvpb.Gap{}}, "not_member": rpcerr.NotMember()}[e.Error])
	}
	return protojson.Unmarshal(e.Response, response)
}

func (*deviceServer) Locate(context.Context, *vipkvpb.LocateRequest) (*vipkvpb.LocateResponse, error) {
	return &vipkvpb.LocateResponse{}, nil
}

func (s *deviceServer) Inbox(_ context.Context, r *vipkvpb.InboxRequest) (*vipkvpb.InboxResponse, error) {
	resp := &vipkvpb.InboxResponse{}
	return resp, s.answer("", r, resp)
}

func (s *deviceServer) History(ctx context.Context, r *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
	s.mu.Lock()
	if s.histories++; s.histories == max(s.Together, 1) {
		close(s.together)
	}
	s.mu.Unlock()
	select {
	case <-s.together:
	case <-ctx.Done():
	}
	resp := &vipkvpb.HistoryResponse{}
	return resp, s.answer(string(r.Stream), r, resp)
}

func (s *deviceServer) Subscribe(call vipkvpb.Watch_SubscribeServer) error {
	for {
		r, err := call.Recv()
		if err != nil {
			return err
		}
		for _, start := range r.Start {
			resp := &vipkvpb.SubscribeResponse{}
			for _, text := range s.Events {
				e := &vipkvpb.WatchEvent{}
				if err := protojson.Unmarshal(text, e); err != nil {
					return err
				}
				e.Ids, e.Unchanged, resp.Events = []uint64{start.Id}, e.Unchanged && len(start.Since) > 0, append(resp.Events, e)
			}
			if err := call.Send(resp); err != nil {
				return err
			}
		}
	}
}

func (c *deviceCase) describeUpdate(u client.Update) string {
	if u.Left {
		return fmt.Sprintf("%s left, token %s", u.Stream, u.Token)
	}
	words := []string{u.Stream}
	if u.Reset {
		words = append(words, "reset")
	}
	for _, r := range u.Records {
		words = append(words, fmt.Sprintf("%d@%d=%s", r.Seq, r.Version, r.Body))
	}
	value := func(a client.Annotation) string { return fmt.Sprintf("%d/%s@%d=%s", a.Seq, a.User, a.Version, a.Value) }
	if u.Annotation.Version != 0 {
		words = append(words, value(u.Annotation))
	}
	if preview := cmp.Or(u.Badge.Preview, &client.Record{}); c.Options.Badges {
		words = append(words, fmt.Sprintf("badge %d/%d:%s at %d", u.Badge.Count, preview.Seq, preview.Body, u.Time().UnixMilli()))
	}
	if b := u.Badge; b.Mentions+b.Replies > 0 {
		words = append(words, fmt.Sprintf("notices %d+%d", b.Mentions, b.Replies))
	}
	if s := u.Member.State; s.Changed != 0 {
		words = append(words, describeState(s))
	}
	for _, set := range u.AnnotationSets {
		words = append(words, fmt.Sprintf("set %d@%d", set.Seq, set.Version))
		for _, a := range set.Annotations {
			words = append(words, value(a))
		}
	}
	for _, a := range u.Annotations {
		words = append(words, "change", value(a))
	}
	return fmt.Sprintf("%s, %d unread, position %s/%d/%d%s, token %s", strings.Join(words, " "), u.Unread,
		u.Position.Epoch, u.Position.FirstSeq, u.Position.ChangedAfter, map[bool]string{true: "/annotations"}[u.Position.Annotations], u.Token)
}

// describeState writes a mention as @seq/root, and a reply as ^seq/root.
func describeState(s client.MemberState) string {
	words := []string{fmt.Sprintf("state@%d=%s", s.Changed, s.Data)}
	if s.Muted {
		words = append(words, "muted")
	}
	if s.UnreadFrom != 0 {
		words = append(words, fmt.Sprint("unread from ", s.UnreadFrom))
	}
	for _, r := range s.Hidden {
		words = append(words, fmt.Sprintf("hidden %d-%d", r.First, r.Last))
	}
	for _, n := range s.Notices {
		words = append(words, fmt.Sprintf("%s%d/%d", map[bool]string{true: "@", false: "^"}[n.Mention], n.Seq, n.Root))
	}
	return strings.Join(words, " ")
}

// play runs the case, and replaces its requests, updates and final state by those of this client.
func (c *deviceCase) play(t *testing.T) {
	for _, e := range c.Calls {
		e.Request = nil
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, script := grpc.NewServer(grpc.WaitForHandlers(true)), &deviceServer{deviceCase: c, together: make(chan struct{})}
	vipkvpb.RegisterConversationsServer(server, script)
	vipkvpb.RegisterWatchServer(server, script)
	vipkvpb.RegisterKVServer(server, script)
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl := open(t, nil, client.Options{Endpoints: []string{listener.Addr().String()}, Credential: "any", Plaintext: true})
	state, o := &client.FollowState{}, c.Options
	if err := json.Unmarshal(compactJSON(t, c.State), state); err != nil {
		t.Fatal(err)
	}
	updates := cl.Sync(ctx, "u", &state.SyncState, client.SyncOptions{Recent: o.Recent, MaxBehind: o.MaxBehind, Annotations: o.Annotations,
		Badges: o.Badges})
	if len(c.Events) > 0 {
		updates = cl.FollowInbox(ctx, "u", state, client.FollowOptions{Recent: o.Recent, MaxBehind: o.MaxBehind, FromNow: o.FromNow, Since: o.Since,
			Annotations: o.Annotations, Badges: o.Badges})
	}
	c.Updates = []string{}
	for u, err := range updates {
		if status.Code(err) == codes.FailedPrecondition && strings.Contains(err.Error(), "too old") {
			c.Updates = append(c.Updates, "too old")
			break
		} else if err != nil {
			t.Fatalf("after %q: %v", c.Updates, err)
		}
		if c.Updates = append(c.Updates, c.describeUpdate(u)); slices.ContainsFunc(u.Records, isEnd) {
			break
		}
	}
	c.End = state.SyncState
}

func isEnd(r client.Record) bool { return string(r.Body) == "end" }

func compactJSON(t *testing.T, v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func jsonLines[T any](t *testing.T, list []T) []byte {
	var lines [][]byte
	for _, v := range list {
		lines = append(lines, append([]byte("\n  "), compactJSON(t, v)...))
	}
	return bytes.Join(lines, []byte(","))
}

// text returns the case as JSON, with a line for each event, exchange and update.
func (c *deviceCase) text(t *testing.T) string {
	return fmt.Sprintf("{\"name\":%q,\"options\":%s,\"together\":%d,\n \"state\":%s,\n \"events\":[%s],\n \"calls\":[%s],\n \"updates\":[%s],\n \"end\":%s}",
		c.Name, compactJSON(t, c.Options), c.Together, compactJSON(t, c.State), jsonLines(t, c.Events), jsonLines(t, c.Calls),
		jsonLines(t, c.Updates), compactJSON(t, c.End))
}

func TestSharedDeviceCases(t *testing.T) { playDeviceCases(t, devicesFile) }

func TestSharedStateCases(t *testing.T) { playDeviceCases(t, statesFile) }

func playDeviceCases(t *testing.T, file string) {
	var cases []*deviceCase
	table, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(table, &cases)
	}
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			want := c.text(t)
			c.play(t)
			unused := slices.ContainsFunc(c.Calls, func(e *exchange) bool { return e.Request == nil })
			if got := c.text(t); unused || got != want && !*updateDevices {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
		texts = append(texts, c.text(t))
	}
	if *updateDevices && !t.Failed() {
		if err := os.WriteFile(file, []byte("[\n"+strings.Join(texts, ",\n\n")+"\n]\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
