package mvcc

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
)

// recentMin is the minimum number of versions worth caching. If a key has fewer recent versions, each write reads them
// from the range.
const recentMin = 8

// recentIDs is the part of a Window for a plain key: its newest versions with the ids of the requests that wrote them.
// To detect a duplicate, a write must search all versions that were committed since its request id was issued. Without
// this cache, each write to a busy key would read all of them from storage. Stale contents are never used, because
// every use first calls recentIDs.isCurrent with the key's newest version.
type recentIDs struct {
	versions []recentVersion // all versions of the key newer than recentIDs.since, oldest first
	since    proto.Timestamp // the newest version that is not in versions; 0: there is none
	full     bool            // searchVersionsMax or searchBytesMax is reached; read no older ones
}

type recentVersion struct {
	ts proto.Timestamp
	id reqid.ID // the request id stored in the version, or zero if there is none
}

// isCurrent reports whether r is up to date: its last entry is the key's newest version.
func (r *recentIDs) isCurrent(newest proto.Timestamp) bool {
	n := len(r.versions)
	return n > 0 && r.versions[n-1].ts == newest
}

// find returns the timestamp of the version that a request wrote, or 0 if there is none. It searches only versions
// committed at or after oldest (milliseconds since 1970).
func (r *recentIDs) find(id reqid.ID, oldest int64) proto.Timestamp {
	for _, v := range slices.Backward(r.versions) {
		if v.ts.Physical() < oldest {
			break
		}
		if v.id == id {
			return v.ts
		}
	}
	return 0
}

// add appends v, the key's new version. The parameter newest is the timestamp of the version before v. add does nothing
// if r is out of date. When r has grown to twice searchVersionsMax, add discards the older half.
func (r *recentIDs) add(newest proto.Timestamp, v recentVersion) {
	if !r.isCurrent(newest) {
		return
	}
	if n := len(r.versions); n == 2*searchVersionsMax {
		r.since, r.full = r.versions[n/2-1].ts, true
		r.versions = append(r.versions[:0], r.versions[n/2:]...)
	}
	r.versions = append(r.versions, v)
}
