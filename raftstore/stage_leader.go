package raftstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// This file has the leader's part in a write that bypasses the log (ADR 0099).

const (
	// stageTimeout bounds the wait for the other stores.
	stageTimeout = 5 * time.Second
	// After a failed staging, a range uses the log for so many times the time that it has lost, and at least for stagePauseMin.
	stagePauseFactor = 4
	stagePauseMin    = time.Second
)

// proposeTable is Propose for a write with AsTable. The rows go through the log unless the stores of all replicas stage them.
func (s *Store) proposeTable(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	end, err := s.stagings.begin(ctx, id)
	if err != nil {
		return err
	}
	defer end()
	led, err := s.Begin(id)
	if err != nil {
		return err
	}
	if rows := s.rowsToStage(led, cmd); rows != nil {
		began := time.Now()
		table, err := s.stageEverywhere(ctx, led, rows)
		if w := cmd.GetWrite(); err == nil {
			return s.proposeEntry(ctx, id, tableCommand(led, &internalpb.TableCommand{
				Table: table, FirstKey: rows[0].Key, LastKey: rows[len(rows)-1].Key,
				Write: &internalpb.WriteCommand{Tenant: w.Tenant, DeltaBytes: w.DeltaBytes, Retains: w.Retains}}))
		}
		s.cfg.Logger.Info("a table was not staged, so its rows go through the log", slog.Uint64("range", uint64(id)), slog.Any("error", err))
		s.stagings.pause(id, max(stagePauseMin, stagePauseFactor*time.Since(began)))
	}
	end()
	s.metrics.tablesLogged.Inc()
	return s.proposeEntry(ctx, id, cmd)
}

func tableCommand(led *replica.Status, t *internalpb.TableCommand) *internalpb.Command {
	return &internalpb.Command{EpochVersion: led.Descriptor.Epoch.Version, EvalTerm: led.Term, Kind: &internalpb.Command_Table{Table: t}}
}

// rowsToStage returns the sorted rows of a write, or nil if the write needs the log.
func (s *Store) rowsToStage(led *replica.Status, cmd *internalpb.Command) []storage.Op {
	w, d, pairs := cmd.GetWrite(), led.Descriptor, s.liveness.view.Load()
	start, end := keys.TenantSpan(proto.TenantID(w.Tenant))
	silent := func(p *internalpb.Replica) bool { return pairs == nil || pairs.Pairs[proto.StoreID(p.StoreId)].Silent }
	switch {
	case cmd.EvalTerm != led.Term || cmd.EpochVersion != d.Epoch.Version: // the core refuses it
	case w.JournalAt != 0 || w.Removal != 0:
	case bytes.Compare(d.Start, start) < 0 || len(d.End) == 0 || bytes.Compare(d.End, end) > 0: // other tenants would wait for the ingest
	case s.stagings.isPaused(led.Range) || slices.ContainsFunc(d.Replicas, silent):
	default:
		return sortedSets(w.Batch)
	}
	return nil
}

// sortedSets returns the writes of an encoded batch in the order of their keys, or nil if it does more than set keys.
func sortedSets(encoded []byte) []storage.Op {
	batch, _ := storage.Decode(encoded) // apply refuses a malformed batch
	count := 0
	for op := range batch.Ops {
		if count++; op.Kind != storage.OpSet {
			return nil
		}
	}
	rows := slices.AppendSeq(slices.Grow([]storage.Op(nil), count), batch.Ops)
	slices.SortStableFunc(rows, func(a, b storage.Op) int { return keys.Compare(a.Key, b.Key) }) // fastest for nearly sorted rows
	return rows
}

// stageEverywhere returns a table with the rows once it is durable on the stores of all replicas, including learners.
func (s *Store) stageEverywhere(ctx context.Context, led *replica.Status, rows []storage.Op) (*internalpb.StagedTable, error) {
	chunks, size, err := tableChunks(rows)
	if err != nil {
		return nil, err
	}
	d := led.Descriptor
	t := &internalpb.StagedTable{RangeId: d.RangeId, Term: led.Term, EpochVersion: d.Epoch.Version, EpochConf: d.Epoch.Conf,
		AppliedIndex: led.Applied, Id: rand.Uint64()}
	defer s.staged.Track(t) // even if only others have it, because they depend on this store's sweep
	ctx, cancel := context.WithTimeout(ctx, stageTimeout)
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	for _, p := range d.Replicas {
		all.Go(func() error {
			h := &internalpb.StageHeader{Table: t, ReplicaId: p.ReplicaId, Bytes: size}
			if err := s.stageOn(ctx, proto.StoreID(p.StoreId), h, chunks); err != nil {
				return fmt.Errorf("store %d: %w", p.StoreId, err)
			}
			return nil
		})
	}
	return t, all.Wait()
}

