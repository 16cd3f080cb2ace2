package restore

import (
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant/position"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// If another cluster has erased a user, only the two clocks may say that the user's writes were earlier. Keeping those writes
// could bring erased text back, whereas leaving them out can be undone from the backups. So a restore leaves them out, and says so.

// doubts finds the users of such writes. Its zero value finds none.
type doubts struct {
	proven map[uint64]uint64 // by the time of an erasure, position.Proven if that is earlier
	users  map[string]bool
}

// collect notes the erasures among the rows of another copy that may be older than some of the writes up to a moment.
// If apart is true (see promotedApart), no backup says which writes both copies had, so all are in doubt.
func (d doubts) collect(rows []*vipkvpb.Change, restored, other *internalpb.TenantRecord, moment uint64, apart bool) {
	for _, row := range rows {
		at := row.Member.GetVersion()
		if rec := row.Record; rec.GetState() == vipkvpb.RecordState_RECORD_REDACTED && rec.Sender == "" {
			at = rec.Version + 1 // as in inferErasures
		} else if !row.Erased {
			continue
		}
		if apart {
			d.proven[at] = 0
		} else if proven := position.Proven(restored, other, at); proven < at && proven <= moment {
			d.proven[at] = proven
		}
	}
}

// erases is erasures.covers for a write that the caller then leaves out.
func (s state) erases(user string, ts uint64) bool {
	if !s.erased.covers(user, ts) {
		return false
	}
	if proven, found := s.doubts.proven[s.erased[user]]; found && ts >= proven {
		s.doubts.users[user] = true
	}
	return true
}

func (s *Source) warnOfDoubts(d doubts) {
	if len(d.users) > 0 {
		s.warnf("another copy of tenant %s has erased the users %q. Some of their data is left out although only the clocks say that it is "+
			"older. If they had signed up again, restore with --skip-later-runs, and then replay the list of erased users",
			s.Origin.Tenant, slices.Sorted(maps.Keys(d.users)))
	}
}
