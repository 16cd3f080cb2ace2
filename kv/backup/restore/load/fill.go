package load

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/timewait"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	callsPerSpan = 4
	// A request with less than this share of Config.SpanBytes is not worth a file.
	tablesPerSpanMax = 32
	// prepareEvery is how often a span that is being sent asks for its leader.
	prepareEvery = time.Second
	// A span asks every scatterPoll whether its range has moved, for at most scatterWaitMax.
	scatterPoll, scatterWaitMax = 200 * time.Millisecond, 20 * time.Second
	// aheadPauseMin is the first pause before a request with versions that lie ahead is repeated.
	aheadPauseMin = 50 * time.Millisecond
)

// fill stores one span.
type fill struct {
	*Loader
	span   *span
	digest []byte
	// place is the latest answer about the span's range. It is nil if the span gets no range of its own.
	place    *vipkvpb.PrepareLoadResponse
	prepared time.Time
	tables   bool // some rows were offered as a table
}

// store gives a span its range, sends its rows, compares their replicas, and marks it as loaded.
func (l *Loader) store(ctx context.Context, s *span) error {
	defer s.memory.release()
	f := &fill{Loader: l, span: s}
	small := s.cost < l.share.Pool.cfg.SpanBytes/2
	if s.number == 0 && small { // small tenants share ranges
		return f.send(ctx)
	}
	f.digest = s.digest()
	if err := f.prepare(ctx, &vipkvpb.PrepareLoadRequest{Start: s.start, End: s.end, Digest: f.digest}); err != nil {
		return err
	}
	if s.after != nil {
		select {
		case <-s.after:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if f.place.GetLoaded() {
		l.stored.Add(int64(s.cost))
		l.share.Pool.sentBytes.Add(uint64(s.cost))
		l.skipped.Add(1)
		return nil
	}
	if err := f.scatter(ctx); err != nil {
		return err
	}
	turn, err := l.share.Pool.fills.acquire(ctx, l.share.Rank, 1)
	if err != nil {
		return err
	}
	if err = f.send(ctx); err == nil && f.tables {
		err = f.compare(ctx, turn)
	}
	// The tenant's keys do not protect a mark, and the few rows of a last span could be guessed from their digest.
	if turn.release(); err != nil || f.place == nil || small {
		return err
	}
	return l.onNewNode(ctx, func(ctx context.Context) error {
		return l.admin.MarkLoaded(ctx, &vipkvpb.MarkLoadedRequest{TenantId: l.tenant.Id, Digest: f.digest})
	})
}

func (f *fill) prepare(ctx context.Context, req *vipkvpb.PrepareLoadRequest) error {
	req.TenantId, req.Key = f.tenant.Id, f.span.first
	req.Scatter = f.span.start != nil && f.span.end != nil // otherwise other spans use the range
	return f.onNewNode(ctx, func(ctx context.Context) (err error) {
		f.place, err = f.admin.PrepareLoad(ctx, req)
		f.prepared = time.Now()
		return err
	})
}

// scatter waits until the span's empty range has its final nodes. A new range lies on the nodes of the one from which it was split,
// so these would store all rows, and then copy most of them to the others.
func (f *fill) scatter(ctx context.Context) error {
	for began := time.Now(); f.place.GetScattering() && time.Since(began) < scatterWaitMax; {
		if err := (wait.Real{}).Sleep(ctx, scatterPoll); err != nil {
			return err
		}
		if err := f.prepare(ctx, &vipkvpb.PrepareLoadRequest{}); err != nil {
			return err
		}
	}
	return nil
}

// send passes the rows to the leader of their range, and frees their memory as it goes.
func (f *fill) send(ctx context.Context) error {
	calls, working := errgroup.WithContext(ctx)
	calls.SetLimit(callsPerSpan)
	var sent atomic.Int64
	for i, r := range f.span.requests {
		err := context.Cause(working)
		if err == nil && f.place != nil && time.Since(f.prepared) > prepareEvery {
			err = f.prepare(working, &vipkvpb.PrepareLoadRequest{})
		}
		if err != nil {
			return cmp.Or(calls.Wait(), err)
		}
		f.span.requests[i] = request{}
		leader := f.share.Pool.nodes.AddressOf(working, f.place.GetLeaderStore())
		// A few logged rows between the tables would make a compaction rewrite them all.
		asTable := f.place.GetTakesTables() && (f.tables && i == len(f.span.requests)-1 || r.cost >= f.share.Pool.cfg.SpanBytes/tablesPerSpanMax)
		f.tables = f.tables || asTable
		calls.Go(func() error {
			err := f.sendTo(working, leader, r, asTable)
			f.span.memory.shrink(f.span.bytes - int(sent.Add(int64(len(r.encoded)))))
			return err
		})
	}
	return calls.Wait()
}

// sendTo sends a request to a node, or to any node if the address is empty.
func (l *Loader) sendTo(ctx context.Context, address string, r request, asTable bool) error {
	if address == "" {
		address = l.share.nextNode(ctx)
	}
	return l.share.onNode(ctx, l.share.Pool.reached(address), r.cost, func(ctx context.Context) error {
		total := l.share.Pool.sentBytes.Add(uint64(r.cost))
		_, err := Patiently(ctx, l.began, func() (int, error) { return l.sendOnTime(ctx, r.message(asTable, total)) })
		if err == nil {
			l.stored.Add(int64(r.cost))
		}
		return err
	})
}

// sendOnTime repeats a request during the first seconds of a load while its versions lie ahead. They may be another cluster's, or
// the tenant's creation time, which is only one node's estimate of the cluster's time.
func (l *Loader) sendOnTime(ctx context.Context, req *vipkvpb.LoadRequest) (written int, err error) {
	for {
		written, err = l.admin.Load(ctx, req)
		age := time.Since(l.began)
		if !IsAhead(err) || age > timewait.Max || (wait.Real{}).Sleep(ctx, max(aheadPauseMin, age/10)) != nil {
			return written, err
		}
	}
}

// IsAhead reports whether a load was refused because a row's version lies ahead of the cluster's time.
func IsAhead(err error) bool {
	invalid, ok := errors.AsType[*rpcerr.InvalidArgumentError](err)
	return ok && invalid.Field == "version"
}

// onNewNode makes a call that nodes of 0.6.0 lack. If it reaches no newer node, it records that for Unprepared and returns nil,
// because a load is complete without such calls.
func (l *Loader) onNewNode(ctx context.Context, call func(context.Context) error) error {
	_, err := Patiently(ctx, l.began, func() (struct{}, error) { return struct{}{}, call(l.preferNewNode(ctx)) })
	if status.Code(err) == codes.Unimplemented {
		l.unprepared.Store(true)
		return nil
	}
	return err
}

// preferNewNode keeps calls away from nodes of 0.6.0, if the cluster has any.
func (l *Loader) preferNewNode(ctx context.Context) context.Context {
	var newer []string
	live := l.share.Pool.nodes.Live(ctx)
	for _, node := range live {
		if version.Of(node.NewestVersion) >= version.Guarantees {
			newer = append(newer, node.ClientAddress)
		}
	}
	for _, address := range newer {
		if len(newer) < len(live) && l.admin.Connected(address) {
			return client.PreferNode(ctx, address)
		}
	}
	return ctx
}
