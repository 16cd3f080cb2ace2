package bubble_test

import (
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/pipe"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// sequenceWorld has three nodes that are 2 ms apart, and 10 ms from their clients. Ada is a member of "room".
type sequenceWorld struct {
	*bubble.Cluster
	t          *testing.T
	client     *client.Client
	credential string
	timeoutMs  uint32 // of each call
	lastID     uint64
}

func newSequenceWorld(t *testing.T) *sequenceWorld {
	w := &sequenceWorld{Cluster: sure(bubble.New(t.Context(), 3, options(t)))(t), t: t, timeoutMs: 3000}
	t.Cleanup(func() { must(t, w.Close()) })
	w.credential = sure(w.NewTenant(t.Context(), "acme"))(t)
	w.client = sure(w.Open(w.credential))(t)
	sure(w.client.SetMembers(t.Context(), "room", client.MemberChanges{Set: []client.Member{{User: "ada"}}, Record: &client.Record{}}))(t)
	w.heal()
	return w
}

// heal restores all links, with their delays.
func (w *sequenceWorld) heal() {
	w.Net.HealAll()
	for n := 1; n <= 3; n++ {
		for other, delay := range map[string]time.Duration{w.Addr(n%3 + 1): time.Millisecond, w.ClientAddr(): 5 * time.Millisecond} {
			w.Net.Delay(w.Addr(n), other, delay)
			w.Net.Delay(other, w.Addr(n), delay)
		}
	}
}

func (w *sequenceWorld) pipeTo(node int) vipkvpb.Pipe_ConnectClient {
	t, o, roots := w.t, w.ClientOptions(), x509.NewCertPool()
	roots.AddCert(sure(w.client.Authority(t.Context()))(t))
	conn := sure(grpc.NewClient("passthrough:///"+o.Endpoints[node-1], grpc.WithContextDialer(o.Dial),
		grpc.WithTransportCredentials(credentials.NewClientTLSFromCert(roots, ""))))(t)
	t.Cleanup(func() { must(t, conn.Close()) })
	return sure(vipkvpb.NewPipeClient(conn).Connect(metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+w.credential)))(t)
}

// run sends requests as one sequence, from the given position on, and returns their errors.
func (w *sequenceWorld) run(p vipkvpb.Pipe_ConnectClient, position int, requests ...gproto.Message) []error {
	methods := map[string]string{"SendRequest": vipkvpb.Conversations_Send_FullMethodName, "PutRequest": vipkvpb.KV_Put_FullMethodName,
		"BatchAppendRequest": vipkvpb.Streams_BatchAppend_FullMethodName, "CommitRequest": vipkvpb.KV_Commit_FullMethodName,
		"SetMembersRequest": vipkvpb.Conversations_SetMembers_FullMethodName}
	calls, first := &vipkvpb.Calls{}, w.lastID+1
	for i, r := range requests {
		w.lastID++
		calls.Calls = append(calls.Calls, &vipkvpb.Call{Id: w.lastID, Method: methods[string(r.ProtoReflect().Descriptor().Name())],
			Request: sure(gproto.Marshal(r))(w.t), TimeoutMs: w.timeoutMs, Position: uint32(position + i)})
	}
	must(w.t, p.Send(calls))
	errs := make([]error, len(requests))
	for left := len(requests); left > 0; {
		in := sure(p.Recv())(w.t)
		if !in.Sequences {
			w.t.Fatal("the node does not offer sequences")
		}
		for _, a := range in.Answers {
			if left--; len(a.Status) > 0 {
				s := status.New(2, "").Proto()
				must(w.t, gproto.Unmarshal(a.Status, s))
				errs[a.Id-first] = rpcerr.Decode(status.ErrorProto(s))
			}
		}
	}
	return errs
}

// wantBodies checks the records of a stream after the first skip.
func (w *sequenceWorld) wantBodies(stream string, skip uint64, want []string) {
	w.t.Helper()
	var got []string
	for _, r := range sure(w.client.Read(w.t.Context(), stream, client.ReadOptions{After: skip, Limit: 10_000}))(w.t).Records {
		got = append(got, string(r.Body))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s has %q, want %q", stream, got, want)
	}
}

func sendOfAda(body string) gproto.Message {
	var random [reqid.Length]byte
	for i := range random {
		random[i] = byte(rand.Uint32())
	}
	id := reqid.New(time.Now().UnixMilli(), random)
	return &vipkvpb.SendRequest{Stream: []byte("room"), User: "ada", Body: []byte(body), RequestId: &vipkvpb.RequestId{Id: id[:]}}
}

// One sender begins a send each millisecond, and like the SDKs has one sequence in flight. A round of replication takes longer than
// that, so the sends of a sequence must share rounds, also if another node leads the range.
func TestOneSenderKeepsAThousandOrderedSendsASecond(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newSequenceWorld(t)
		var bodies []string
		for node := 1; node <= 3; node++ {
			p := w.pipeTo(node)
			var latencies []time.Duration
			for began := time.Now(); len(latencies) < 300; time.Sleep(time.Millisecond) {
				var waiting []gproto.Message
				for range min(300, int(time.Since(began).Milliseconds())+1) - len(latencies) {
					bodies = append(bodies, fmt.Sprint(len(bodies)))
					waiting = append(waiting, sendOfAda(bodies[len(bodies)-1]))
				}
				for _, err := range w.run(p, 1, waiting...) {
					must(t, err)
					latencies = append(latencies, time.Since(began)-time.Duration(len(latencies))*time.Millisecond)
				}
			}
			if slowest := slices.Max(latencies); slowest >= 100*time.Millisecond {
				t.Errorf("a send through node %d has taken %v", node, slowest)
			}
		}
		w.wantBodies("room", 1, bodies)
	})
}

