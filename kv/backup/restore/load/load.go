// Package load fills a new tenant with existing keys and streams, as a client with the admin credential. Restores,
// clones, imports and migrations use it.
//
// The tenant serves nobody until Finish. Rows that it has already are skipped, so an interrupted load is completed by
// repeating it with the same origin.
//
// A Loader divides the rows into spans, and stores many spans at once:
//  1. It collects a span's requests within the memory of its Pool, which several loads may share (span.go).
//  2. The cluster splits off an empty range for the span, unless it has a mark with the span's digest (fill.prepare).
//  3. The empty range moves to the nodes with the fewest replicas (fill.scatter).
//  4. The rows go to the range's leader (fill.send). Each large request reaches the replicas as a table, outside the log.
//  5. Once all rows are acknowledged, the cluster compares the replicas (fill.compare), and then stores the mark.
package load

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A request ends once its rows cost this much (see requestBytes). With its last row, it must stay below 4 MiB.
	smallRequestBytes, largeRequestBytes = 512 << 10, 2 << 20

	rowOverhead = 64
)

// Counts says how much was passed to a Loader.
type Counts struct {
	Keys, Streams, Records, Members, Annotations uint64
	Bytes                                        uint64 // of keys, values, client ids, labels, bodies, users, members' data and annotations
}

// Loader fills one tenant. It is not safe for concurrent use. It keeps the rows that it gets, so the caller must not
// change them afterwards. Rows in key order, the plain keys first, load fastest.
type Loader struct {
	admin  *client.Admin
	tenant *vipkvpb.Tenant
	access []byte // see Settings

	share Share
	began time.Time
	span  *span // which the caller is filling

	calls   *errgroup.Group
	reserve func(bytes int) (*claim, error) // waits for the memory of a span
	start   func(*span) error               // begins to store a span, and returns the error of an earlier one
	cancel  context.CancelFunc

	passed, stored atomic.Int64 // the cost of the requests that are encoded, and of those that the cluster has
	skipped        atomic.Int64
	unprepared     atomic.Bool

	requireConversations, requireOriginalTimes, requireAnnotations, requireThreads func() error // see gateCheck
	originalTimes, annotated, marked                                               bool         // the open stream has such a record

	counts  Counts
	pending *vipkvpb.LoadRequest
	cost    int // of pending
	// The stream that has records but no head yet, with its first and last record. open is nil if there is none.
	open        []byte
	first, last uint64
	// ended is the newest part with a head.
	ended *vipkvpb.LoadedStream
}

// Begin makes the tenant, or finds the one that an earlier load with the same origin has made. Then it applies the
// settings, and waits until the tenant's ranges are where its policy requires. ctx bounds the whole load. The caller
// must call Close.
func Begin(ctx context.Context, admin *client.Admin, req *vipkvpb.BeginRestoreRequest, s Settings) (*Loader, error) {
	return BeginShared(ctx, admin, req, s, Share{})
}

// BeginShared is Begin for a load that uses a given Pool. Without one, it gets its own.
func BeginShared(ctx context.Context, admin *client.Admin, req *vipkvpb.BeginRestoreRequest, s Settings, share Share) (*Loader, error) {
	t, err := admin.BeginRestore(ctx, req)
	if err != nil {
		return nil, err
	}
	l := &Loader{admin: admin, tenant: t, access: s.Access, share: share, pending: &vipkvpb.LoadRequest{TenantId: t.Id}}
	if !l.Finished() {
		if err := s.apply(ctx, admin, t.Name); err != nil {
			return nil, err
		}
	}
	ctx, l.cancel = context.WithCancel(ctx)
	l.calls, ctx = errgroup.WithContext(ctx)
	if l.share.Pool == nil {
		l.share.Pool = NewPool(ctx, admin, Config{})
	}
	l.began, l.span = time.Now(), &span{start: keys.TenantPrefix(proto.TenantID(t.Id))}
	l.requireConversations = gateCheck(ctx, admin, version.Members, "a conversation")
	l.requireOriginalTimes = gateCheck(ctx, admin, version.Push, "records with original times")
	l.requireAnnotations = gateCheck(ctx, admin, version.Annotations, "annotations")
	l.requireThreads = gateCheck(ctx, admin, version.Threads, "labels, quiet records or the states of members")
	l.reserve = func(bytes int) (*claim, error) { return l.share.Pool.spans.acquire(ctx, share.Rank, bytes) }
	l.start = func(s *span) error {
		l.calls.Go(func() error {
			err := l.store(ctx, s)
			if err == nil {
				close(s.stored)
			}
			return err
		})
		return context.Cause(ctx)
	}
	return l, nil
}

