package pair

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
)

// This file lets a tenant change sides between clusters whose times differ, as after wrong clocks.

// continuousMax is the longest step of a tenant's time in a switch that does not count as a jump. Under a lead, the time runs a
// tenth slower than the calendar, so a stream remembers a client id for a minute longer than its date is accepted.
const continuousMax = 30 * time.Second

// clockAdvice follows the news that the standby's time is behind the primary's.
const clockAdvice = "correct any wrong clocks, and run `vipkv cluster correct-clock` on both clusters. If `vipkv status` then shows " +
	"a lead on the primary, give --advance-clock to `vipkv standby switch` or `promote`, which makes the keys of all tenants " +
	"in the standby's cluster expire that much earlier"

// Lead returns the cluster's lead, and the calendar at the last jump of a tenant's time. jumpMs is 0 if Config.Lead knows none.
// A change of sides is a jump, unless the clusters had the same lead. Lead does not block.
func (s *Service) Lead(t proto.TenantID) (leadMs, jumpMs int64) {
	leadMs, jumpMs = s.cfg.Lead()
	if jumpMs == 0 {
		return leadMs, 0
	}
	switch p := s.cfg.Fences.Pair(t); {
	case p.GetSince() == 0:
		return leadMs, jumpMs
	case p.DatedFromMs != 0 && p.LeadSinceMs == jumpMs:
		return leadMs, p.DatedFromMs
	default:
		return leadMs, max(jumpMs, proto.Timestamp(p.Since).Physical()-leadMs)
	}
}

// handOverLead records the last jump of a yielding tenant's time for the peer.
func (r *runner) handOverLead(p *record) {
	if r.cfg.ClusterVersion.Open(version.Outcomes) {
		_, p.DatedFromMs = r.Lead(idOf(p))
		p.LeadSinceMs = 0
	}
}

// takeOverLead keeps what the peer has handed over, unless the tenant's time jumps as it opens at now.
func (r *runner) takeOverLead(p *record, now proto.Timestamp) {
	if p.Step != opening || now.Physical()-proto.Timestamp(p.At).Physical() > continuousMax.Milliseconds() {
		p.DatedFromMs = 0
	}
	if p.LeadSinceMs = 0; p.DatedFromMs != 0 {
		_, p.LeadSinceMs = r.cfg.Lead()
	}
}

// advanceClock sets this cluster's time forward for a switch or a promotion, and waits until this node knows the new time. Until
// then, its request ids are too old.
func (r *runner) advanceClock(ctx context.Context, pairs []*record, cause string, toMs int64) error {
	by := time.Duration(toMs-r.cfg.NowMs()) * time.Millisecond
	r.announce(event.Warning, pairs, cause+" sets the cluster's time forward by "+by.Round(time.Second).String())
	err := r.cfg.AdvanceClock(ctx, toMs+1)
	for err == nil && r.cfg.NowMs() < toMs && sleep(ctx, retryPause) {
	}
	return err
}

// timeAt returns the peer's time at a moment, by its last answer.
func (s *sighting) timeAt(moment time.Time) int64 {
	return proto.Timestamp(s.answer.GetNow()).Physical() + moment.Sub(s.at).Milliseconds()
}
