package coordinator_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// story is a transaction with its answer and the data after it. Together the stories use each step of the protocol.
type story struct {
	name    string
	key     string // has a condition
	version uint64
	want    string
	with    func(*vipkvpb.CommitRequest, string, uint64) *vipkvpb.CommitRequest // adds the condition
}

func stories() []story {
	const committed, refused = "ok 1: 1111 x", "*rpcerr.ConditionFailedError:  "
	return []story{
		{"one round", "b", 0, committed, given},
		{"two rounds", "e", 0, committed, checked},
		{"a prewrite is refused", "b", 5, refused, given},
		{"the check fails", "e", 5, refused, checked},
		{"a read key is locked", "e", 0, committed, given},
		{"a read key has changed", "e", 5, refused, given},
	}
}

// request adds to four numbers and appends a record, so a part that takes effect twice is seen.
func (s story) request() *vipkvpb.CommitRequest {
	r := s.with(appending(write(1, "cabd", ""), "s", "", "x"), s.key, s.version)
	for _, m := range r.Mutations {
		m.Number = &vipkvpb.Mutation_Add{Add: 1}
	}
	return r
}

func (s story) check(w *world, answer string) {
	w.t.Helper()
	if got := fmt.Sprintf("%s: %s%s %s", answer, w.readAll(), w.read("d"), w.bodies("s")); got != s.want {
		w.t.Errorf("%s: got %q, want %q", s.name, got, s.want)
	}
	w.awaitUnlocked("e")
	synctest.Wait()
	w.checkClean()
}

// hooked sends its commands through a function, one at a time.
type hooked struct {
	*world
	turn chan struct{} // a mutex for which a goroutine can wait in virtual time
	send func(context.Context, *mvcc.Command) (*mvcc.Response, error)
}

func (h hooked) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	h.turn <- struct{}{}
	defer func() { <-h.turn }()
	return h.send(ctx, cmd)
}

// commit carries out the transaction with all its steps, and returns the answer.
func (s story) commit(w *world, send func(context.Context, *mvcc.Command) (*mvcc.Response, error)) string {
	c := w.coordinator(hooked{w, make(chan struct{}, 1), send})
	defer c.Drain()
	return told(c.Commit(w.t.Context(), tenant, s.request()))
}

// atEachStep runs each story once for each moment of each of its commands, and calls disturb at that moment. The moments
// are: before the command arrives, between its evaluation and its log entry, and after it. In the last case the answer
// is lost, and the command is sent again.
func atEachStep(t *testing.T, disturb func(*bank)) {
	for _, s := range stories() {
		moment := int32(1)
		for reached := true; reached && !t.Failed(); moment++ {
			synctest.Test(t, func(t *testing.T) {
				var b *bank
				var passed atomic.Int32
				pass := func() bool {
					now := passed.Add(1) == moment
					if now {
						disturb(b)
					}
					return now
				}
				b = newBankWith(t, func(proto.RangeID, *internalpb.Command) txntest.Fault {
					pass()
					return txntest.None
				})
				answer := s.commit(b.world, func(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
					pass()
					if resp, err := b.Send(ctx, cmd); !pass() {
						return resp, err
					}
					return b.Send(ctx, cmd)
				})
				reached = passed.Load() >= moment
				b.exec = b.stores[b.leader(proto.FirstUserRange)]
				b.checkClean() // the coordinator has left nothing to recover
				s.check(b.world, answer)
			})
		}
		if t.Failed() || moment < 15 {
			t.Fatalf("%s: ended at moment %d", s.name, moment-1)
		}
	}
}

// When another store takes over all ranges in the middle of any step, the transaction has the same result.
func TestLeaderTransferAtEachStep(t *testing.T) {
	atEachStep(t, func(b *bank) {
		for _, key := range []string{"a", "b", "d"} {
			b.move(proto.RangeID(b.engine.RangeOf(keys.Plain(tenant, []byte(key))).RangeId))
		}
	})
}

// When all ranges are split in the middle of any step, also between the keys of a command, the transaction has the same
// result.
func TestSplitAtEachStep(t *testing.T) {
	atEachStep(t, func(b *bank) {
		for _, key := range []string{"a", "c", "e"} {
			b.split(key)
		}
	})
}

// Each command runs twice. The second run must give the same answer and change no byte. Copies of earlier commands
// arrive in a random order between the commands and after the last one, and must not change the result.
func TestDuplicatesInAnyOrder(t *testing.T) {
	for _, s := range stories() {
		for seed := range uint64(50) {
			synctest.Test(t, func(t *testing.T) {
				w, r := newStreamWorld(t), rand.New(rand.NewPCG(seed, 0))
				var sent []*mvcc.Command
				replay := func() {
					for _, i := range r.Perm(len(sent))[:r.IntN(len(sent)+1)] {
						_, _ = w.Send(t.Context(), sent[i])
					}
				}
				answer := s.commit(w, func(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
					replay()
					sent = append(sent, cmd)
					return w.sendTwice(ctx, cmd)
				})
				replay()
				s.check(w, answer)
			})
		}
	}
}

func (w *world) sendTwice(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	first, firstErr := w.Send(ctx, cmd)
	before := w.stored()
	second, err := w.Send(ctx, cmd)
	a, b := mvcc.AnswerOf[gproto.Message](first), mvcc.AnswerOf[gproto.Message](second)
	if s, ok := a.(*internalpb.SettleResponse); ok && cmd.Settles {
		// These fields come from the intent that the first run has removed. They are no part of the outcome.
		if s.OneRound = false; s.Aborted {
			s.Others = nil
		}
	}
	if !gproto.Equal(a, b) || fmt.Sprint(firstErr) != fmt.Sprint(err) {
		w.t.Errorf("%v: first %v, %v; then %v, %v", cmd.Message, a, firstErr, b, err)
	}
	if w.stored() != before {
		w.t.Errorf("%v has changed the data when it ran again", cmd.Message)
	}
	return second, err
}

// stored returns all bytes of all ranges.
func (w *world) stored() string {
	view := w.engine.Store().NewView()
	defer view.Close()
	lower, upper := keys.DataSpan(nil, nil)
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		w.t.Fatal(err)
	}
	defer it.Close()
	var all storage.Batch
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		all.Set(it.Item())
	}
	return string(all.Bytes())
}
