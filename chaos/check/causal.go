package check

import (
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewCausalReverse checks that a read that sees a write also sees all writes that were acknowledged before that
// write began. It judges transactions that read several keys, and reads of sets.
//
// Anomaly: causal-reverse.
func NewCausalReverse() Checker {
	return checker{"causal-reverse", func(ops []history.Op, f *findings) {
		adds, keys := groupByKey(ops, &findings{}, history.Add), keyHistories(ops)
		for o := range succeeded(ops) {
			c := causalRead{read: o}
			if read := txnObservations(o); len(read) > 1 {
				for _, s := range read {
					k := getOrCreate(keys, s.key)
					c.see(k.writer(&s))
					c.miss(k.firstMissed(&s))
				}
			} else if o.Kind == history.Set {
				c.readSet(adds[keyOf(o)])
			} else {
				continue
			}
			f.countOp(o)
			if c.missing != nil && c.seen != nil && endedBefore(c.missing, c.seen) {
				f.report("causal-reverse", evidence(c.missing, c.seen, o),
					"A read saw a write, but missed another acknowledged %d ns before that write began",
					c.seen.Invoke-c.missing.Return)
			}
		}
	}}
}

// causalRead is a read, with the two writes that decide whether it saw writes out of order.
type causalRead struct {
	read    *history.Op
	seen    *history.Op // the write that began last among those that the read saw
	missing *history.Op // the write that was acknowledged first among those that the read missed
}

// see records that the read saw the write w, which may be nil.
func (c *causalRead) see(w *history.Op) {
	if w != nil && w != c.read && mayHaveHappened(w) && (c.seen == nil || w.Invoke > c.seen.Invoke) {
		c.seen = w
	}
}

// miss records that the read missed the write w, which may be nil.
func (c *causalRead) miss(w *history.Op) {
	if w != nil && w != c.read && w.Type == history.OK {
		c.missing = endedFirst(c.missing, w)
	}
}

// readSet records for each addition to a set whether the read saw it or missed it.
func (c *causalRead) readSet(adds []*history.Op) {
	in := listAsSet(c.read)
	for _, a := range adds {
		if in[a.Arg] {
			c.see(a)
		} else {
			c.miss(a)
		}
	}
}

// keyHistory holds the writes of one key that may have taken effect.
type keyHistory struct {
	timeline
	// earliest[i] is the write that was acknowledged first, among the writers of versions[i:].
	earliest []*history.Op
}

func keyHistories(ops []history.Op) map[keyID]*keyHistory {
	keys := map[keyID]*keyHistory{}
	for key, l := range timelines(ops) {
		k := &keyHistory{*l, make([]*history.Op, len(l.versions)+1)}
		for i, v := range slices.Backward(k.versions) {
			k.earliest[i] = endedFirst(k.earliest[i+1], v.op)
		}
		keys[key] = k
	}
	return keys
}

// firstMissed considers the writes with a newer version than s saw, and returns the one that was acknowledged first. It
// returns nil if there is none.
func (k *keyHistory) firstMissed(s *observation) *history.Op {
	if i, _ := k.find(s.version + 1); s.hasVersion && i < len(k.versions) {
		return k.earliest[i]
	}
	return nil
}

// writer returns the operation that wrote the value that s saw, or nil if it is not known.
func (k *keyHistory) writer(s *observation) *history.Op {
	if i, ok := k.find(s.version); ok {
		return k.versions[i].op
	}
	if fit := k.unresolved[s.value]; len(fit) == 1 && len(k.unresolved[""]) == 0 {
		return fit[0].op
	}
	return nil
}
