// Package starts keeps lists of a cluster's full starts.
//
// A cluster that starts from disk images hands out timestamps that it may have handed out before, and it cannot tell that from
// an ordinary restart. So each full start gets a random id. Timestamps under one id are ordered like the events themselves,
// whatever the clocks say. Package kv/tenant/position relies on that.
package starts

import (
	"cmp"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// Max is the number of starts that a list remembers.
	Max = 32
	// Forgotten is the id of an entry that stands for any number of starts. Without it, their timestamps would count for the
	// start before them. It also stands for the time between the two sites of a switch, in which a tenant has no writes.
	Forgotten = 0
)

// List has starts, the oldest first. Its methods do not change it.
type List []*vipkvpb.ClusterStart

// With returns the list with a later start.
func (l List) With(id, after uint64) List {
	if len(l) > 0 && l[len(l)-1].Id == id {
		return l
	}
	return append(slices.Clip(l), &vipkvpb.ClusterStart{Id: id, After: max(after, l.Last().GetAfter())}).Newest(Max)
}

// Newest returns the newest n starts, after one Forgotten entry for any others.
func (l List) Newest(n int) List {
	if len(l) <= n {
		return l
	}
	return append(List{{Id: Forgotten, After: l[0].After}}, l[len(l)-n:]...)
}

// Last returns the newest start, or nil.
func (l List) Last() *vipkvpb.ClusterStart {
	if len(l) == 0 {
		return nil
	}
	return l[len(l)-1]
}

// Continue returns the list of a tenant that gets its timestamps after since from a cluster with the given starts.
func (l List) Continue(cluster List, since uint64) List {
	since = max(since, l.Last().GetAfter())
	for i, s := range cluster {
		if i == len(cluster)-1 || cluster[i+1].After > since {
			l = l.With(s.Id, max(s.After, since))
		}
	}
	return l
}

// Valid reports whether a list from outside is ordered and not too long.
func (l List) Valid() bool {
	return len(l) <= Max+1 && slices.IsSortedFunc(l, func(a, b *vipkvpb.ClusterStart) int { return cmp.Compare(a.After, b.After) })
}
