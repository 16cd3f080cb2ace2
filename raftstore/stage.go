package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/staged"
)

// This file has what every store does with a staged table: it receives, ingests and removes it (ADR 0099).

// StagedDirName is the name of Config.StagedDir within a node's data directory.
const StagedDirName = "staged"

const (
	stagedBytesMax = 64 << 20 // of one table; more than any write has
	sweepEvery     = time.Second
	// A follower applies a split a moment after its leader. So a table waits for its replica, for so many tenths of a tick.
	replicaPolls = 50
)

// receiveStaged stages the table that follows h in the stream, and answers.
func (s *Store) receiveStaged(stream snapshotStream, h *internalpb.StageHeader) error {
	if err := s.stage(stream.Context(), h, stream.Recv); err != nil {
		return stream.Send(&internalpb.SnapshotResponse{Reason: err.Error()})
	}
	return stream.Send(&internalpb.SnapshotResponse{Accepted: true})
}

// stage makes a table durable. If it returns nil, the store keeps the table for as long as an entry can need it.
func (s *Store) stage(ctx context.Context, h *internalpb.StageHeader, next func() (*internalpb.SnapshotChunk, error)) error {
	if h.Table == nil || h.Bytes > stagedBytesMax {
		return errors.New("the table has no name, or is too large")
	}
	if s.cfg.Engine.Metrics().Tables >= s.cfg.EngineTablesMax {
		return errors.New("the store has too many files")
	}
	release, err := s.staged.Reserve(int64(h.Bytes), s.Space().ReserveBytes)
	if err != nil {
		return err
	}
	defer release()
	if err := s.awaitReplica(ctx, proto.RangeID(h.Table.RangeId), proto.ReplicaID(h.ReplicaId)); err != nil {
		return err
	}
	files, err := s.importTable(h, next)
	if err == nil {
		err = s.staged.Add(h.Table, files[0])
	}
	if err != nil {
		for _, f := range files {
			_ = s.cfg.FS.Remove(f) // Open removes leftovers
		}
	}
	return err
}

// awaitReplica returns nil once the store durably has a replica's state. A sweep takes the absence of that state for the replica's end.
func (s *Store) awaitReplica(ctx context.Context, id proto.RangeID, want proto.ReplicaID) error {
	for range replicaPolls {
		if st, ok := s.Status(id); ok && st.Replica == want && st.Descriptor != nil {
			return s.syncApplied() // a split needs no sync
		}
		if err := (wait.Real{}).Sleep(ctx, s.cfg.TickInterval/10); err != nil {
			return err
		}
	}
	return errors.New("the replica has no data yet")
}

func (s *Store) syncApplied() error { return s.cfg.Engine.Commit(&storage.Batch{}, true) }

// importTable writes one table into Config.SnapshotDir. It also returns its files after an error.
func (s *Store) importTable(h *internalpb.StageHeader, next func() (*internalpb.SnapshotChunk, error)) (files []string, err error) {
	in, err := NewImporter(s.cfg.FS, s.cfg.FS.PathJoin(s.cfg.SnapshotDir, staged.Name(h.Table)))
	if err != nil {
		return nil, err
	}
	for complete := false; !complete && err == nil; {
		var chunk *internalpb.SnapshotChunk
		if chunk, err = next(); err == nil {
			complete, err = in.Add(chunk)
		}
		if err == nil && (len(in.tables) != 1 || in.size > h.Bytes) {
			err = errors.New("the stream does not have the table that it has announced")
		}
	}
	return in.Close(), err
}

// runIngests carries out the ingests of all cores, until ctx ends or the store fails. An ingest takes several syncs, for which the
// other ranges of an applier must not wait.
func (s *Store) runIngests(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.ingests.wake:
		}
		for _, in := range s.ingests.take(nil) {
			if err := s.ingest(ctx, in); err != nil {
				if ctx.Err() == nil {
					s.fail(fmt.Errorf("ingest a staged table of range %d: %w", in.Table.RangeId, err))
				}
				return
			}
			s.metrics.tablesIngested.Inc()
			wait.Signal(s.ingested)
			s.workerOf(proto.RangeID(in.Table.RangeId)).post(func(c *replica.Core) { c.Ingested(in) })
		}
	}
}

func (s *Store) ingest(ctx context.Context, in replica.Ingest) (err error) {
	if path := s.staged.Path(in.Table); len(in.HeldEnd) > 0 {
		err = commitTable(ctx, s.cfg.Engine, s.cfg.FS, path, in)
	} else {
		err = s.cfg.Engine.AddTable(ctx, path)
	}
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %w", replica.ErrLogLost, err)
	}
	return err
}

// commitTable carries out an ingest as a batch.
func commitTable(ctx context.Context, e engine.Engine, fs engine.FS, path string, in replica.Ingest) error {
	rows, err := engine.ReadTable(ctx, fs, path)
	if err != nil {
		return err
	}
	return e.Commit(in.Held(rows), false)
}

// runTableMerges keeps ingests from leaving too many files, until ctx ends. A merge writes the rows once more, so a store with few
// files makes none.
func (s *Store) runTableMerges(ctx context.Context) {
	clock := wait.Real{}
	for clock.Await(ctx, s.ingested) == nil && clock.Sleep(ctx, sweepEvery) == nil {
		if s.cfg.Engine.Metrics().Tables < s.cfg.EngineTablesMax/5 {
			continue
		}
		if err := s.cfg.Engine.MergeSmallTables(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("small tables were not merged", slog.Any("error", err))
		}
	}
}

// runSweeps sweeps regularly while the store has staged tables, until ctx ends.
func (s *Store) runSweeps(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.staged.Added():
		}
		for len(s.staged.Tables()) > 0 && (wait.Real{}).Sleep(ctx, sweepEvery) == nil {
			if err := s.sweep(ctx); err != nil {
				s.cfg.Logger.Warn("staged tables were not removed", slog.Any("error", err))
			}
		}
	}
}

// sweep removes the tables that are obsolete, or whose replica is gone.
func (s *Store) sweep(ctx context.Context) error {
	var obsolete []*internalpb.StagedTable
	for _, t := range s.staged.Tables() {
		state, err := replica.ReadState(s.cfg.Engine, proto.RangeID(t.RangeId))
		switch {
		case errors.Is(err, storage.ErrNotFound), err == nil && replica.TableIsObsolete(t, state):
			obsolete = append(obsolete, t)
		case err != nil:
			return err
		default:
			s.giveUpTables(ctx, proto.RangeID(t.RangeId))
		}
	}
	if len(obsolete) == 0 {
		return nil
	}
	if err := s.syncApplied(); err != nil { // a crash could bring back a state that needs them
		return err
	}
	var failed error
	for _, t := range obsolete {
		failed = errors.Join(failed, s.staged.Remove(t))
	}
	return failed
}

// giveUpTables makes a range's staged tables obsolete on all replicas, if this store leads it and has no table in flight. A follower
// cannot tell an abandoned table from one whose entry is late.
func (s *Store) giveUpTables(ctx context.Context, id proto.RangeID) {
	end, _ := s.stagings.tryBegin(id)
	if end == nil {
		return
	}
	defer end()
	if led, err := s.Begin(id); err == nil {
		ctx, cancel := context.WithTimeout(ctx, sweepEvery)
		defer cancel()
		_ = s.proposeEntry(ctx, id, tableCommand(led, &internalpb.TableCommand{})) // the next sweep tries again
	}
}
