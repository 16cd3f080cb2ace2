package judge_test

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
)

// garbage returns a well-formed history without meaning. Its fields come from small pools, so that operations share
// keys and values.
func garbage(r *rand.Rand) (ops []history.Op) {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	value := func() string { return pick("", "x", "y", "1", "-2", "x y", "true", "false", "1 x", "a 1 2") }
	list := func() (l []string) {
		for range r.IntN(4) {
			l = append(l, value())
		}
		return l
	}
	for range 1 + r.IntN(12) {
		o := history.Op{
			Client: r.IntN(3), Tenant: pick("", "", "t"), Key: pick("a", "b"), Arg: value(), Expect: value(),
			Result: value(), List: list(), Version: r.Uint64N(6), At: r.Uint64N(6), Base: r.Uint64N(6), Limit: r.IntN(3),
			TTLMs: r.Int64N(2), Invoke: r.Int64N(20), Type: history.Type(pick("ok", "ok", "ok", "fail", "info")),
			Kind: history.Kind(pick("read", "write", "cas", "append", "stream", "add", "set", "incr", "count", "txn", "txn",
				"scan", "advance", "pull", "inbox", "touch", "peek",
				"join", "leave", "send", "mark-read", "edit", "recall", "members", "log", "list", "sync")),
			User: pick("", "x"), Seq: r.Uint64N(3), With: history.Part(pick("", "append")),
		}
		o.Return = o.Invoke + r.Int64N(10)
		for range r.IntN(4) {
			o.Txn = append(o.Txn, history.Mop{Part: history.Part(pick("r", "w", "append", "incr")), Key: pick("a", "b"),
				Value: value(), Result: value(), List: list(), Version: r.Uint64N(6)})
		}
		for range r.IntN(3) {
			o.Views = append(o.Views, history.View{Conversation: pick("a", "b"), User: pick("", "x"), Data: value(), Last: r.Uint64N(3),
				First: r.Uint64N(3), Version: r.Uint64N(6), Cursor: r.Uint64N(3),
				Messages: []history.Message{{Seq: r.Uint64N(3), Version: r.Uint64N(6), Sender: pick("", "x"), ID: value(), Text: value()}}})
		}
		ops = append(ops, o)
	}
	return ops
}

// TestGarbageIsJudged: any history is judged without a panic.
func TestGarbageIsJudged(t *testing.T) {
	for seed := range uint64(2000) {
		judgeTwice(t, garbage(rand.New(rand.NewPCG(seed, 1))))
	}
}

// FuzzAll does the same with histories from files.
func FuzzAll(f *testing.F) {
	for seed := range uint64(100) {
		var file bytes.Buffer
		if err := history.WriteAll(&file, garbage(rand.New(rand.NewPCG(seed, 1)))); err != nil {
			f.Fatal(err)
		}
		f.Add(file.Bytes())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if ops, err := history.ReadAll(bytes.NewReader(b)); err == nil && len(ops) <= 12 {
			judgeTwice(t, ops)
		}
	})
}

// judgeTwice checks that judging does not modify a history, and gives the same verdicts twice.
func judgeTwice(t *testing.T, ops []history.Op) {
	t.Helper()
	dump := check.Dump{
		Keys: []check.DumpKey{{Key: "a", Versions: []check.DumpVersion{{Version: 3, Value: "x"}, {Version: 3, Value: "1"}}},
			{Tenant: "t", Key: "b"}},
		Streams: []check.DumpKey{{Key: "b", Versions: []check.DumpVersion{{Version: 2, Value: "x"}, {Value: "x"}}}},
	}
	before := clone(ops)
	for _, d := range []*check.Dump{nil, &dump} {
		o := judge.Options{RegisterLimit: time.Second, Dump: d}
		first := judge.All(ops, nil, o)
		if !reflect.DeepEqual(ops, before) {
			t.Fatalf("judging changed the history %+v", before)
		}
		if again := judge.All(ops, nil, o); !reflect.DeepEqual(first, again) {
			t.Fatalf("%+v: %+v, and then %+v", ops, first, again)
		}
	}
}

func clone(ops []history.Op) []history.Op {
	out := slices.Clone(ops)
	for i := range out {
		out[i].List, out[i].Txn = slices.Clone(out[i].List), slices.Clone(out[i].Txn)
		for k := range out[i].Txn {
			out[i].Txn[k].List = slices.Clone(out[i].Txn[k].List)
		}
	}
	return out
}
