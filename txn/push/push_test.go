package push

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func subscribe(l *Lane, o *Outbox, id uint64, start, end string, at proto.Timestamp) *Subscription {
	s := l.Subscribe(o, &internalpb.RoundRequest{Subscription: id}, mvcc.Span{Start: []byte(start), End: []byte(end)})
	s.Start(at)
	return s
}

func row(kind mvcc.PushKind, key string, at proto.Timestamp) []mvcc.PushRow {
	return []mvcc.PushRow{{Kind: kind, Key: []byte(key), At: at}}
}

// expect takes the pushes of an outbox, and compares their descriptions.
func expect(t *testing.T, o *Outbox, want ...string) {
	t.Helper()
	var got []string
	for _, p := range o.Take() {
		text := fmt.Sprintf("%d: (%d, %d]", p.req.Subscription, uint64(p.from), uint64(p.to))
		for _, r := range p.rows {
			text += " " + string(r.Key)
		}
		if p.ended {
			text = fmt.Sprintf("%d: ended", p.req.Subscription)
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("pushes %q, want %q", got, want)
	}
}

func TestPushWaitsOnlyForEarlierWrites(t *testing.T) {
	l, o := &Lane{}, NewOutbox(1<<20, func() {})
	subscribe(l, o, 1, "a", "m", 10)
	var first, second, third Group
	l.Begin(&first)
	l.Begin(&second)
	l.Begin(&third)
	l.Stamp(&first, 11)
	l.Stamp(&second, 12)
	l.Apply(row(mvcc.PushVersion, "b", 12), nil)
	l.Finish(&second)
	l.Apply(row(mvcc.PushVersion, "c", 11), nil)
	l.Finish(&first)
	expect(t, o) // the third group may have got any timestamp above 10
	l.Stamp(&third, 13)
	expect(t, o, "1: (10, 12] c b")
	l.Finish(&third)
	l.Apply(row(mvcc.PushIntent, "x", 14), nil) // outside the span
	l.Apply(row(mvcc.PushCursor, "d", 15), nil) // not wanted
	expect(t, o)
	l.Close(20)
	expect(t, o, "1: (12, 20]")
}

func TestPushEndsBehindAnAbandonedIntent(t *testing.T) {
	l, o := &Lane{}, NewOutbox(1<<20, func() {})
	subscribe(l, o, 1, "a", "m", 10)
	subscribe(l, o, 2, "m", "z", 10)
	l.Apply(row(mvcc.PushIntent, "b", 15), nil)
	l.Close(20)
	expect(t, o, "1: (10, 14]", "2: (10, 20]")
	l.Tick()
	expect(t, o)
	l.Tick()
	expect(t, o, "1: ended")
}

func TestPushLeavesSomeWritesToRounds(t *testing.T) {
	for name, rows := range map[string][]mvcc.PushRow{
		"an erasure": row(mvcc.PushErasure, "b", 12), "a large transaction": row(mvcc.PushLargeIntent, "b", 12),
		"a version in the past": row(mvcc.PushVersion, "b", 10),
		"a large value":         {{Key: []byte("b"), At: 12, Stored: make([]byte, 1<<16)}},
	} {
		t.Run(name, func(t *testing.T) {
			l, o := &Lane{}, NewOutbox(1<<20, func() {})
			subscribe(l, o, 1, "a", "m", 10)
			subscribe(l, o, 2, "m", "z", 10)
			l.Apply(row(mvcc.PushVersion, "b", 11), nil)
			l.Apply(rows, nil)
			l.Apply(row(mvcc.PushVersion, "n", 13), nil)
			expect(t, o, "1: ended", "2: (10, 13] n")
			if o.bytes != 0 {
				t.Errorf("the empty outbox counts %d bytes", o.bytes)
			}
		})
	}
}

// modelWrite is a group of one write to a key of its own. If it prewrites, a second group settles it.
type modelWrite struct {
	Group
	key              string
	at               proto.Timestamp // 0 until it has asked the oracle
	prewrites, wrote bool
}

// Groups take their timestamps and end in any order, and transactions commit late. Yet each push has exactly the
// versions of its interval, also those that are written afterwards.
func TestPushesHaveTheirIntervals(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l, o, clock := &Lane{}, NewOutbox(1<<30, func() {}), proto.Timestamp(1)
		subscribe(l, o, 1, "a", "z", clock)
		var open []*modelWrite
		var committed, pushed []proto.Timestamp
		resolved := clock
		commit := func(w *modelWrite, at proto.Timestamp) {
			if at <= resolved {
				t.Fatalf("a version at %d follows a push up to %d", at, resolved)
			}
			committed = append(committed, at)
			l.Apply(append(row(mvcc.PushNoIntent, w.key, 0), row(mvcc.PushVersion, w.key, at)...), nil)
		}
		advance := func(i int, fails bool) {
			switch w := open[i]; {
			case w.at == 0:
				clock++
				w.at = clock
				return
			case w.floor != w.at-1 && !w.wrote:
				l.Stamp(&w.Group, w.at)
				return
			case fails:
				l.Apply(row(mvcc.PushNoIntent, w.key, 0), nil)
			case w.prewrites && !w.wrote:
				l.Apply(row(mvcc.PushIntent, w.key, w.at), nil)
				l.Finish(&w.Group)
				w.wrote = true
				return
			case w.prewrites:
				commit(w, proto.Timestamp(rapid.Uint64Range(uint64(w.at), uint64(clock)).Draw(t, "commit")))
			default:
				commit(w, w.at)
			}
			l.Finish(&open[i].Group)
			open = slices.Delete(open, i, i+1)
		}
		take := func(*rapid.T) {
			for _, p := range o.Take() {
				if p.ended || p.from != resolved || p.to <= p.from {
					t.Fatalf("%+v follows a push up to %d", p, resolved)
				}
				for _, r := range p.rows {
					if pushed = append(pushed, r.At); r.At <= p.from || r.At > p.to {
						t.Fatalf("a version at %d is in the push (%d, %d]", r.At, p.from, p.to)
					}
				}
				resolved = p.to
			}
		}
		begun := 0
		t.Repeat(map[string]func(*rapid.T){
			"begin": func(t *rapid.T) {
				begun++
				w := &modelWrite{key: fmt.Sprint("k", begun), prewrites: rapid.Bool().Draw(t, "prewrites")}
				open = append(open, w)
				l.Begin(&w.Group)
			},
			"advance": func(t *rapid.T) {
				for range min(len(open), 3) {
					advance(rapid.IntRange(0, len(open)-1).Draw(t, "write"), rapid.IntRange(0, 5).Draw(t, "fate") == 5)
				}
			},
			"close": func(*rapid.T) { clock++; l.Close(clock) },
			"take":  take,
		})
		for len(open) > 0 {
			advance(0, false)
		}
		take(t) // no Close is needed for the last changes
		if slices.Sort(committed); !slices.Equal(pushed, committed) || o.bytes != 0 {
			t.Fatalf("pushed %v of %v, and %d bytes are left", pushed, committed, o.bytes)
		}
	})
}
