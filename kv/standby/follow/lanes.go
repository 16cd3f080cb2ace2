package follow

import (
	"errors"
	"time"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The tenants of a round advance together, and the answers on a connection wait for each other. So one tenant's backlog would
// become the lag of all. This file keeps such tenants apart.

const (
	// quietRoundBytes bounds a round of quiet tenants. The largest tenants beyond it become loud.
	quietRoundBytes = 256 << 10
	// calmTime is how long a tenant stays loud after its last large round.
	calmTime = 10 * time.Second
	// floodRatio selects the tenants that have caused a full round: the largest, and those that are at most so many times smaller.
	floodRatio = 4
)

var errExcess = errors.New(journal.ReasonExcess)

// Lane is a kind of traffic that has its own rounds, its own limit of jobs, and its own connection to the Source.
type Lane int

// The lanes. First copies use Loud.
const (
	Quiet Lane = iota
	Loud
	BoundedQuiet
	BoundedLoud
	Lanes // their number
)

// volume is what the last rounds have shown of a tenant's writes.
type volume struct {
	loudAt time.Time // when it last exceeded a quiet round; zero: it is quiet
	floods bool      // it has filled its last round, so loud tenants that can keep up share no round with it
}

// laneLocked returns the lane for a job of some tenants.
func (f *Follower) laneLocked(tenants ...Tenant) Lane {
	loud, bounded := false, true
	for _, t := range tenants {
		loud, bounded = loud || !f.stateLocked(t.Local).loudAt.IsZero(), bounded && t.Bounded
	}
	switch {
	case bounded && loud:
		return BoundedLoud
	case bounded:
		return BoundedQuiet
	case loud:
		return Loud
	}
	return Quiet
}

func (j *job) source() Source { return j.cfg.Lane(j.lane) }

// noteVolumes classifies the job's tenants by the result of pull. A primary of release 0.6.0 leaves no tenant out, so the sizes
// count as well as its failures.
func (j *job) noteVolumes(round *internalpb.JournalRoundResponse) {
	sizes, now := journal.SizesOf(round), time.Now()
	excess := sizes.Excess(quietRoundBytes)
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range j.tenants {
		switch st, err := j.states[t.Local], j.failed[t.Local]; {
		case errors.Is(err, errExcess):
			st.loudAt = now
		case err != nil: // the round says nothing about it
		case now.Sub(st.loudAt) > calmTime:
			st.volume = volume{}
		default:
			st.floods = false
		}
	}
	for _, t := range excess {
		largest := sizes[excess[len(excess)-1]]
		j.states[proto.TenantID(t)].volume = volume{loudAt: now, floods: round.More && floodRatio*sizes[t] >= largest}
	}
}