// Tenant returns the tenant as Begin found it.
func (l *Loader) Tenant() *vipkvpb.Tenant { return l.tenant }

// Finished reports whether an earlier load has completed the tenant. It then takes no rows.
func (l *Loader) Finished() bool { return l.tenant.Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING }

// Counts returns how much was passed to the Loader so far.
func (l *Loader) Counts() Counts { return l.counts }

// Stored returns the share of the rows so far that the cluster has, from 0 to 1. Any goroutine may call it.
func (l *Loader) Stored() float64 { return float64(l.stored.Load()) / float64(max(l.passed.Load(), 1)) }

// Skipped returns the number of spans that were not sent, because an earlier attempt had finished them.
func (l *Loader) Skipped() int { return int(l.skipped.Load()) }

// Unprepared reports whether some rows got no range of their own, because only nodes of 0.6.0 or older were reached.
func (l *Loader) Unprepared() bool { return l.unprepared.Load() }

// Key loads a plain key. Each key may be passed once.
func (l *Loader) Key(item *vipkvpb.Item) error {
	if err := l.mayCut(keys.Plain, item.Key); err != nil {
		return err
	}
	items := l.pending.Items
	if len(l.pending.Streams) > 0 || len(items) > 0 && bytes.Compare(items[len(items)-1].Key, item.Key) >= 0 {
		if err := l.flush(); err != nil {
			return err
		}
	}
	l.pending.Items = append(l.pending.Items, item)
	l.counts.Keys++
	return l.added(len(item.Key)+len(item.Value), 0)
}

// Record loads the next record of a stream. After a stream's records, call Head.
func (l *Loader) Record(stream []byte, rec *vipkvpb.Record) error {
	if err := l.enter(stream); err != nil {
		return err
	}
	if rec.Sender != "" {
		if err := l.requireConversations(); err != nil {
			return err
		}
	}
	if rec.TimeMs != 0 {
		if err := l.requireOriginalTimes(); err != nil {
			return err
		}
		l.originalTimes = true
	}
	labelBytes := 0
	for _, text := range rec.Labels.GetItems() {
		labelBytes += len(text)
	}
	if labelBytes > 0 || rec.Quiet {
		if err := l.requireThreads(); err != nil {
			return err
		}
		l.marked = true
	}
	if l.open == nil {
		l.open, l.first = stream, rec.Seq
	} else if rec.Seq != l.last+1 {
		return fmt.Errorf("stream %q: record %d follows record %d", stream, rec.Seq, l.last)
	}
	part, err := l.part(stream)
	if err == nil {
		err = l.countAnnotations(stream, rec)
	}
	if err != nil {
		return err
	}
	l.last, part.Records = rec.Seq, append(part.Records, rec)
	l.counts.Records++
	return l.added(len(rec.ClientId)+len(rec.Sender)+labelBytes+len(rec.Body), len(stream))
}

