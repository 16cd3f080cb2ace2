// Package load fills a new tenant with existing keys and streams, as a client with the admin credential. Restores,
// clones, imports of exports and migrations use it.
//
// The tenant serves nobody until Finish. Rows that it has already are skipped, so an interrupted load is completed by
// repeating it with the same origin.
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
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The calls in flight must leave room in the 8 MiB that a node has for the requests of administrators.
const (
	requestBytes = 512 << 10 // a request is sent once its rows cost this much
	rowOverhead  = 64
	callsMax     = 4
)

// Counts says how much was passed to a Loader.
type Counts struct {
	Keys, Streams, Records, Members, Annotations uint64
	Bytes                                        uint64 // of keys, values, client ids, bodies, users, members' data and annotations
}

// Loader fills one tenant. It is not safe for concurrent use. It keeps the rows that it gets, so the caller must not
// change them afterwards. Rows in key order, the plain keys first, load fastest.
type Loader struct {
	admin  *client.Admin
	tenant *vipkvpb.Tenant
	access []byte // see Settings

	calls   *errgroup.Group
	send    func(*vipkvpb.LoadRequest) error // starts a call, or returns the error of an earlier one
	cancel  context.CancelFunc
	written atomic.Uint64

	requireConversations, requireOriginalTimes, requireAnnotations func() error // see gateCheck
	originalTimes, annotated                                       bool         // the open stream has such a record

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
	t, err := admin.BeginRestore(ctx, req)
	if err != nil {
		return nil, err
	}
	l := &Loader{admin: admin, tenant: t, access: s.Access, pending: &vipkvpb.LoadRequest{TenantId: t.Id}}
	if !l.Finished() {
		if err := s.apply(ctx, admin, t.Name); err != nil {
			return nil, err
		}
	}
	ctx, l.cancel = context.WithCancel(ctx)
	l.calls, ctx = errgroup.WithContext(ctx)
	l.calls.SetLimit(callsMax)
	l.requireConversations = gateCheck(ctx, admin, version.Members, "a conversation")
	l.requireOriginalTimes = gateCheck(ctx, admin, version.Push, "records with original times")
	l.requireAnnotations = gateCheck(ctx, admin, version.Annotations, "annotations")
	began := time.Now()
	l.send = func(req *vipkvpb.LoadRequest) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		l.calls.Go(func() error {
			n, err := Patiently(ctx, began, func() (int, error) { return admin.Load(ctx, req) })
			l.written.Add(uint64(n))
			return err
		})
		return nil
	}
	return l, nil
}

// Tenant returns the tenant as Begin found it.
func (l *Loader) Tenant() *vipkvpb.Tenant { return l.tenant }

// Finished reports whether an earlier load has completed the tenant. It then takes no rows.
func (l *Loader) Finished() bool { return l.tenant.Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING }

// Counts returns how much was passed to the Loader so far.
func (l *Loader) Counts() Counts { return l.counts }

// Written returns the number of keys, records, heads, members and annotations that the cluster has written, and not skipped.
func (l *Loader) Written() uint64 { return l.written.Load() }

// Key loads a plain key. Each key may be passed once.
func (l *Loader) Key(item *vipkvpb.Item) error {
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
	if err := l.checkOpen(stream); err != nil {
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
	return l.added(len(rec.ClientId)+len(rec.Sender)+len(rec.Body), len(stream))
}

// Head ends a stream. The stream's records must have been those from the head's floor to its last number.
func (l *Loader) Head(stream []byte, head *vipkvpb.HeadResponse) error {
	switch err := l.checkOpen(stream); {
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
	l.open, l.ended, part.Head = nil, part, head
	l.counts.Streams++
	return l.added(0, len(stream)+rowOverhead)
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

// added counts a row with the given bytes of data and of its stream's name, and sends the request if it is full.
func (l *Loader) added(data, name int) error {
	l.counts.Bytes += uint64(data)
	if l.cost += data + name + rowOverhead; l.cost < requestBytes {
		return nil
	}
	return l.flush()
}

func (l *Loader) flush() error {
	if l.cost == 0 {
		return nil
	}
	req := l.pending
	l.pending, l.cost = &vipkvpb.LoadRequest{TenantId: l.tenant.Id}, 0
	return l.send(req)
}

// Finish waits until all rows are stored, and makes the tenant active. The tenant has no credential yet.
func (l *Loader) Finish(ctx context.Context) (*vipkvpb.Tenant, error) {
	if err := l.checkOpen(nil); err != nil {
		return nil, err
	}
	flushErr := l.flush()
	if err := l.calls.Wait(); err != nil || flushErr != nil {
		return nil, cmp.Or(err, flushErr)
	}
	return l.admin.FinishRestoreWith(ctx, &vipkvpb.FinishRestoreRequest{Name: l.tenant.Name, Id: l.tenant.Id, Access: l.access})
}

// Close ends the calls in flight. Without Finish, the tenant stays in the phase RESTORING.
func (l *Loader) Close() {
	l.cancel()
	_ = l.calls.Wait() // Finish reports errors
}
