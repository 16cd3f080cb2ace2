package replica

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// A leader truncates the log once it can free about truncateBytes, counting only entries that all replicas have
	// stored. The threshold is small, so that most entries are deleted before the engine flushes them to an SSTable.
	// While any store is low on disk space, the threshold is lowDiskTruncateBytes.
	truncateBytes        = 4 << 20
	lowDiskTruncateBytes = 1 << 20
	// If many ranges share the writes, none reaches that size between two flushes. So a leader also truncates once it can free
	// both shortLogEntries and shortLogBytes. Less is not worth it: a truncation is an entry itself, and makes the engine
	// index all range deletions of its memtable again.
	shortLogEntries = 64
	shortLogBytes   = 32 << 10
)

// maybeTruncate proposes a log truncation if enough entries or bytes can be deleted, or if the log is over its limit.
// Only leaders call it.
func (r *replica) maybeTruncate() {
	first, applied := r.log.truncated.Index+1, r.stored.AppliedIndex
	minMatch := applied
	for _, p := range r.progress() {
		minMatch = min(minMatch, p.Match)
	}
	to := minMatch
	tooLong := r.log.bytes > r.maxLogBytes() || r.log.last+1-first > r.c.cfg.LogEntriesMax
	if tooLong && applied >= first {
		// Delete at least half of the applied entries, even if a follower still needs them.
		to = max(minMatch, first+(applied-first)/2)
	}
	if to < first {
		return
	}
	minBytes := uint64(truncateBytes)
	if to-first >= shortLogEntries {
		minBytes = shortLogBytes
	} else if len(r.c.lowDisks) > 0 {
		minBytes = lowDiskTruncateBytes
	}
	freed := r.log.bytes / (r.log.last + 1 - first) * (to + 1 - first)
	few := to-first < r.c.cfg.TruncateEntries && freed < minBytes
	if few && !tooLong && !fault.Buggify("truncate-eagerly") {
		return
	}
	fault.Sometimes("log-cut-under-follower", to > minMatch)
	r.proposeData(0, &internalpb.Command{Kind: &internalpb.Command_Truncate{
		Truncate: &internalpb.TruncateCommand{Index: to}}})
}

// maxLogBytes returns the size above which the leader truncates even entries that a follower still needs. That follower
// then needs a range snapshot. Unless a disk is nearly full, the limit is at least the size of the range, for two
// reasons. A log below that size is cheaper to send than a range snapshot. And with a shorter log, a new replica might
// never catch up while clients write: the entries after its range snapshot would be gone before the snapshot is
// installed.
func (r *replica) maxLogBytes() uint64 {
	if len(r.c.lowDisks) > 0 {
		return r.c.cfg.LogBytesMax
	}
	return max(r.c.cfg.LogBytesMax, uint64(max(0, r.stored.Bytes)))
}

// applyTruncate truncates the log up to the command's index, but no further than the applied index of an earlier batch
// (I2). It also stops at raft's own applied index, because raft may still read the entries after that. Raft's index can
// lag, because raft hands out committed entries in groups and is notified only when a whole group is applied. A group
// that contains a split takes more than one batch.
func (r *replica) applyTruncate(t *internalpb.TruncateCommand) {
	to := min(t.Index, r.stored.AppliedIndex, r.node.BasicStatus().Applied)
	if to <= r.log.truncated.Index {
		return
	}
	term, err := r.log.Term(to)
	if err != nil {
		r.c.fail(fmt.Errorf("range %d: truncate to %d: %w", r.id, to, err))
		return
	}
	if err := r.log.truncate(&r.c.eff.Apply.Batch, to, term); err != nil {
		r.c.fail(err)
	}
}

// progress returns this leader's knowledge of each replica's log, in the order of replica ids.
func (r *replica) progress() (out []*internalpb.ReplicaProgress) {
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		p := replicaByID(r.state.Desc, id)
		active := r.hasPromised(p) || pr.RecentActive && !r.c.pair(p.GetStoreId()).Silent
		out = append(out, &internalpb.ReplicaProgress{
			ReplicaId: id, Match: pr.Match, RecentlyActive: active,
			InSnapshot: pr.State == tracker.StateSnapshot})
	})
	slices.SortFunc(out, func(a, b *internalpb.ReplicaProgress) int { return int(a.ReplicaId) - int(b.ReplicaId) })
	return out
}
