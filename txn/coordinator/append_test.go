package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// newStreamWorld returns a world in which the streams "s" and "t" have a range each.
func newStreamWorld(t *testing.T) *world {
	w := newWorld(t)
	w.splitBefore("s")
	w.splitBefore("t")
	return w
}

func (w *world) splitBefore(stream string) {
	at := keys.StreamPrefix(tenant, []byte(stream))
	w.engine.Split(proto.RangeID(w.engine.RangeOf(at).RangeId), at)
}

// appending adds to a request one record for each of the streams, which are single letters.
func appending(r *vipkvpb.CommitRequest, letters, clientID, body string) *vipkvpb.CommitRequest {
	for _, s := range strings.Split(letters, "") {
		r.Appends = append(r.Appends, &vipkvpb.AppendRequest{Stream: []byte(s),
			Records: []*vipkvpb.Record{{ClientId: clientID, Body: []byte(body)}}})
	}
	return r
}

// run carries out one command.
func run[A gproto.Message](w *world, m gproto.Message) (none A, err error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: m})
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute) // an intent that stays fails the test
	defer cancel()
	resp, err := w.Send(ctx, cmd)
	return mvcc.AnswerOf[A](resp), err
}

// try carries out a Commit as a gateway does: with a coordinator only if its keys lie in several ranges.
func (w *world) try(r *vipkvpb.CommitRequest) (*vipkvpb.CommitResponse, error) {
	resp, err := run[*vipkvpb.CommitResponse](w, r)
	if errors.Is(err, mvcc.ErrMultiRange) {
		return w.whole.Commit(w.t.Context(), tenant, r)
	}
	return resp, err
}

// bodies returns the bodies of a stream's records. A Read fails if their numbers have a gap.
func (w *world) bodies(stream string) (all string) {
	w.t.Helper()
	resp, err := run[*vipkvpb.ReadResponse](w, &vipkvpb.ReadRequest{Stream: []byte(stream)})
	if err != nil {
		w.t.Fatalf("read stream %s: %v", stream, err)
	}
	for _, r := range resp.Records {
		all += string(r.Body)
	}
	return all
}

func (w *world) append(stream, body string) {
	w.t.Helper()
	if _, err := run[*vipkvpb.AppendResponse](w, appending(write(0, "", ""), stream, "", body).Appends[0]); err != nil {
		w.t.Error(err)
	}
}

// told describes the answer to a Commit with appends.
func told(resp *vipkvpb.CommitResponse, err error) string {
	var conflict *rpcerr.StreamConflictError
	if errors.As(err, &conflict) {
		return fmt.Sprintf("conflict %s %d", conflict.Stream, conflict.DuplicateSeq)
	} else if err != nil {
		return fmt.Sprintf("%T", err)
	}
	text := map[bool]string{false: "ok", true: "duplicate"}[resp.Duplicate]
	for _, a := range resp.Appended {
		if text += fmt.Sprint(" ", a.FirstSeq); a.Version != resp.Version || a.Duplicate != resp.Duplicate {
			return fmt.Sprint("the parts disagree: ", resp)
		}
	}
	return text
}

// The answers do not depend on where ranges end, nor on when they were split.
func TestAppendsInCommits(t *testing.T) {
	const steps = 13
	for splitAt := range steps + 1 {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t) // the key "k" and all streams are in one range
			first, second := appending(write(1, "k", "1"), "ts", "m1", "1"), appending(write(2, "", ""), "s", "", "2")
			behind := appending(write(9, "k", "x"), "st", "", "x")
			behind.Appends[1].ExpectLastSeq = new(uint64)
			for i, c := range [steps]struct {
				r    *vipkvpb.CommitRequest
				want string
			}{
				{given(appending(write(8, "", ""), "st", "m1", "x"), "k", 5), "*rpcerr.ConditionFailedError"},
				{given(first, "k", 0), "ok 1 1"},
				{given(second, "l", 0), "ok 2"},
				{first, "duplicate 1 1"},
				{second, "duplicate 2"},
				{given(appending(write(1, "k", "1"), "ts", "m2", "1"), "k", 0), "*rpcerr.RequestReusedError"},
				{appending(write(2, "", ""), "st", "", "x"), "*rpcerr.RequestReusedError"},
				{appending(write(3, "k", "x"), "s", "m1", "1"), "conflict s 1"},
				{given(appending(write(4, "", ""), "st", "m1", "1"), "k", 5), "duplicate 1 1"},
				{appending(write(5, "", ""), "su", "m1", "1"), "conflict u 0"},
				{appending(write(6, "", ""), "us", "m1", "1"), "conflict s 1"},
				{behind, "conflict t 0"},
				{appending(write(7, "", ""), "uts", "m3", "3"), "ok 1 2 3"},
			} {
				if i == splitAt {
					w.splitBefore("s")
					w.splitBefore("t")
				}
				resp, err := w.try(c.r)
				if got := told(resp, err); got != c.want {
					t.Errorf("split before step %d: step %d: %s, want %s (%v)", splitAt, i, got, c.want, err)
				}
			}
			if got := fmt.Sprintln(w.read("k"), w.bodies("s"), w.bodies("t"), w.bodies("u")); got != "1 123 13 3\n" {
				t.Errorf("split before step %d: %s", splitAt, got)
			}
			w.checkClean()
		})
	}
}

