package proc_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/fault/point"
	"github.com/vipkv/vipkv/proto/reqid"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// retryStory is a cluster with nodes that can be made to die between a commit and its answer.
type retryStory struct {
	c          *proc.Cluster
	cl         *client.Client
	credential string
	arm        func(n int) string // returns the path of the file that arms node n
}

// The leader commits a write and dies before it answers. The same request through another node must return the
// recorded answer, marked as a duplicate, and the write must have taken effect once.
func TestAcceptRetryOfAnUnansweredWrite(t *testing.T) {
	binary, err := bin.chaos()
	must(t, err)
	arms := t.TempDir()
	for _, at := range point.All() {
		t.Run(string(at), func(t *testing.T) {
			s := &retryStory{arm: func(n int) string { return filepath.Join(arms, fmt.Sprintf("%s-%d", at, n)) }}
			s.c = newCluster(t, proc.Options{Binary: binary, Env: func(n int) []string {
				return []string{fmt.Sprintf("VIPKV_FAULT_POINT=name=%s;arm=%s", at, s.arm(n))}
			}})
			s.credential, err = s.c.NewTenant(t.Context(), "retry")
			must(t, err)
			s.cl, err = client.Open(t.Context(), client.Options{Endpoints: s.c.Endpoints(), Credential: s.credential,
				Timeout: smokePatience})
			must(t, err)
			defer s.cl.Close()
			write, verify := s.put, s.verifyPut
			if at == point.AnswerAppend {
				write, verify = s.append, s.verifyAppend
			}
			t.Run("asked at the leader", func(t *testing.T) { s.direct(t, "direct", write, verify) })
			t.Run("forwarded by another node", func(t *testing.T) { s.forwarded(t, "forwarded", write, verify) })
			t.Run("by the SDK alone", func(t *testing.T) { s.sdk(t, "sdk", at) })
		})
	}
}

// answer is the result of a write, as the server reports it.
type answer struct {
	version, seq uint64
	duplicate    bool
}

// leaderSteady is how long a node must have led a range before the test relies on it.
const leaderSteady = 3 * time.Second

type writer func(ctx context.Context, t *testing.T, node int, name string, id *vipkvpb.RequestId) (answer, error)

func (s *retryStory) put(ctx context.Context, t *testing.T, node int, name string, id *vipkvpb.RequestId) (answer, error) {
	r, err := vipkvpb.NewKVClient(dialClient(t, s.c, node)).Put(s.authorize(ctx),
		&vipkvpb.PutRequest{Key: []byte(name), Value: []byte("once"), IfAbsent: true, RequestId: id})
	return answer{version: r.GetVersion(), duplicate: r.GetDuplicate()}, err
}

func (s *retryStory) append(ctx context.Context, t *testing.T, node int, name string, id *vipkvpb.RequestId) (answer, error) {
	// without a client id, so that only the request id identifies the retry
	r, err := vipkvpb.NewStreamsClient(dialClient(t, s.c, node)).Append(s.authorize(ctx), &vipkvpb.AppendRequest{
		Stream: []byte(name), Records: []*vipkvpb.Record{{Body: []byte("once")}}, RequestId: id})
	return answer{version: r.GetVersion(), seq: r.GetFirstSeq(), duplicate: r.GetDuplicate()}, err
}

func (s *retryStory) authorize(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+s.credential)
}

// verifyPut checks that the key has a single version, the one of the answer.
func (s *retryStory) verifyPut(t *testing.T, name string, a answer) {
	t.Helper()
	item, err := s.cl.Get(t.Context(), []byte(name))
	must(t, err)
	if item.Version != a.version || string(item.Value) != "once" {
		t.Errorf("key %s has version %d and value %q, the answer said %d", name, item.Version, item.Value, a.version)
	}
	if old, err := s.cl.GetAt(t.Context(), []byte(name), item.Version-1); err == nil {
		t.Errorf("key %s has an older version %d as well", name, old.Version)
	}
}

// verifyAppend checks that the stream has a single record.
func (s *retryStory) verifyAppend(t *testing.T, name string, a answer) {
	t.Helper()
	page, err := s.cl.Read(t.Context(), name, client.ReadOptions{})
	must(t, err)
	if len(page.Records) != 1 || page.Head.LastSeq != 1 || a.seq != 1 || page.Records[0].Version != a.version {
		t.Errorf("stream %s has %d records, head %+v, the answer said %+v", name, len(page.Records), page.Head, a)
	}
}

// leader returns the leader of the tenant's only range. The placement driver may still move it after a start, so it
// must be the same for a while.
func (s *retryStory) leader(t *testing.T, name string) int {
	t.Helper()
	leader, since := 0, time.Now()
	must(t, observe.WaitFor(t.Context(), smokePatience, "the tenant's range has a leader", func() (string, error) {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+s.credential)
		r, err := vipkvpb.NewKVClient(dialClient(t, s.c, 1)).Locate(ctx, &vipkvpb.LocateRequest{
			Start: append([]byte{'k'}, name...), Limit: 1})
		if err != nil {
			return err.Error(), nil
		}
		for n := 1; n <= s.c.Len(); n++ {
			if len(r.Ranges) > 0 && r.Ranges[0].LeaderEndpoint == s.c.Endpoint(n) {
				if leader != n {
					leader, since = n, time.Now()
				}
				if time.Since(since) < leaderSteady {
					return fmt.Sprintf("node %d has just begun to lead it", n), nil
				}
				return "", nil
			}
		}
		return "it is not known", nil
	}))
	return leader
}

