package hold

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// openingMillis is how long after PairRecord.Since a backup may still find the tenant in its former role.
	openingMillis = 60_000
	// promotedMillis is how long a promoted tenant keeps its versions, and how far back.
	promotedMillis = 25 * 3600 * 1000
	// supersededMillis is how long a former primary keeps the versions that a promotion has lost.
	supersededMillis = 7 * 24 * 3600 * 1000
)

// ofPairs returns the holds that follow from the roles of paired tenants. They are stored nowhere, so no step of a switch can
// lose them.
func ofPairs(pairs []*internalpb.PairRecord, jobs []*internalpb.HoldRecord) (holds []*internalpb.HoldRecord) {
	for _, j := range jobs {
		if h := inherited(j, pairs); !j.Temporary && len(h.Tenants) > 0 {
			holds = append(holds, h)
		}
	}
	for _, p := range pairs {
		switch sinceMs := proto.Timestamp(max(p.Since, p.At)).Physical(); {
		case p.Role == vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED: // for the list of lost writes, and the erasures among them
			holds = append(holds, &internalpb.HoldRecord{Tenants: []uint32{p.Tenant}, At: p.At, ExpiresMs: sinceMs + supersededMillis})
		case p.Step == internalpb.PairRecord_PROMOTING || p.PromotedAt != 0 && p.PromotedAt == p.At:
			// A backup job that is set up only now can still continue the chain, and the lost site gets the erasures when it returns.
			holds = append(holds, &internalpb.HoldRecord{Tenants: []uint32{p.Tenant}, At: earlier(p.At, promotedMillis),
				ExpiresMs: sinceMs + promotedMillis})
		}
	}
	return holds
}

// inherited returns a job's hold for the tenants whose last backup is the peer's, which may be older than the job's own last run.
// A standby has only the versions that its primary keeps, so this hold costs nothing before a switch.
func inherited(job *internalpb.HoldRecord, pairs []*internalpb.PairRecord) *internalpb.HoldRecord {
	h := &internalpb.HoldRecord{At: earlier(job.At, job.KeepMs), ExpiresMs: job.ExpiresMs}
	for _, p := range pairs {
		pending := p.Role == vipkvpb.PairRole_PAIR_ROLE_STANDBY || p.Since > earlier(job.At, openingMillis)
		if pending && (len(job.Tenants) == 0 || slices.Contains(job.Tenants, p.Tenant)) {
			h.Tenants = append(h.Tenants, p.Tenant)
		}
	}
	return h
}

func earlier(at uint64, byMillis int64) uint64 {
	return uint64(proto.MakeTimestamp(max(proto.Timestamp(at).Physical()-byMillis, 1), 0))
}
