package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// merger merges ranges while the faults last, as an administrator would, and splits ranges to have more to merge. In
// runs with faults, it also disturbs some of its merges at the moments that matter.
type merger struct {
	c *cluster
	r *rand.Rand
}

// startMerger schedules the merges of a run with UpperOptions.MergeGapNS.
func (c *cluster) startMerger() {
	gap := c.o.Upper.MergeGapNS
	if gap == 0 {
		return
	}
	m := &merger{c: c, r: c.k.rng("merger", 0)}
	for at := gap; at < c.o.Duration; at += between(m.r, gap/2, 3*gap/2) {
		c.nemesis.after(at, "merge", m.next)
	}
}

// next begins a merge of two random neighbours, or a split if there are few ranges.
func (m *merger) next() {
	leaders := slices.DeleteFunc(m.c.leaders(),
		func(l leaderStatus) bool { return l.Range == proto.SystemRange || !l.store.front.joined })
	var pairs [][2]leaderStatus
	for _, left := range leaders {
		for _, right := range leaders {
			if bytes.Equal(left.Descriptor.End, right.Descriptor.Start) {
				pairs = append(pairs, [2]leaderStatus{left, right})
			}
		}
	}
	if len(leaders) > 0 && len(pairs) <= m.r.IntN(3) && m.c.operator.split(oneOf(m.r, leaders...)) || len(pairs) == 0 {
		return
	}
	pair := oneOf(m.r, pairs...)
	left, right := pair[0], pair[1]
	if replica.WhyNotMergeable(left.Descriptor, right.Descriptor) != "" || m.r.IntN(6) == 0 {
		m.askDriver(left.Range)
		return
	}
	m.askLeader(left, right)
	if len(m.c.o.Faults) > 0 && m.r.IntN(2) == 0 {
		m.ambush(m.c.store(proto.StoreID(oneOf(m.r, left.Descriptor.Replicas...).StoreId)), right.Range)
	}
}

// askDriver leaves the merge to the placement driver, which first moves the replicas to the same stores.
func (m *merger) askDriver(id proto.RangeID) {
	for _, l := range m.c.leaders() {
		if l.Range == proto.SystemRange && l.store.front.joined {
			resp, err := l.store.front.member.Driver().MergeRange(&vipkvpb.MergeRangeRequest{RangeId: uint64(id)})
			m.c.k.logf("ask the driver to merge range %d: %d %v", id, resp.GetRightRangeId(), err)
		}
	}
}

// askLeader merges two ranges. After some merges it splits the range again at the same key, which gives a new range the
// span of one that has ceased to exist.
func (m *merger) askLeader(left, right leaderStatus) {
	f, again := left.store.front, m.r.IntN(3) == 0
	f.proc.Go(func() {
		ctx, cancel := f.proc.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		resp, err := f.member.Ranges().AdminRange(ctx, &internalpb.AdminRangeRequest{
			RangeId: uint64(left.Range), Epoch: left.Descriptor.Epoch,
			Step: &internalpb.AdminRangeRequest_Merge{Merge: &internalpb.MergeStep{Right: right.Descriptor}}})
		m.c.k.logf("merge ranges %d and %d: %v", left.Range, right.Range, err)
		if err == nil && again && f.proc.Sleep(ctx, 300*time.Millisecond) == nil {
			m.c.operator.splitAt(leaderStatus{&replica.Status{Range: left.Range, Descriptor: resp.Desc}, left.store},
				right.Descriptor.Start)
		}
	})
}

// ambush injects a fault at a store as soon as it has confirmed the freeze of the range right. The merge is then
// committed without that store.
func (m *merger) ambush(victim *store, right proto.RangeID) {
	n := &injection{nemesis: m.c.nemesis, r: m.r}
	victim.onSignal = func(s *internalpb.MergeSignal) {
		if s.FromRangeId == uint64(right) && !s.Released {
			victim.onSignal = nil
			n.after(0, "ambush", func() { n.disturbMerge(victim) })
		}
	}
}

// disturbMerge crashes a store, stalls its applies, or keeps messages from reaching it.
func (n *injection) disturbMerge(victim *store) {
	if n.c.k.now < n.quietUntil || victim.lost {
		return
	}
	n.c.k.logf("ambush of store %d", victim.id)
	switch n.r.IntN(3) {
	case 0:
		n.crash(victim)
	case 1:
		n.stallAppliers(victim, between(n.r, sec, 6*sec))
	default:
		var links [][2]int
		for _, s := range n.c.stores {
			links = append(links, [2]int{int(s.id), int(victim.id)})
		}
		n.blockFor(between(n.r, sec, 9*sec), links)
	}
}

// forgetMerged removes the ranges that d has absorbed from operator.latest.
func (o *operator) forgetMerged(d *internalpb.Descriptor) {
	for id, other := range o.latest { // the order does not matter
		if d.HasAbsorbed(other.RangeId, other.Start, other.Epoch.Version) {
			delete(o.latest, id)
			o.merged[id] = true
			o.c.count("merges")
		}
	}
}

// whyStillMerging returns why a range is in the middle of a merge, or "".
func whyStillMerging(st *replica.Status) string {
	switch {
	case st.Frozen:
		return "is frozen"
	case st.Merge != nil:
		return fmt.Sprintf("is in the phase %v of a merge", st.Merge.Phase)
	}
	return ""
}

// Merge implements replica.Spans.
func (t *checkedSpans) Merge(left, right proto.RangeID, end []byte) {
	t.SpanTable.Merge(left, right, end)
	delete(t.held, right)
	t.record(left, t.held[left].GetStart(), end)
}
