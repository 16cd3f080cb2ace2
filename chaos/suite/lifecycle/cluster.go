package lifecycle

import (
	"bytes"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the actions on ranges, nodes and time. None of them may change what a tenant reads.

func (s *sequence) wait() bool {
	d := s.between(0, pick(s, time.Second, 5*time.Second))
	s.logf("%v", d.Round(time.Millisecond))
	time.Sleep(d)
	return true
}

// collectGarbage waits until the history has passed. Holds would keep most garbage, so it mostly has the backup jobs
// move theirs first, and sometimes ends a consumer's. It takes effect if some tenant's past is then gone.
func (s *sequence) collectGarbage() (collected bool) {
	before := s.now()
	if !s.oneIn(4) {
		for _, d := range filter(s.destinations, func(d *destination) bool { return len(d.held) > 0 }) {
			s.backUpTo(d)
		}
	}
	if s.oneIn(3) {
		s.releaseConsumer()
	}
	s.logf("wait for the history to pass")
	time.Sleep(history + history/5)
	for _, t := range s.inPhase(active) {
		_, _, err := t.client.BatchGet(s.ctx, [][]byte{[]byte(keyName(0))}, before)
		collected = !s.expectAt(t, before, err) || collected
		s.compare(t)
	}
	return collected
}

func (s *sequence) setBarrier() bool {
	t := s.drawActive()
	b, ttl := client.Barrier{Owner: s.unique("owner"), At: s.drawRecent(t)}, s.between(history, 5*history)
	b.Expires = time.UnixMilli(millis(s.now())).Add(ttl)
	s.logf("%v at %d for %v", t, b.At, ttl)
	s.must(t.client.SetBarrier(s.ctx, b.Owner, b.At, ttl))
	t.barriers = append(t.barriers, b)
	listed, safePoint, err := t.client.Barriers(s.ctx)
	s.must(err)
	if safePoint > b.At || !slices.ContainsFunc(listed, func(l client.Barrier) bool { return l.Owner == b.Owner }) {
		s.failf("the safe point is %d, and the barriers are %v", safePoint, listed)
	}
	return true
}

func (s *sequence) releaseBarrier() bool {
	t := pick(s, filter(s.inPhase(active), func(t *tenant) bool { return len(t.barriers) > 0 })...)
	if t == nil {
		return s.setBarrier() && s.releaseBarrier()
	}
	s.logf("%v at %d", t, t.barriers[0].At)
	s.must(t.client.ReleaseBarrier(s.ctx, t.barriers[0].Owner, t.barriers[0].At))
	t.barriers = t.barriers[1:]
	return true
}

// split splits at a key or before a stream.
func (s *sequence) split() bool { return s.splitTenant(pick(s, s.inPhase(active, suspended)...)) }

func (s *sequence) splitTenant(t *tenant) bool {
	id := proto.TenantID(t.id)
	return s.splitAt(t, pick(s, keys.Plain(id, []byte(s.drawKey())), keys.StreamPrefix(id, []byte(s.drawStream()))))
}

// splitStream splits among the records of a stream. It first makes the stream long, because the newest records always
// stay with the head.
func (s *sequence) splitStream() bool {
	t, name := s.drawActive(), s.drawStream()
	if st, _ := t.stream(name); len(st.readable()) < longAppend {
		s.appendTo(t, name, longAppend)
	}
	return s.splitAt(t, keys.StreamRecord(proto.TenantID(t.id), []byte(name), pick(s, t.streams[name].readable()...).seq))
}

// splitAt reports whether the cluster has split at the key, and not at a later one.
func (s *sequence) splitAt(t *tenant, key []byte) bool {
	s.logf("%v at %q", t, keys.Routing(key))
	at, err := s.admin.SplitRange(s.ctx, key)
	if status.Code(err) == codes.FailedPrecondition {
		s.logf("refused: %v", err)
		return false
	}
	s.must(err)
	return bytes.Equal(at, key)
}

func (s *sequence) ranges() observe.Ranges {
	ranges, err := observe.List(s.ctx, s.admin)
	s.must(err)
	return ranges
}

// merge merges a range with the next one, unless the two must stay apart.
func (s *sequence) merge() (merged bool) {
	ranges := s.ranges()
	if len(ranges) < 3 || s.cluster.Len() == 1 { // ranges that lack replicas do not merge
		return false
	}
	left, right := pick(s, ranges[1:len(ranges)-1]...), uint64(0)
	s.logf("range %d, which ends at %q", left.Id, left.End)
	s.await(patience, "the merge", func() error {
		r, err := s.admin.MergeRange(s.ctx, left.Id, right)
		if code := status.Code(err); code == codes.FailedPrecondition || code == codes.NotFound {
			s.logf("refused: %v", err)
			return nil
		}
		s.must(err)
		right, merged = r.RightRangeId, r.Merged
		return unless(merged, r.Note)
	})
	return merged
}

// verifyRanges compares the replicas of each range.
func (s *sequence) verifyRanges() bool {
	for _, r := range s.ranges() {
		v, err := s.admin.VerifyRange(s.ctx, r.Start)
		s.must(err)
		if v.Result > vipkvpb.VerificationResult_VERIFICATION_RESULT_INCOMPLETE {
			s.failf("range %d: %v", r.Id, v)
		}
	}
	return true
}

// restart stops a node and starts it again.
func (s *sequence) restart() bool {
	n := 1 + s.rand.IntN(s.cluster.Len())
	s.logf("node %d", n)
	s.whileWriting(s.drawActive(), 300*time.Millisecond, func() { s.restartNode(n) })
	return s.readAll()
}

func (s *sequence) restartNode(n int) {
	s.must(s.cluster.Stop(n))
	s.startNodes(n)
}

// losePower cuts the power of one node or of all while a writer is at work. The disks keep only what was synced.
func (s *sequence) losePower() bool {
	nodes := []int{1, 2, 3}[:s.cluster.Len()]
	if s.oneIn(2) {
		nodes = []int{pick(s, nodes...)}
	}
	s.logf("nodes %v", nodes)
	after := s.between(0, 20*time.Millisecond)
	s.whileWriting(s.drawActive(), time.Millisecond, func() {
		time.Sleep(after)
		s.cluster.PowerLoss(nodes...)
		s.startNodes(nodes...)
	})
	return s.readAll()
}

// outage stops all nodes for longer than the history.
func (s *sequence) outage() bool {
	nodes := []int{1, 2, 3}[:s.cluster.Len()]
	s.logf("for %v", 2*history)
	for _, n := range nodes {
		s.must(s.cluster.Stop(n))
	}
	time.Sleep(2 * history)
	s.startNodes(nodes...)
	return s.readAll()
}

func (s *sequence) startNodes(nodes ...int) {
	for _, n := range nodes {
		s.must(s.cluster.Start(n))
	}
	s.must(s.cluster.WaitHealthy(s.ctx, s.cluster.Len()))
}
