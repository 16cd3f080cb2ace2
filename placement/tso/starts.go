package tso

import "github.com/vipkv/vipkv/proto"

// This file records the cluster's full starts with the bound (I11).

// newStartID returns the id for a start, or 0 if the cluster records none yet. recorded says that it has done so before, which
// counts even if this node has not learnt of the gate.
func (o *Oracle) newStartID(recorded bool) uint64 {
	if o.cfg.Random == nil || !recorded && !o.cfg.KeepsStarts() {
		return 0
	}
	return max(o.cfg.Random(), 1)
}

// withStart adds a start to a loaded bound, unless this node remembers the time, which has then run on.
func (o *Oracle) withStart(b Bound) Bound {
	if o.cfg.Self().ClusterMs != 0 {
		return b
	}
	if id := o.newStartID(len(b.Starts) > 0); id != 0 {
		b.Starts = b.Starts.With(id, uint64(proto.MakeTimestamp(int64(b.Ms), 0)))
	}
	return b
}

// firstStartID returns an id if the gate has opened while the oracle serves, and otherwise 0.
func (o *Oracle) firstStartID() uint64 {
	o.mu.Lock()
	_, _, serves := o.mu.core.Serving()
	lacks := serves && len(o.mu.starts) == 0
	o.mu.Unlock()
	if !lacks {
		return 0
	}
	return o.newStartID(false)
}