// tableChunks encodes sorted rows as one table, for an Importer. Its blocks are compressed already, and its values are ciphertext.
func tableChunks(rows []storage.Op) (chunks []*internalpb.SnapshotChunk, size uint64, err error) {
	room := 0
	for _, row := range rows {
		room += len(row.Key) + len(row.Value)
	}
	table := bytes.NewBuffer(make([]byte, 0, room+room/16))
	w := engine.NewTableWriter(table)
	for _, row := range rows {
		_ = w.Set(row.Key, row.Value) // Finish returns the error
	}
	if _, err := w.Finish(); err != nil {
		return nil, 0, err
	}
	for data := range slices.Chunk(table.Bytes(), snapshotChunkBytes) {
		chunks = append(chunks, &internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_PlainData{PlainData: data}})
	}
	end := &internalpb.TableEnd{Bytes: uint64(table.Len()), Xxhash64: xxhash.Sum64(table.Bytes())}
	return append(chunks, &internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_TableEnd{TableEnd: end}},
		&internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_End{End: &internalpb.SnapshotEnd{Tables: 1}}}), end.Bytes, nil
}

// stageOn stages a table on a store, which may be this one. The end of ctx frees the stream.
func (s *Store) stageOn(ctx context.Context, to proto.StoreID, h *internalpb.StageHeader, chunks []*internalpb.SnapshotChunk) error {
	if to == s.cfg.Store {
		return s.stage(ctx, h, func() (next *internalpb.SnapshotChunk, err error) {
			next, chunks = chunks[0], chunks[1:]
			return next, ctx.Err()
		})
	}
	stream, err := s.cfg.Transport.Snapshot(ctx, to)
	if err != nil {
		return err
	}
	err = stream.Send(&internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_Stage{Stage: h}})
	for ; err == nil && len(chunks) > 0; chunks = chunks[1:] {
		err = stream.Send(chunks[0])
	}
	if err != nil && !errors.Is(err, io.EOF) { // otherwise the receiver's answer has the reason
		return err
	}
	if answer, err := stream.Recv(); !answer.GetAccepted() {
		return cmp.Or(err, fmt.Errorf("%w: %s", errRefused, answer.GetReason()))
	}
	return nil
}

// stagings lets a leader have one table in flight for each range, because an accepted entry makes all others obsolete. The zero
// value is ready to use.
type stagings struct {
	mu          sync.Mutex
	busy        map[proto.RangeID]chan struct{} // closed at the end of the turn
	pausedUntil map[proto.RangeID]time.Time
}

// begin waits for a range's turn. end is idempotent.
func (g *stagings) begin(ctx context.Context, id proto.RangeID) (end func(), err error) {
	for {
		end, busy := g.tryBegin(id)
		if end != nil {
			return end, nil
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryBegin takes a range's turn, or returns the channel of the one in progress.
func (g *stagings) tryBegin(id proto.RangeID) (end func(), busy <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.busy == nil {
		g.busy, g.pausedUntil = map[proto.RangeID]chan struct{}{}, map[proto.RangeID]time.Time{}
	}
	if busy := g.busy[id]; busy != nil {
		return nil, busy
	}
	g.busy[id] = make(chan struct{})
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		close(g.busy[id])
		delete(g.busy, id)
	}), nil
}

// pause is called during the range's turn.
func (g *stagings) pause(id proto.RangeID, d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(g.pausedUntil, func(_ proto.RangeID, until time.Time) bool { return now.After(until) })
	g.pausedUntil[id] = now.Add(d)
}

func (g *stagings) isPaused(id proto.RangeID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.pausedUntil[id])
}