func TestASequenceEndsAtItsFirstFailure(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newSequenceWorld(t)
		sure(w.SplitAndWait(t.Context(), "acme", []byte("m")))(t)
		log := func(body string) []*vipkvpb.AppendRequest {
			return []*vipkvpb.AppendRequest{{Stream: []byte("log"), Records: []*vipkvpb.Record{{Body: []byte(body)}}}}
		}
		batch := func(body string) gproto.Message { return &vipkvpb.BatchAppendRequest{Appends: log(body)} }
		acrossRanges := func(body string) gproto.Message {
			return &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("a")}}, Appends: log(body)}
		}
		conflict := &vipkvpb.AppendRequest{Stream: []byte("other"), Records: []*vipkvpb.Record{{}}, ExpectLastSeq: new(uint64(7))}
		var inRoom, inLog []string
		for node := 1; node <= 3; node++ {
			p := w.pipeTo(node)
			for name, c := range map[string]struct {
				position int
				requests []gproto.Message
				want     string // for each call: succeeded, failed or skipped
				room     []string
				log      []string
			}{
				"a refusal by the leader": {1, []gproto.Message{sendOfAda("a"), sendOfAda("b"), sendOfAda("c"),
					&vipkvpb.SendRequest{Stream: []byte("room"), User: "eve"}, sendOfAda("x"), sendOfAda("x")}, "+++f--", []string{"a", "b", "c"}, nil},
				"an invalid request": {1, []gproto.Message{sendOfAda("a"), &vipkvpb.PutRequest{}, sendOfAda("x")}, "+f-", []string{"a"}, nil},
				"a missing call":     {900, []gproto.Message{sendOfAda("x"), sendOfAda("x")}, "--", nil, nil},
				"a part of a batch": {1, []gproto.Message{batch("a"), batch("b"), &vipkvpb.BatchAppendRequest{Appends: append(log("c"), conflict)},
					batch("x"), batch("x")}, "+++--", nil, []string{"a", "b", "c"}},
				"calls of several commands": {1, []gproto.Message{batch("a"), acrossRanges("b"), batch("c"), acrossRanges("d"), sendOfAda("a"),
					&vipkvpb.SetMembersRequest{Stream: []byte("room"), Record: &vipkvpb.Record{Body: []byte("b")}, Set: []*vipkvpb.Member{{User: "tom"}}},
					sendOfAda("c")}, "+++++++", []string{"a", "b", "c"}, []string{"a", "b", "c", "d"}},
			} {
				got, errs := "", w.run(p, c.position, c.requests...)
				for _, err := range errs {
					switch {
					case err == nil:
						got += "+"
					case pipe.IsSkipped(err):
						got += "-"
					default:
						got += "f"
					}
				}
				if got != c.want {
					t.Fatalf("%s, through node %d: %s, want %s: %v", name, node, got, c.want, errs)
				}
				inRoom, inLog = append(inRoom, c.room...), append(inLog, c.log...)
			}
			w.wantBodies("room", 1, inRoom)
			w.wantBodies("log", 0, inLog)
		}
	})
}

// The leader is cut off at various moments of a sequence. A call that is reported as skipped must have had no effect, so it is sent
// again with a new request id. The others keep theirs.
func TestSequencesKeepTheirOrderAcrossFailovers(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: many failovers")
	}
	inBubble(t, func(t *testing.T) {
		w := newSequenceWorld(t)
		var bodies []string
		// Most cuts miss the few milliseconds in which the followers are in flight.
		for i, hits := 0, 0; hits < 4; i++ {
			if i == 100 {
				t.Fatalf("only %d cuts have left followers in doubt", hits)
			}
			delay := time.Duration(9+i%11) * time.Millisecond
			w.timeoutMs = []uint32{3000, 300, 300}[i%3] // the node outlasts the failover, or leaves the retry to the client
			leader := sure(w.LastRangeLeader(t.Context()))(t)
			p := w.pipeTo(leader%3 + 1)
			var waiting []gproto.Message
			for range 20 {
				bodies = append(bodies, fmt.Sprint(len(bodies)))
				waiting = append(waiting, sendOfAda(bodies[len(bodies)-1]))
			}
			for w.run(p, 1, &vipkvpb.PutRequest{Key: []byte("k")})[0] != nil { // until the node has found the leader
				time.Sleep(100 * time.Millisecond)
			}
			cut := time.AfterFunc(delay, func() { w.Isolate(leader, true) })
			inDoubt := map[gproto.Message]bool{}
			for attempts := 0; len(waiting) > 0; attempts++ {
				errs := w.run(p, 1, waiting...)
				if attempts == 20 {
					t.Fatalf("the sends do not succeed: %v", errs)
				}
				var again []gproto.Message
				for i, err := range errs {
					if r := waiting[i]; pipe.IsSkipped(err) && !inDoubt[r] {
						again = append(again, sendOfAda(string(r.(*vipkvpb.SendRequest).Body)))
					} else if err != nil {
						again, inDoubt[r] = append(again, r), true
					}
				}
				waiting = again
			}
			cut.Stop()
			if len(inDoubt) > 5 {
				hits++
			}
			w.heal()
			time.Sleep(3 * time.Second) // until the new leader is reported
			must(t, w.WaitHealthy(t.Context(), 3))
			w.wantBodies("room", 1, bodies)
		}
	})
}
