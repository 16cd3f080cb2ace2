package sim

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// This file has what the scripts share that crash stores in the middle of their transactions.

// restMax is the time within which a cluster at rest must serve a script, whatever the crashes have left.
const restMax = 20 * sec

// crasher crashes stores when they write or remove the intents of a script.
type crasher struct {
	c         *cluster
	faults    *injection
	script    string // its name, which is a part of its keys
	counted   string // the row of the report
	nextCrash int64  // no crash before this time
}

func newCrasher(c *cluster, script, counted string) *crasher {
	return &crasher{c: c, faults: &injection{nemesis: c.nemesis, r: c.k.rng(script, 0)}, script: script, counted: counted, nextCrash: c.k.now + sec}
}

// applied may crash one store or all, if a store has just written or removed an intent of the script. w may be nil.
func (w *crasher) applied(s *store, b *storage.Batch) {
	if w == nil || w.faults.stopped || w.c.k.now < max(w.nextCrash, w.faults.quietUntil) {
		return
	}
	for op := range b.Ops {
		if key, ts, err := keys.ParseData(op.Key); err != nil || ts != 0 || !bytes.Contains(key, []byte(w.script)) {
			continue
		}
		if r := w.faults.r; r.IntN(20) == 0 {
			w.nextCrash = w.c.k.now + between(r, 4*sec, 9*sec)
			w.c.count(w.counted)
			for _, victim := range oneOf(r, []*store{s}, w.c.stores, w.c.stores) {
				w.faults.crashAfter(between(r, 0, 2*ms), w.script, victim)
			}
		}
		return
	}
}

// splitAtOneOf asks for a border between ranges at the first of the keys that is none yet.
func (c *cluster) splitAtOneOf(borders ...[]byte) {
	for _, key := range borders {
		for _, l := range c.leaders() {
			if d := l.Descriptor; l.store.front.joined && keys.Within(key, d.Start, d.End) && !bytes.Equal(key, d.Start) {
				c.operator.splitAt(l, key)
				return
			}
		}
	}
}

// atRest repeats a call until it succeeds, which it must within restMax. done says what the cluster has then done.
func (s *script) atRest(done string, call func(context.Context) error) {
	err := errors.New("no answer")
	s.proc.Go(func() {
		for ctx := context.Background(); err != nil; _ = s.proc.Sleep(ctx, time.Second/10) {
			err = call(ctx)
		}
	})
	s.c.k.runUntil(s.c.k.now+restMax, func() bool { return err == nil })
	s.expect(err == nil, "a cluster at rest has not %s within %d s: %v", done, restMax/sec, err)
}
