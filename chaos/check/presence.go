package check

import (
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/proto"
)

// NewPresence checks values with a time to live, such as a user's online status (presence). A value must be readable
// until it expires or is overwritten, and never afterwards. The checker measures time by the store's timestamps, so it
// does not depend on any wall clock. A read has no timestamp itself. It took place after the timestamps of the
// operations that ended before it, and before the timestamps of the operations that began after it. In a history
// without timestamps, expiry is not checked.
//
// Anomalies: gone-too-early, there-too-long, replaced-value, phantom-value, refused-value.
func NewPresence() Checker {
	return checker{"presence", func(ops []history.Op, f *findings) {
		keys, c := groupByKey(ops, f, history.Touch, history.Peek), clockOf(ops)
		for _, name := range sortedKeys(keys) {
			checkPresence(name, keys[name], c, f)
		}
	}}
}

func checkPresence(name keyID, ops []*history.Op, c *storeClock, f *findings) {
	p := presence{name: name, clock: c, f: f, byValue: map[string]*history.Op{}}
	for _, o := range ops {
		if o.Kind != history.Touch {
			continue
		}
		p.byValue[o.Arg] = o
		p.writes = append(p.writes, o)
		if o.Type == history.OK && o.Version != 0 {
			p.versions.add(o.Return, o.Version, o)
		}
	}
	p.versions.runningMax()
	for _, o := range ops {
		if o.Kind == history.Peek && o.Type == history.OK {
			p.checkRead(o)
		}
	}
}

// presence judges the reads of one key whose values have a time to live.
type presence struct {
	name     keyID
	clock    *storeClock
	f        *findings
	writes   []*history.Op
	byValue  map[string]*history.Op // the write of each value
	versions series[uint64]         // the versions of acknowledged writes, by the time of the response
}

// replacedByExpired reports whether another write may have replaced newest and then expired before the read. That
// would explain why the read found no value. The other write has an unknown outcome, or its response came late.
func (p *presence) replacedByExpired(newest, read *history.Op) bool {
	return slices.ContainsFunc(p.writes, func(w *history.Op) bool {
		switch {
		case w.Invoke >= read.Return || w.Type == history.Fail:
			return false
		case w.Type == history.Info:
			return p.clock.earliest(w)+w.TTLMs <= p.clock.latest(read)
		}
		return w.Version > newest.Version && expiry(w) <= p.clock.latest(read)
	})
}

func (p *presence) checkRead(o *history.Op) {
	name, c, f, writer := p.name, p.clock, p.f, p.byValue[o.Result]
	_, newest := p.versions.before(o.Invoke) // the newest write acknowledged before o began
	if o.Result == "" {
		if newest != nil && c.latest(o) < expiry(newest) && !p.replacedByExpired(newest, o) {
			f.report("gone-too-early", evidence(newest, o),
				"%s: a value is gone %d ms before it expires", name, expiry(newest)-c.latest(o))
		}
		return
	}
	if writer != nil && writer.Version == 0 { // the read shows the missing version
		resolved := *writer
		resolved.Version, writer = o.Version, &resolved
	}
	switch {
	case writer == nil || writer.Invoke > o.Return:
		f.report("phantom-value", evidence(o), "%s: no operation wrote the value read", name)
	case writer.Type == history.Fail:
		f.report("refused-value", evidence(writer, o), "%s: the value read is from a refused write", name)
	case writer.Version == 0: // the time of the write is not known
	case newest != nil && writer.Version < newest.Version:
		f.report("replaced-value", evidence(writer, newest, o), "%s: the value had been replaced", name)
	case c.earliest(o) >= expiry(writer):
		f.report("there-too-long", evidence(writer, o),
			"%s: a value is read %d ms after it expired", name, c.earliest(o)-expiry(writer))
	}
}

// expiry returns the store's time, in ms, at which the value written by touch expires.
func expiry(touch *history.Op) int64 {
	return proto.Timestamp(touch.Version).Physical() + touch.TTLMs
}

// storeClock derives the store's time from the timestamps in the history.
type storeClock struct {
	ended series[uint64] // timestamps, by the end of their operations
	// begun has the timestamps by the start of their operations. Its times are negated and its values bitwise inverted,
	// which reverses both orders. series.before then finds the least timestamp after a given time.
	begun series[uint64]
}

func clockOf(ops []history.Op) *storeClock {
	c := &storeClock{}
	for o := range succeeded(ops) {
		at := o.At
		if at == 0 && o.Writes() && o.Kind != history.Append { // a retried append returns an old version
			at = o.Version
		}
		if at == 0 || o.Past {
			continue
		}
		c.ended.add(o.Return, at, o)
		c.begun.add(-o.Invoke, ^at, o)
	}
	c.ended.runningMax()
	c.begun.runningMax()
	return c
}

// earliest returns a lower bound on the store's time, in ms, at which o took place.
func (c *storeClock) earliest(o *history.Op) int64 {
	ts, _ := c.ended.before(o.Invoke)
	return proto.Timestamp(ts).Physical()
}

// latest returns an upper bound on the store's time, in ms, at which o took place.
func (c *storeClock) latest(o *history.Op) int64 {
	ts, _ := c.begun.before(-o.Return)
	return proto.Timestamp(^ts).Physical()
}