// trap arms the leader. The returned function checks that the leader has died at the fault point, and disarms it.
func (s *retryStory) trap(t *testing.T, name string) (leader int, spring func()) {
	t.Helper()
	leader = s.leader(t, name)
	must(t, os.WriteFile(s.arm(leader), nil, 0o600))
	return leader, func() {
		t.Helper()
		if code, err := s.c.Process(leader).Wait(smokePatience); err != nil || code != -1 {
			t.Fatalf("the leader did not die at the point: exit code %d, %v", code, err)
		}
		must(t, os.Remove(s.arm(leader)))
	}
}

func (s *retryStory) back(t *testing.T, n int) {
	t.Helper()
	must(t, s.c.Start(n))
	must(t, s.c.WaitHealthy(t.Context(), s.c.Len()))
}

func requestID() *vipkvpb.RequestId {
	var random [reqid.Length]byte
	_, _ = rand.Read(random[:]) // never fails
	id := reqid.New(time.Now().UnixMilli(), random)
	return &vipkvpb.RequestId{Id: id[:]}
}

// insist repeats a write until it is answered, because an election may take longer than the node's own retries.
func insist(
	ctx context.Context, t *testing.T, write writer, node int, name string, id *vipkvpb.RequestId,
) (a answer) {
	t.Helper()
	must(t, observe.WaitFor(ctx, smokePatience, "the write is answered", func() (string, error) {
		var err error
		if a, err = write(ctx, t, node, name, id); err != nil {
			return err.Error(), nil
		}
		return "", nil
	}))
	return a
}

// direct sends the write to the leader, so the client sees the connection break.
func (s *retryStory) direct(t *testing.T, name string, write writer, verify func(*testing.T, string, answer)) {
	ctx, id := within(t, smokePatience), requestID()
	leader, spring := s.trap(t, name)
	if a, err := write(ctx, t, leader, name, id); err == nil {
		t.Fatalf("the leader answered %+v", a)
	}
	spring()
	other := leader%s.c.Len() + 1
	a := insist(ctx, t, write, other, name, id)
	if !a.duplicate || a.version == 0 {
		t.Errorf("through node %d: %+v, want the recorded answer", other, a)
	}
	verify(t, name, a)
	s.back(t, leader)
	if again := insist(ctx, t, write, leader, name, id); again != a {
		t.Errorf("the leader of before says %+v, the other node said %+v", again, a)
	}
	verify(t, name, a)
}

// forwarded sends the write to a node that forwards it to the leader. The answer may be the recorded one or an
// unknown outcome, but never a failure.
func (s *retryStory) forwarded(t *testing.T, name string, write writer, verify func(*testing.T, string, answer)) {
	ctx, id := within(t, smokePatience), requestID()
	leader, spring := s.trap(t, name)
	first, second := leader%s.c.Len()+1, (leader+1)%s.c.Len()+1
	a, err := write(ctx, t, first, name, id)
	spring()
	t.Logf("through node %d: %+v, %v", first, a, status.Convert(err).Message())
	if err == nil && !a.duplicate {
		t.Errorf("through node %d: %+v, but the write was there before", first, a)
	}
	again := insist(ctx, t, write, second, name, id)
	if !again.duplicate || a.version != 0 && again != a {
		t.Errorf("through node %d: %+v, before %+v", second, again, a)
	}
	verify(t, name, again)
	s.back(t, leader)
}

// sdk uses the SDK, which retries by itself, so that its caller sees a success.
func (s *retryStory) sdk(t *testing.T, name string, at point.Name) {
	ctx := within(t, smokePatience)
	leader, spring := s.trap(t, name)
	var a answer
	if at == point.AnswerAppend {
		r, err := s.cl.Append(ctx, name, []client.Record{{Body: []byte("once")}}, client.AppendOptions{})
		must(t, err)
		a = answer{r.Version, r.FirstSeq, r.Duplicate}
		s.verifyAppend(t, name, a)
	} else {
		r, err := s.cl.Put(ctx, []byte(name), []byte("once"), client.PutOptions{IfAbsent: true})
		must(t, err)
		a = answer{version: r.Version, duplicate: r.Duplicate}
		s.verifyPut(t, name, a)
	}
	spring()
	if !a.duplicate {
		t.Errorf("the SDK says %+v, but the first attempt had been carried out", a)
	}
	s.back(t, leader)
}

// The release binary contains no fault injection: neither fault points and mutants nor the code that arms them. The
// build with the tag contains them, which proves that the search works.
func TestReleaseHoldsNoFaults(t *testing.T) {
	chaos, err := bin.chaos()
	must(t, err)
	marks := [][]byte{[]byte("proto/fault.enabled"), []byte("proto/fault/point.Hit"), []byte("proto/fault/point.KillAt"),
		[]byte("proto/fault/point.traps"), []byte("cli/start.parseFaultRule"), []byte("cli/start.armPoint"),
		[]byte("faultfs.(*injector)"), []byte("vfs/errorfs.")}
	with := symbols(t, chaos)
	for _, mark := range marks {
		if !bytes.Contains(with, mark) {
			t.Errorf("the build with faults has no symbol %s: the search is wrong", mark)
		}
	}
	without := symbols(t, bin.release)
	if !bytes.Contains(without, []byte("cli/start.RunNode")) {
		t.Fatal("the release binary has no symbols to look at")
	}
	for line := range bytes.Lines(without) {
		if bytes.Contains(line, []byte("vipkv/proto/fault")) {
			t.Errorf("the release binary holds %s", line)
		}
		for _, mark := range marks {
			if bytes.Contains(line, mark) {
				t.Errorf("the release binary holds %s", line)
			}
		}
	}
}
