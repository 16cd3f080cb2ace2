package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/byterate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file copies the frames of a detached part from the leaders of its ranges to the archive.

const (
	// Each full backup can always work on one span, so that none waits for a larger one. All together work on sharedSpans more.
	// A span holds one piece and one answer, which are about 7 MiB.
	sharedSpans = 11
	// nodeReadsMax leaves one of a node's four turns to the runs.
	nodeReadsMax = 3
)

// copyFull stores the frames that the part still lacks.
func (j *Job) copyFull(ctx context.Context, f *full) (*archive.FullWriter, error) {
	w, err := j.cfg.Archive.ResumeFull(ctx, f.part)
	if err != nil {
		return nil, err
	}
	f.update(func() { f.progress, f.state.Running = w.Progress(), true })
	if _, more := w.Cursor(); !more {
		return w, nil
	}
	// A node that cannot divide answers with the description, which costs little.
	plan, err := j.readFull(ctx, f, "", &vipkvpb.ReadBackupRequest{Divide: true, Section: frame.Description, KnowsMembers: true})
	if err != nil {
		return nil, err
	}
	divided, err := w.Divide(ctx, plan.Spans)
	if err != nil {
		return nil, err
	}
	leaders := slices.Repeat([]string{plan.NextAddress}, len(w.Spans())) // a span of an earlier plan learns its own from an answer
	if divided {
		for i, s := range plan.Spans {
			leaders[i] = s.Address
		}
	}
	for _, section := range frame.Sections() { // I9
		if err := j.copySpans(ctx, f, section, w.Spans(), leaders); err != nil {
			return nil, err
		}
	}
	return w, j.copyFrames(ctx, f, w, plan.NextAddress, w.Join())
}

// copySpans finishes the spans of one section, many at a time. leaders has an address for each span.
func (j *Job) copySpans(ctx context.Context, f *full, section vipkvpb.BackupSection, spans []*archive.FullWriter, leaders []string) error {
	g, working := errgroup.WithContext(ctx)
	own := make(chan struct{}, 1)
	for _, i := range byTurns(section, spans, leaders) {
		slot := own
		select {
		case own <- struct{}{}:
		case j.spanSlots <- struct{}{}:
			slot = j.spanSlots
		case <-working.Done():
			return cmp.Or(g.Wait(), ctx.Err())
		}
		g.Go(func() error {
			defer func() { <-slot }()
			return j.copyFrames(working, f, spans[i], leaders[i], nil)
		})
	}
	return g.Wait()
}

// byTurns returns the numbers of a section's spans. Neighbours often have the same leader, so the first span of each leader comes
// before the second of any.
func byTurns(section vipkvpb.BackupSection, spans []*archive.FullWriter, leaders []string) (order []int) {
	turn, led := make([]int, len(spans)), map[string]int{}
	for i, s := range spans {
		if s.Section() == section {
			order, turn[i] = append(order, i), led[leaders[i]]
			led[leaders[i]]++
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return turn[a] - turn[b] })
	return order
}

// copyFrames follows the cursor of a part or span to its end, from leader to leader. If the reading ends early, it saves what it has.
func (j *Job) copyFrames(ctx context.Context, f *full, w *archive.FullWriter, leader string, endedSpans [][]byte) error {
	for last := time.Now(); ; {
		cursor, more := w.Cursor()
		if !more {
			return nil
		}
		resp, err := j.readFull(ctx, f, leader, &vipkvpb.ReadBackupRequest{Cursor: cursor, EndedSpans: endedSpans})
		if err == nil {
			err = j.rateOf(leader).Wait(ctx, resp.RowBytes)
		}
		if err == nil {
			err = w.StoreKeys(func(keys *archive.KeysWriter, p *archive.Part) error { return storeKeys(ctx, keys, p, resp) })
		}
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
			defer cancel()
			return cmp.Or(err, w.Flush(ctx))
		}
		now := time.Now()
		if err := w.Add(ctx, resp, now.Sub(last)); err != nil {
			return err
		}
		if _, more := w.Cursor(); more && len(resp.Cursor) == 0 {
			return errors.New("the cluster has ended the backup without the tenant's description")
		}
		last, leader = now, cmp.Or(resp.NextAddress, leader)
		progress := w.Progress()
		f.update(func() { f.progress, f.state.Error = progress, "" })
	}
}

// readFull completes a request for the part, and sends it to an address, or to the job's endpoints while that is not connected.
func (j *Job) readFull(ctx context.Context, f *full, address string, req *vipkvpb.ReadBackupRequest) (*vipkvpb.ReadBackupResponse, error) {
	lane := address
	if address != "" && !j.cfg.Admin.Connected(address) {
		lane = ""
	}
	if err := j.nodeReads.Acquire(ctx, lane); err != nil {
		return nil, err
	}
	defer j.nodeReads.Release(lane)
	req.Tenant, req.To = f.part.ID, uint64(f.part.To)
	resp, err := j.read(client.PreferNode(ctx, address), req)
	if errors.As(err, new(*rpcerr.BelowSafePointError)) || errors.As(err, new(*rpcerr.InvalidArgumentError)) {
		err = hopelessError{err}
	}
	return resp, err
}

// rateOf returns the limit for the full backups' reads from a leader, which may be unknown.
func (j *Job) rateOf(leader string) *byterate.Limiter {
	if !j.cfg.RatePerNode || leader == "" {
		return &j.fullRate
	}
	fresh := new(byterate.Limiter)
	fresh.Set(uint64(j.cfg.BytesPerSecond))
	rate, _ := j.nodeRates.LoadOrStore(leader, fresh)
	return rate.(*byterate.Limiter)
}
