package check

import (
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/proto"
)

// NewPresence checks values with a time to live. A value must be readable until it expires or is overwritten, and never
// afterwards. The checker measures time by the store's timestamps, so it does not depend on any wall clock. It bounds
// the time of a read from below by the timestamps of the operations that ended before the read, and from above by those
// of the operations that began after it. In a history without timestamps, expiry is not checked.
//
// Anomalies: gone-too-early, there-too-long, replaced-value, phantom-value, refused-value.
func NewPresence() Checker {
	return checker{"presence", func(ops []history.Op, f *findings) {
		keys := groupByKey(ops, f, history.Touch, history.Peek)
		if len(keys) == 0 {
			return
		}
		c := clockOf(ops)
		for _, name := range sortedKeys(keys) {
			checkPresence(name, keys[name], c, f)
		}
	}}
}

func checkPresence(name keyID, ops []*history.Op, c *storeClock, f *findings) {
	byValue := map[string]*history.Op{}
	var written []*history.Op // in the order of their versions
	var unknown []*history.Op // writes of unknown outcome
	for _, o := range ops {
		if o.Kind != history.Touch {
			continue
		}
		byValue[o.Arg] = o
		if o.Type == history.OK && o.Version != 0 {
			written = append(written, o)
		} else if o.Type == history.Info {
			unknown = append(unknown, o)
		}
	}
	sortBy(written, func(o *history.Op) uint64 { return o.Version })
	for _, o := range ops {
		if o.Kind == history.Peek && o.Type == history.OK {
			p := peek{o, byValue[o.Result], lastAcknowledged(written, o.Invoke), written, unknown}
			p.check(name, c, f)
		}
	}
}

// lastAcknowledged returns the write with the newest version among those acknowledged before t, or nil. written is
// sorted by version.
func lastAcknowledged(written []*history.Op, t int64) *history.Op {
	for i := len(written) - 1; i >= 0; i-- {
		if written[i].Return < t {
			return written[i]
		}
	}
	return nil
}

// peek is one read of a value with a time to live, with the writes that are needed to judge it.
type peek struct {
	read    *history.Op
	writer  *history.Op   // the write of the value that was read; nil: none
	newest  *history.Op   // the newest write acknowledged before the read began; nil: none
	written []*history.Op // all acknowledged writes of the key
	unknown []*history.Op // all writes of the key with an unknown outcome
}

// replacedByExpired tells whether another write may have replaced p.newest and then expired before the read. That would
// explain a read that found no value. The other write has an unknown outcome, or its answer came late.
func (p *peek) replacedByExpired(c *storeClock) bool {
	answeredLate := slices.ContainsFunc(p.written, func(w *history.Op) bool {
		return w.Version > p.newest.Version && w.Invoke < p.read.Return && expiry(w) <= c.latest(p.read)
	})
	return answeredLate || slices.ContainsFunc(p.unknown, func(w *history.Op) bool {
		return w.Invoke < p.read.Return && c.earliest(w)+w.TTLMs <= c.latest(p.read)
	})
}

func (p *peek) check(name keyID, c *storeClock, f *findings) {
	o, writer, newest := p.read, p.writer, p.newest
	if o.Result == "" {
		if newest != nil && c.latest(o) < expiry(newest) && !p.replacedByExpired(c) {
			f.report("gone-too-early", evidence(newest, o),
				"%s: a value is gone %d ms before it expires", name, expiry(newest)-c.latest(o))
		}
		return
	}
	switch {
	case writer == nil || writer.Invoke > o.Return:
		f.report("phantom-value", evidence(o), "%s: no operation wrote the value read", name)
	case writer.Type == history.Fail:
		f.report("refused-value", evidence(writer, o), "%s: the value read is from a refused write", name)
	case writer.Version == 0:
	case newest != nil && writer.Version < newest.Version:
		f.report("replaced-value", evidence(writer, newest, o), "%s: the value had been replaced", name)
	case c.earliest(o) >= expiry(writer):
		f.report("there-too-long", evidence(writer, o),
			"%s: a value is read %d ms after it expired", name, c.earliest(o)-expiry(writer))
	}
}

// expiry returns the millisecond at which a value expires.
func expiry(touch *history.Op) int64 {
	return proto.Timestamp(touch.Version).Physical() + touch.TTLMs
}

// storeClock derives the store's time from the timestamps in the history.
type storeClock struct {
	ended peaks // timestamps, by the end of their operations
	// begun has the timestamps by the start of their operations. Times are negated and values are complemented, so that
	// peaks.maxBefore finds the least timestamp after a given time.
	begun peaks
}

func clockOf(ops []history.Op) *storeClock {
	c := &storeClock{}
	for i := range ops {
		o := &ops[i]
		at := o.At
		if at == 0 && o.Writes() && o.Kind != history.Append { // a retried append returns an old version
			at = o.Version
		}
		if o.Type != history.OK || at == 0 || o.Past {
			continue
		}
		c.ended.add(o.Return, at, o)
		c.begun.add(-o.Invoke, ^at, o)
	}
	c.ended.accumulate()
	c.begun.accumulate()
	return c
}

// earliest returns a lower bound on the store's time, in ms, at which o took place.
func (c *storeClock) earliest(o *history.Op) int64 {
	ts, _ := c.ended.maxBefore(o.Invoke)
	return proto.Timestamp(ts).Physical()
}

// latest returns an upper bound on the store's time, in ms, at which o took place.
func (c *storeClock) latest(o *history.Op) int64 {
	ts, _ := c.begun.maxBefore(-o.Return)
	return proto.Timestamp(^ts).Physical()
}
