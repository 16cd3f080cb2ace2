package audit

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/act"
)

// A scheduled job reads every tenant every few minutes, through any node, and often from a new address. A record or a sum for
// each tenant would fill the log. So such acts are counted for each caller, and the sums name many tenants at once (I6).

const (
	namingPeriod = 24 * time.Hour   // in which a node names a tenant once for each act, outcome and credential
	namingDelay  = 10 * time.Second // for which a tenant waits for others to share its record
	namedMax     = 1 << 18          // tenants that are remembered as named; more begin a new period
	// namesBytesMax bounds Record.Tenants, so that batchMax records fit into one append, and into what Dir.Read reads.
	namesBytesMax = 1200

	// A caller's first sum covers about one run of a job. Later ones cover the longest window of their kind.
	firstRoutineWindow = 5 * time.Minute
)

// isRoutine reports whether scheduled jobs repeat an act. None of these acts shows a tenant's data to the caller.
func isRoutine(a act.Act) bool {
	return a.Kind == act.Key && a.Name == "LoadKeys" || a.Kind == act.Bulk &&
		slices.Contains([]string{"ReadBackup", "ReadClusterRecords", "RenewBackup", "VerifyRange", "VerifyStandby"}, a.Name)
}

// TenantLabel returns a tenant's name, or "#7" if only its id is known.
func TenantLabel(name string, id uint32) string {
	if name == "" && id != 0 {
		return fmt.Sprint("#", id)
	}
	return name
}

// routineTally counts the acts of a subject, whatever their tenants.
type routineTally struct {
	repeats    uint64
	since, due time.Time
	unnamed    []string // the tenants that the next sum must name
}

// routines is the counter for routine acts. It is not safe for concurrent use.
type routines struct {
	tallies map[subject]*routineTally

	// named has the tenants of this period, by subjects without a host.
	named      map[subject]map[string]bool
	namedCount int
	periodEnd  time.Time
}

func newRoutines() *routines { return &routines{tallies: map[subject]*routineTally{}} }

// add reports whether the act needs a record of its own. If not, it has been counted.
func (r *routines) add(a act.Act, now time.Time) bool {
	s := subjectOf(a)
	tenant := TenantLabel(s.tenant, s.tenantID)
	s.tenant, s.tenantID = "", 0
	if r.tallies[s] == nil && len(r.tallies) >= tallyMax {
		s.host = ""
	}
	t, isNew := r.tallies[s], r.name(s, tenant, now)
	if t == nil {
		t = &routineTally{since: now, due: now.Add(firstRoutineWindow)}
		r.tallies[s] = t
		if isNew {
			return true
		}
	}
	t.repeats++
	if isNew && tenant != "" {
		t.unnamed = append(t.unnamed, tenant)
		if soon := now.Add(namingDelay); soon.Before(t.due) {
			t.due = soon
		}
	}
	return false
}

// name marks a tenant as named, and reports whether it is new in this period.
func (r *routines) name(s subject, tenant string, now time.Time) bool {
	if !now.Before(r.periodEnd) || r.namedCount >= namedMax {
		r.named, r.namedCount, r.periodEnd = map[subject]map[string]bool{}, 0, now.Add(namingPeriod)
	}
	s.host = ""
	if r.named[s][tenant] {
		return false
	}
	if r.named[s] == nil {
		r.named[s] = map[string]bool{}
	}
	r.named[s][tenant] = true
	r.namedCount++
	return true
}

// hurry makes the sums due that have tenants to name.
func (r *routines) hurry() {
	for _, t := range r.tallies {
		if len(t.unnamed) > 0 {
			t.due = time.Time{}
		}
	}
}

// due returns the sums whose time has come, or all sums.
func (r *routines) due(now time.Time, all bool) (sums []Record) {
	for s, t := range r.tallies {
		if !all && now.Before(t.due) {
			continue
		}
		if t.repeats == 0 {
			delete(r.tallies, s)
		}
		for t.repeats > 0 {
			names, rest := cutNames(t.unnamed)
			sum := s.sum(t.repeats-uint64(len(rest)), t.since, now)
			sum.Tenants = names
			sums = append(sums, sum)
			t.unnamed, t.repeats = rest, uint64(len(rest))
		}
		_, longest := windows(s.kind)
		*t = routineTally{since: now, due: now.Add(longest)}
	}
	return sums
}

// cutNames returns the tenants that fit into one record, and the others.
func cutNames(tenants []string) (first, rest []string) {
	n := 0
	for size := 0; n < len(tenants) && size < namesBytesMax; n++ {
		size += len(tenants[n]) + len(`"",`)
	}
	return tenants[:n:n], tenants[n:]
}