// Head ends a stream. The stream's records must have been those from the head's floor to its last number.
func (l *Loader) Head(stream []byte, head *vipkvpb.HeadResponse) error {
	switch err := l.enter(stream); {
	case err != nil:
		return err
	case l.open == nil && head.FloorSeq != head.LastSeq+1:
		return fmt.Errorf("stream %q: records %d to %d are missing", stream, head.FloorSeq, head.LastSeq)
	case l.open != nil && (l.first != head.FloorSeq || l.last != head.LastSeq):
		return fmt.Errorf("stream %q has records %d to %d, but its head says %d to %d",
			stream, l.first, l.last, head.FloorSeq, head.LastSeq)
	}
	part, err := l.part(stream)
	if err != nil {
		return err
	}
	head.OriginalTimes, l.originalTimes = l.originalTimes, false
	head.Annotated, l.annotated = l.annotated, false
	head.NeedsThreads, l.marked = l.marked, false
	l.open, l.ended, part.Head = nil, part, head
	l.counts.Streams++
	return l.added(0, len(stream)+rowOverhead)
}

// enter precedes each record and head.
func (l *Loader) enter(stream []byte) error {
	if l.open == nil {
		return l.mayCut(keys.StreamPrefix, stream)
	}
	return l.checkOpen(stream)
}

// checkOpen fails if another stream still lacks its head.
func (l *Loader) checkOpen(stream []byte) error {
	if l.open != nil && !bytes.Equal(l.open, stream) {
		return fmt.Errorf("stream %q has records, but no head", l.open)
	}
	return nil
}

// part returns the part of a stream in the pending request.
func (l *Loader) part(stream []byte) (*vipkvpb.LoadedStream, error) {
	if n := len(l.pending.Streams); n > 0 {
		last := l.pending.Streams[n-1]
		order := bytes.Compare(last.Name, stream)
		if order == 0 && last.Head == nil {
			return last, nil
		}
		if order >= 0 {
			if err := l.flush(); err != nil {
				return nil, err
			}
		}
	}
	part := &vipkvpb.LoadedStream{Name: stream}
	l.pending.Streams = append(l.pending.Streams, part)
	return part, nil
}

// partWithHead returns the part for a row that follows the head of its stream. Calls may overtake each other, so each such
// part has the head.
func (l *Loader) partWithHead(stream []byte, what string) (*vipkvpb.LoadedStream, error) {
	if l.open != nil || l.ended == nil || !bytes.Equal(l.ended.Name, stream) {
		return nil, fmt.Errorf("stream %q: %s does not follow its head", stream, what)
	}
	if n := len(l.pending.Streams); n == 0 || l.pending.Streams[n-1] != l.ended {
		l.ended = &vipkvpb.LoadedStream{Name: stream, Head: l.ended.Head}
		l.pending.Streams = append(l.pending.Streams, l.ended)
	}
	return l.ended, nil
}

// added counts a row with the given bytes of data and of its stream's name, and ends the request if it is full.
func (l *Loader) added(data, name int) error {
	l.counts.Bytes += uint64(data)
	if l.cost += data + name + rowOverhead; l.cost < l.requestBytes() {
		return nil
	}
	return l.flush()
}

// Finish waits until all rows are stored, and makes the tenant active. The tenant has no credential yet.
func (l *Loader) Finish(ctx context.Context) (*vipkvpb.Tenant, error) {
	if err := l.checkOpen(nil); err != nil {
		return nil, err
	}
	flushErr := l.cut(nil)
	if err := l.calls.Wait(); err != nil || flushErr != nil {
		return nil, cmp.Or(err, flushErr)
	}
	ctx = l.preferNewNode(ctx) // an older one would leave the marks
	return l.admin.FinishRestoreWith(ctx, &vipkvpb.FinishRestoreRequest{Name: l.tenant.Name, Id: l.tenant.Id, Access: l.access})
}

// Close ends the calls in flight. Without Finish, the tenant stays in the phase RESTORING.
func (l *Loader) Close() {
	l.cancel()
	l.span.memory.release()
	_ = l.calls.Wait() // Finish reports errors
}
