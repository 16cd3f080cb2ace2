package pair

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
)

// Only the clocks order a former primary's lost writes and the erasures that the peer has made meanwhile. A clone with those writes
// searches the same erasures again, perhaps after the clocks were corrected. So the first difference of the clocks is stored.

// meeting is what a former primary first saw of the peer's time. Its zero value changes no erasure.
type meeting struct {
	until   uint64 // the peer's later timestamps follow all lost writes
	aheadMs int64
}

// meetingFormat is the stored form of a meeting.
const meetingFormat = "%d %d"

// meetingKey is the same for a superseded copy and its clones.
func (b branch) meetingKey() string {
	return fmt.Sprintf("%smet/%d/%d", searchPrefix, b.domain, b.from)
}

// wrongClock reports whether the lead is so large that it says nothing about the lead at an earlier time.
func (m meeting) wrongClock() bool { return m.aheadMs > behindMax.Milliseconds() }

// ownTime is branch.ownTime for an erasure that may precede the meeting.
func (m meeting) ownTime(b branch, at uint64, aheadMs int64) uint64 {
	switch {
	case at > m.until:
		return b.ownTime(at, aheadMs)
	case m.wrongClock():
		return min(at, b.from+1)
	}
	return b.ownTime(at, max(aheadMs, m.aheadMs))
}

// meet returns the meeting of a branch with lost writes, and stores it if it is the first.
func (r *runner) meet(ctx context.Context, b branch) (m meeting, err error) {
	if !b.lost || !r.cfg.ClusterVersion.Open(version.Guarantees) {
		return m, nil
	}
	value, _, found, err := r.cfg.KV.Get(ctx, b.meetingKey())
	if err == nil && found {
		_, err = fmt.Sscanf(string(value), meetingFormat, &m.until, &m.aheadMs)
	}
	seen := r.seen.Load()
	if err != nil || found || b.local != nil || seen.answer == nil {
		return m, err
	}
	age := time.Since(seen.at) + answerTimeout // the answer may precede the last write
	m = meeting{seen.answer.Now + uint64(proto.MakeTimestamp(age.Milliseconds(), 0)), seen.aheadMs}
	if m.wrongClock() {
		r.announce(event.Warning, []*record{{Tenant: b.tenant, Name: b.name}}, fmt.Sprintf("the peer's time is %d s ahead, so its erasures until now "+
			"spare the lost writes; in their clone, vipkv conversation erase-user --replay names the users", m.aheadMs/1000))
	}
	return m, r.cfg.KV.Commit(ctx, nil, []tenant.Mutation{{Key: b.meetingKey(), Value: fmt.Appendf(nil, meetingFormat, m.until, m.aheadMs)}})
}