// appendRequests returns a request of each kind that appends "2" to the streams "s" and "t".
func appendRequests() map[string]func() *vipkvpb.CommitRequest {
	plain := func(letters string) *vipkvpb.CommitRequest { return appending(write(2, letters, "2"), "ts", "", "2") }
	return map[string]func() *vipkvpb.CommitRequest{
		"a key decides, one round":     func() *vipkvpb.CommitRequest { return plain("a") },
		"a key decides, two rounds":    func() *vipkvpb.CommitRequest { return checked(plain("a"), "b", 0) },
		"a stream decides, one round":  func() *vipkvpb.CommitRequest { return plain("") },
		"a stream decides, two rounds": func() *vipkvpb.CommitRequest { return checked(plain(""), "b", 0) },
	}
}

// The coordinator fails at each of its commands. Then all records are appended or none, the next append leaves no gap,
// a late command changes nothing, and a retry does not append the records twice.
func TestCoordinatorDiesWhileItAppends(t *testing.T) {
	for name, request := range appendRequests() {
		outcomes := map[string]bool{}
		for step, survived := 0, false; !survived && !t.Failed(); step++ {
			synctest.Test(t, func(t *testing.T) {
				w, r := newStreamWorld(t), request()
				w.append("s", "1") // "t" does not exist
				d := &dying{world: w, answered: step%2 == 1, left: 1 + step/2}
				c := w.coordinator(d)
				_, err := c.Commit(t.Context(), tenant, r)
				c.Drain()
				died := time.Now()
				w.append("s", "3")
				w.append("t", "3")
				if took := time.Since(died); took > 4*time.Second {
					t.Errorf("%s, step %d: the streams were locked for %s", name, step, took)
				}
				for _, cmd := range d.late {
					_, _ = w.Send(t.Context(), cmd)
				}
				got := w.bodies("s") + " " + w.bodies("t")
				committed := got == "123 23"
				if !committed && (got != "13 3" || err == nil) || len(r.Mutations) > 0 && committed != (w.read("a") == "2") {
					t.Fatalf("%s, step %d: %q after %v", name, step, got, err)
				}
				want := map[bool]string{true: "duplicate 1 2: 123 23", false: "ok 2 3: 132 32"}[committed]
				if got := told(w.commit(r), nil) + ": " + w.bodies("s") + " " + w.bodies("t"); got != want {
					t.Errorf("%s, step %d: the retry: %s, want %s", name, step, got, want)
				}
				w.checkClean()
				outcomes[fmt.Sprint(err == nil, committed)], survived = true, d.left > 0
			})
		}
		if len(outcomes) != 3 {
			t.Errorf("%s: outcomes (told, committed): %v", name, outcomes)
		}
	}
}

// echoing delivers all earlier commands again after each command.
type echoing struct {
	*world
	mu   sync.Mutex
	sent []*mvcc.Command
}

func (e *echoing) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	_, _ = e.world.Send(ctx, cmd)
	e.mu.Lock()
	earlier := e.sent
	e.sent = append(e.sent, cmd)
	e.mu.Unlock()
	for _, old := range slices.Backward(earlier) {
		_, _ = e.world.Send(ctx, old)
	}
	return e.world.Send(ctx, cmd)
}

