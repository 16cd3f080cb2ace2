package export

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
)

// A tenant may have millions of small streams, so an export reads the first pages of the next ones while it writes. A page
// has at least one record, of up to 1 MiB, which bounds the memory.
const (
	aheadStreams   = 64
	aheadPageBytes = 256 << 10
)

// opened is a stream with its first pages. A page that was not read, or whose read has failed, is nil.
type opened struct {
	client.NamedHead
	records *client.ReadPage
	members *client.MembersPage
}

// open reads the first pages of a stream. It ignores errors, because copyStream repeats such a read and knows what they mean.
func open(ctx context.Context, cl *client.Client, s client.NamedHead) opened {
	o := opened{NamedHead: s}
	if h := s.Head; h.FloorSeq <= h.LastSeq {
		first := client.ReadOptions{After: h.FloorSeq - 1, Before: h.LastSeq + 1, Limit: membersPage, MaxBytes: aheadPageBytes,
			Annotations: h.Annotated}
		if page, err := cl.Read(ctx, s.Name, first); err == nil {
			o.records = &page
		}
	}
	if s.Head.Members > 0 {
		if page, err := cl.MembersPage(ctx, s.Name, client.MembersOptions{Limit: membersPage, States: true}); err == nil {
			o.members = &page
		}
	}
	return o
}

// copyStreams copies all streams, in order. Its goroutines end before it returns.
func copyStreams(ctx context.Context, cl *client.Client, sink Sink) error {
	g, ctx := errgroup.WithContext(ctx)
	queue := make(chan chan opened, aheadStreams) // when it is full, the listing waits
	g.Go(func() error {
		defer close(queue)
		for s, err := range cl.Streams(ctx, "") {
			if err != nil {
				return fmt.Errorf("list the streams: %w", err)
			}
			next := make(chan opened, 1)
			select {
			case queue <- next:
			case <-ctx.Done():
				return ctx.Err()
			}
			g.Go(func() error {
				next <- open(ctx, cl, s)
				return nil
			})
		}
		return nil
	})
	g.Go(func() error {
		for next := range queue {
			s := <-next
			if err := copyStream(ctx, cl, s, sink); err != nil {
				return fmt.Errorf("stream %q: %w", s.Name, err)
			}
		}
		return nil
	})
	return g.Wait()
}

// orRead takes the page that was read ahead, or calls read if there is none.
func orRead[Page any](ahead **Page, read func() (Page, error)) (Page, error) {
	if page := *ahead; page != nil {
		*ahead = nil
		return *page, nil
	}
	return read()
}
