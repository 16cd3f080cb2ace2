package export

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	barrierTTL = 5 * time.Minute // how long the barrier of a killed export stays
	pageItems  = 10_000
)

// Result describes a complete export.
type Result struct {
	Tenant string `json:"tenant,omitempty"` // see Header.Tenant
	Counts
}

// Tenant writes the tenant of cl to out. The keys are those of one moment, which a barrier holds. Each stream is read
// up to the record that was its last when the export came to it.
func Tenant(ctx context.Context, cl *client.Client, out io.Writer) (Result, error) {
	use, err := cl.Quota(ctx)
	if err != nil && status.Code(err) != codes.Unimplemented { // an older cluster does not tell a tenant its name
		return Result{}, fmt.Errorf("ask for the tenant's name: %w", err)
	}
	name := use.GetTenant()
	version, err := versionFor(ctx, cl)
	if err != nil {
		return Result{}, err
	}
	eras, err := erasOf(ctx, cl)
	if err != nil {
		return Result{}, err
	}
	at, err := cl.Begin(ctx)
	if err != nil {
		return Result{}, err
	}
	w, err := NewWriter(out, version, name, at, eras...)
	if err != nil {
		return Result{}, err
	}
	if err := withBarrier(ctx, cl, at, func(ctx context.Context) error { return copyKeys(ctx, cl, at, w) }); err != nil {
		return Result{}, err
	}
	if err := copyStreams(ctx, cl, w); err != nil {
		return Result{}, err
	}
	if now, err := erasOf(ctx, cl); err != nil {
		return Result{}, err
	} else if len(now) > 0 && len(eras) > 0 && !now[len(now)-1].is(eras[len(eras)-1]) {
		return Result{}, errors.New("the tenant was promoted or replaced during the export; repeat it")
	}
	counts, err := w.End()
	return Result{name, counts}, err
}

func erasOf(ctx context.Context, cl *client.Client) (eras []Era, _ error) {
	all, err := cl.Eras(ctx)
	if err != nil && status.Code(err) != codes.Unimplemented {
		return nil, fmt.Errorf("ask for the tenant's eras: %w", err)
	}
	for _, e := range all {
		eras = append(eras, eraOf(e))
	}
	return eras, nil
}

// withBarrier runs f, and renews a barrier meanwhile. A read-only role may set no barrier. f then runs without one, and
// its reads fail if they outlast the tenant's history.
func withBarrier(ctx context.Context, cl *client.Client, at uint64, f func(context.Context) error) error {
	owner := "export-" + rand.Text()[:8]
	if err := cl.SetBarrier(ctx, owner, at, barrierTTL); status.Code(err) == codes.PermissionDenied {
		err := f(ctx)
		if _, tooSlow := errors.AsType[*rpcerr.BelowSafePointError](err); tooSlow {
			return fmt.Errorf("%w; this credential may not set a barrier, so give the tenant a longer history "+
				"(vipkv tenant set --history), or use a credential that may write all keys", err)
		}
		return err
	} else if err != nil {
		return fmt.Errorf("set a barrier: %w", err)
	}
	defer func() { _ = cl.ReleaseBarrier(context.WithoutCancel(ctx), owner, at) }() // or else it expires
	renewing, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error {
		for (wait.Real{}).Sleep(renewing, barrierTTL/5) == nil {
			_ = cl.SetBarrier(renewing, owner, at, barrierTTL) // if the barrier ends too soon, the reads fail
		}
		return nil
	})
	g.Go(func() error {
		defer stop()
		return f(ctx)
	})
	return g.Wait()
}

func copyKeys(ctx context.Context, cl *client.Client, at uint64, sink Sink) error {
	for item, err := range cl.Scan(ctx, client.ScanOptions{At: at, PageItems: pageItems}) {
		if err != nil {
			return fmt.Errorf("read the keys: %w", err)
		}
		row := &vipkvpb.Item{Key: item.Key, Value: item.Value, Version: item.Version}
		if !item.Expires.IsZero() {
			row.ExpiresMs = item.Expires.UnixMilli()
		}
		if err := sink.Key(row); err != nil {
			return err
		}
	}
	return nil
}

// copyStream copies a stream's records, head, annotations and members. If the stream is truncated or deleted before a record was
// copied, it begins again with the new head.
func copyStream(ctx context.Context, cl *client.Client, s opened, sink Sink) error {
	name, head := s.Name, s.Head
	var last *client.ReadPage
	for next := head.FloorSeq; head.Exists && next <= head.LastSeq; {
		page, err := orRead(&s.records, func() (client.ReadPage, error) {
			return cl.Read(ctx, name, client.ReadOptions{After: next - 1, Before: head.LastSeq + 1, Limit: pageItems, Annotations: head.Annotated})
		})
		if _, truncated := errors.AsType[*rpcerr.BelowFloorError](err); err != nil && !truncated {
			return err
		}
		if len(page.Records) == 0 || page.Records[0].Seq != next || !bytes.Equal(page.Head.Epoch, head.Epoch) {
			before := head
			if head, err = cl.Head(ctx, name); err != nil {
				return err
			}
			if next > before.FloorSeq || head.FloorSeq == before.FloorSeq && bytes.Equal(head.Epoch, before.Epoch) {
				return fmt.Errorf("record %d was truncated or deleted while the stream was read: export again", next)
			}
			next, s.members = head.FloorSeq, nil
			continue
		}
		last = &page
		for _, r := range page.Records {
			rec := &vipkvpb.Record{Seq: r.Seq, ClientId: r.ClientID, Sender: r.Sender, Body: r.Body, Version: r.Version,
				State: vipkvpb.RecordState(r.State), AppendedVersion: r.AppendedVersion, Annotations: annotationsOf(r),
				Labels: label.Set(r.Labels), Quiet: r.Quiet}
			if !r.OriginalTime.IsZero() {
				rec.TimeMs = r.OriginalTime.UnixMilli()
			}
			if err := sink.Record([]byte(name), rec); err != nil {
				return err
			}
			next++
		}
	}
	if !head.Exists {
		return nil
	}
	err := sink.Head([]byte(name), &vipkvpb.HeadResponse{FloorSeq: head.FloorSeq, LastSeq: head.LastSeq,
		LastVersion: head.LastVersion, KeepMs: head.Keep.Milliseconds(), KeepSet: head.KeepSet})
	if err == nil {
		err = copyAnnotation(ctx, cl, name, head, last, sink)
	}
	if err != nil {
		return err
	}
	return copyMembers(ctx, cl, name, head, s.members, sink)
}