func TestRepeatedCommandsAppendOnce(t *testing.T) {
	for name, request := range appendRequests() {
		synctest.Test(t, func(t *testing.T) {
			w := newStreamWorld(t)
			w.append("s", "1")
			c := w.coordinator(&echoing{world: w})
			got := told(c.Commit(t.Context(), tenant, request()))
			c.Drain()
			w.checkClean()
			if got += ": " + w.bodies("s") + " " + w.bodies("t"); got != "ok 1 2: 12 2" {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}

// The coordinator learns its outcome although later appends have replaced the head that was its primary key.
func TestAppendsCommittedByOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newStreamWorld(t)
		time.AfterFunc(4*time.Second, func() { w.append("s", "2") })
		c := w.coordinator(&lateAnswer{world: w})
		got := told(c.Commit(t.Context(), tenant, appending(write(1, "", ""), "st", "", "1")))
		if got != "ok 1 1" || w.bodies("s") != "12" {
			t.Errorf("%s, and the stream has %q", got, w.bodies("s"))
		}
		c.Drain()
		w.checkClean()
	})
}

func TestGarbageCollectionEndsAppends(t *testing.T) {
	for last := 1; last <= 6; last++ {
		synctest.Test(t, func(t *testing.T) {
			w := newStreamWorld(t)
			w.append("s", "1")
			dead := w.coordinator(&dying{world: w, answered: true, left: last})
			_, _ = dead.Commit(t.Context(), tenant, appending(write(1, "", ""), "st", "", "2"))
			dead.Drain()
			for range 2 {
				time.Sleep(time.Hour)
				w.collect()
				synctest.Wait()
			}
			w.checkClean()
			w.checkNoMarks()
			if got := w.bodies("s") + w.bodies("t"); got != map[bool]string{true: "1", false: "122"}[last == 1] {
				t.Errorf("death at command %d: %q", last, got)
			}
		})
	}
}

// Streams are locked by turns, so that one of them always is. A read of all heads must end all the same.
func TestReadOfBusyStreamsEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var read atomic.Bool
		var all sync.WaitGroup
		for _, stream := range []string{"s", "t", "u"} {
			all.Go(func() {
				c := w.coordinator(slowCheck{w})
				defer c.Drain()
				for n := uint64(0); n < 20 && !read.Load(); n++ {
					if _, err := c.Commit(t.Context(), tenant, given(appending(write(n, "", ""), stream, "", "x"), "a", 0)); err != nil {
						t.Error(err)
					}
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		began := time.Now()
		_, err := run[*vipkvpb.ListResponse](w, &vipkvpb.ListRequest{})
		if took := time.Since(began); err != nil || took == 0 || took > time.Second {
			t.Errorf("the read took %s: %v", took, err)
		}
		read.Store(true)
		all.Wait()
		w.checkClean()
	})
}

// slowCheck delays the checks of conditions, during which a transaction has its intents.
type slowCheck struct{ *world }

func (s slowCheck) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if _, ok := cmd.Message.(*internalpb.CheckRequest); ok {
		time.Sleep(time.Second)
	}
	return s.world.Send(ctx, cmd)
}

// Clients append to three streams at once while ranges lose proposals, move and are split, and coordinators run out of
// time. All streams get the same records in the same order, each once and at its acknowledged number.
func TestAppendsOnTwoStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBank(t)
		const clients, rounds = 4, 40 // enough for an id block
		var acknowledged sync.Map
		stop := make(chan struct{})
		var work, rest sync.WaitGroup
		rest.Go(func() { b.disturbStreams(stop) })
		for client := range clients {
			work.Go(func() {
				for n := range rounds {
					body := fmt.Sprint(client, "/", n)
					r := appending(write(0, "a"[:n%2], body), []string{"stu", "uts", "tus"}[n%3], "", body)
					if r.RequestId = b.newID(); n%5 == 0 {
						given(r, "c", 0)
					}
					acknowledged.Store(b.insist(r).GetAppended()[0].FirstSeq, body)
				}
			})
		}
		work.Wait()
		close(stop)
		rest.Wait()
		for _, stream := range []string{"s", "t", "u"} {
			resp, err := ask[*vipkvpb.ReadResponse](t.Context(), b, mvcc.Request{
				Message: &vipkvpb.ReadRequest{Stream: []byte(stream), Limit: 1000}})
			if err != nil || len(resp.Records) != clients*rounds {
				t.Fatalf("stream %s has %d records: %v", stream, len(resp.GetRecords()), err)
			}
			for _, r := range resp.Records {
				if want, _ := acknowledged.Load(r.Seq); want != string(r.Body) {
					t.Errorf("stream %s: record %d is %s, but %v was acknowledged", stream, r.Seq, r.Body, want)
				}
			}
		}
		if _, err := ask[*vipkvpb.GetResponse](t.Context(), b, mvcc.Request{Message: &vipkvpb.GetRequest{Key: []byte("a")}}); err != nil {
			t.Error(err)
		}
		b.stores[1].Drain()
		b.checkClean()
	})
}

// insist sends a request to coordinators with little time until one succeeds.
func (b *bank) insist(r *vipkvpb.CommitRequest) *vipkvpb.CommitResponse {
	for {
		ctx, cancel := context.WithTimeout(b.t.Context(), rand.N(2*time.Second))
		c := b.coordinator(b)
		resp, err := c.Commit(ctx, tenant, r)
		cancel()
		c.Drain()
		if err == nil {
			return resp
		} else if rpcerr.RetryOf(err) == rpcerr.Final {
			b.t.Fatal(err)
		}
	}
}

func (b *bank) disturbStreams(stop chan struct{}) {
	names := []string{"s", "t", "u"}
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(rand.N(time.Second)):
		}
		b.move(proto.RangeID(b.engine.RangeOf(keys.StreamHead(tenant, []byte(names[n%3]))).RangeId))
		if n < len(names) {
			b.splitBefore(names[n])
		}
	}
}
