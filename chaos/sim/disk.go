package sim

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// writeQueue is a queue of writes to the disk, which are done in order.
type writeQueue struct {
	kind     string // label of its kernel events
	meanJobs int    // mean number of jobs per write, if enough are queued
	stallEnd *int64 // points to store.logStallEnd or into store.applyStallEnds
	jobs     []replica.Job
	busy     bool // a write is in flight
}

// latency draws the duration of a write, with or without a sync. If stallEnd is in the future, it adds the time left.
func (s *store) latency(sync bool, stallEnd int64) int64 {
	lo, hi := 20*us, 300*us
	if sync {
		lo, hi = 200*us, 4*ms
	}
	if s.c.o.SlowDisks {
		hi *= 10
	}
	return drawDelay(s.r, lo, hi) + max(0, stallEnd-s.c.k.now)
}

// write starts the next write of q: a group of jobs, or the installation of a snapshot. The batch becomes visible in
// the engine either when the write begins or when it ends, chosen at random. If a job of the group asks for a sync, the
// batch is durable when the write ends.
func (s *store) write(q *writeQueue) {
	if q.busy || len(q.jobs) == 0 {
		return
	}
	q.busy = true
	n := 1
	for n < len(q.jobs) && s.r.IntN(q.meanJobs) > 0 {
		n++
	}
	w := replica.Gather(q.jobs[:n:n], &storage.Batch{})
	q.jobs = q.jobs[len(w.Jobs):]
	if s.r.IntN(2) == 0 && w.Jobs[0].Install == nil && w.Batch.SizeBytes() > 0 {
		if err := s.commit(w.Batch, false); err != nil {
			s.writeFailed(q.kind, err)
			return
		}
		w.Batch = &storage.Batch{}
	}
	disk := &replica.Disk{Commit: s.commit, Install: s.install, Send: s.send}
	s.after(s.latency(w.Sync, *q.stallEnd), q.kind, func() {
		if err := w.Run(disk); err != nil {
			s.writeFailed(q.kind, err)
			return
		}
		q.busy = false
		s.write(q)
	})
}

// writeFailed handles the error of a write. A failed or damaged disk ends the process; any other error is a bug and
// fails the run.
func (s *store) writeFailed(kind string, err error) {
	if errors.Is(err, engine.ErrFailed) {
		s.exit(err)
		return
	}
	s.c.k.fail("store %d: %s: %w", s.id, kind, err)
}

// install ingests the tables of a received range snapshot into the engine.
func (s *store) install(in *replica.Install) error {
	snap := s.inbound[in.Snapshot]
	delete(s.inbound, in.Snapshot) // the engine removes the files
	if snap == nil || !snap.received {
		return fmt.Errorf("install of range %d: the snapshot's tables are missing", in.Range)
	}
	if err := s.engine.IngestAndExcise(context.Background(), engine.Ingest{
		Tables: snap.tables, Local: &in.Local,
		Second: engine.Span{Start: in.JournalStart, End: in.JournalEnd},
		Excise: engine.Span{Start: in.ExciseStart, End: in.ExciseEnd},
	}); err != nil {
		return fmt.Errorf("install of range %d: %w", in.Range, err)
	}
	s.c.count("range snapshots installed")
	s.c.nemesis.crashPoint(s, "installed")
	s.c.k.logf("store %d installed a snapshot of range %d", s.id, in.Range)
	return nil
}

// rows yields the keys and values of the store's engine in [lower, upper). A key and its value are valid only until the
// next iteration.
func (s *store) rows(lower, upper []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		it := must(s.engine.NewIter(storage.IterOptions{Lower: lower, Upper: upper}))
		for ok := it.SeekGE(lower); ok && yield(it.Item()); {
			ok = it.Next()
		}
		mustSucceed(it.Close())
	}
}

// parseData splits the engine key of a row of data into its replicated key and its timestamp.
func parseData(row []byte) ([]byte, proto.Timestamp) {
	key, ts, err := keys.ParseData(row)
	mustSucceed(err)
	return key, ts
}
