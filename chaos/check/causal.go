package check

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
)

// NewCausalReverse checks that a read that sees a write also sees all writes that were acknowledged before that
// write began. It judges transactions that read several keys, and reads of sets.
//
// Anomaly: causal-reverse.
func NewCausalReverse() Checker {
	return checker{"causal-reverse", func(ops []history.Op, f *findings) {
		c := causal{keyHistories(ops), map[space][]*history.Op{}, f}
		for i := range ops {
			if o := &ops[i]; o.Kind == history.Add && mayHaveHappened(o) {
				c.adds[spaceOf(o)] = append(c.adds[spaceOf(o)], o)
			}
		}
		for i := range ops {
			o := &ops[i]
			switch {
			case o.Type != history.OK:
			case o.Kind == history.Txn && len(txnSights(o)) > 1:
				c.checkTxn(o)
			case o.Kind == history.Set:
				c.checkSet(o)
			}
		}
	}}
}

type causal struct {
	keys map[space]*keyHistory
	adds map[space][]*history.Op
	f    *findings
}

// missing returns the write that was acknowledged first among those that are newer than the state that s saw.
func (k *keyHistory) missing(s *sight) *history.Op {
	if s.known && len(k.versions) > 0 {
		i, _ := k.find(s.version + 1)
		return k.earliest[i]
	}
	if !s.valued || s.value != "" {
		return nil // without versions it is not known which writes are older than a value
	}
	var first *history.Op
	for i := range k.all {
		if o := k.all[i].op; o.Type == history.OK {
			first = endedFirst(first, o)
		}
	}
	return first
}

// writer returns the operation that wrote the value that s saw; nil: not known.
func (k *keyHistory) writer(s *sight) *history.Op {
	if i, ok := k.find(s.version); ok {
		return k.versions[i].op
	}
	return k.byValue[s.value]
}

// find searches k.versions for a version.
func (k *keyHistory) find(version uint64) (at int, ok bool) {
	return slices.BinarySearchFunc(k.versions, version, func(w keyWrite, v uint64) int {
		return cmp.Compare(w.version, v)
	})
}

func (c *causal) checkTxn(o *history.Op) {
	var lastSeen, firstMissing *history.Op
	for _, s := range txnSights(o) {
		k := entry(c.keys, s.key)
		if w := k.writer(&s); w != nil && w != o && (lastSeen == nil || w.Invoke > lastSeen.Invoke) {
			lastSeen = w
		}
		if m := k.missing(&s); m != nil && m != o {
			firstMissing = endedFirst(firstMissing, m)
		}
	}
	c.f.saw(o)
	c.judge(firstMissing, lastSeen, o)
}

func (c *causal) checkSet(o *history.Op) {
	in := map[string]bool{}
	for _, id := range o.List {
		in[id] = true
	}
	var lastSeen, firstMissing *history.Op
	for _, a := range c.adds[spaceOf(o)] {
		if in[a.Arg] {
			if lastSeen == nil || a.Invoke > lastSeen.Invoke {
				lastSeen = a
			}
		} else if a.Type == history.OK && (firstMissing == nil || a.Return < firstMissing.Return) {
			firstMissing = a
		}
	}
	c.f.saw(o)
	c.judge(firstMissing, lastSeen, o)
}

func (c *causal) judge(missing, seen, read *history.Op) {
	if missing != nil && seen != nil && missing != seen && before(missing, seen) {
		c.f.found("causal-reverse", evidence(missing, seen, read),
			"A read saw a write, but missed another acknowledged %d ns before that write began",
			seen.Invoke-missing.Return)
	}
}
