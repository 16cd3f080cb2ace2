package coordinator

import (
	"context"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// ManyReads describes a read of items in many ranges, such as the heads of streams.
type ManyReads[T any] struct {
	// Key returns the replicated key that selects an item's range.
	Key func(T) []byte
	// Command returns the read of some items of one range.
	Command func([]T) (*mvcc.Command, error)
	// Take gets the response to a read. It may be called concurrently for different items.
	Take func([]T, *mvcc.Response)
	// TryAll, if set, makes one attempt at each of several reads, with one call to each store (route.Router.TryAll).
	TryAll func(context.Context, []*mvcc.Command) []*mvcc.Response
	// Along are other reads that join that attempt. TakeAlong gets the index and the response of each one that succeeds there.
	Along     []*mvcc.Command
	TakeAlong func(int, *mvcc.Response)
}

// Run reads the items. It first sends each store one call for all its ranges. A range that does not answer there, for
// example because it has split or has a new leader, then gets a command of its own.
func (m ManyReads[T]) Run(ctx context.Context, c *Coordinator, items []T) (err error) {
	if m.TryAll != nil {
		if items, err = m.try(ctx, c, items); err != nil || len(items) == 0 {
			return err
		}
	}
	return PerRangeParallel(ctx, c, items, m.Key, func(part []T) error {
		cmd, err := m.Command(part)
		if err != nil {
			return err
		}
		resp, err := c.cfg.Ranges.Send(ctx, cmd)
		if err == nil {
			m.Take(part, resp)
		}
		return err
	})
}

// try makes the first attempt, and returns the items that remain. With one command, there is no call to save.
func (m ManyReads[T]) try(ctx context.Context, c *Coordinator, items []T) (unanswered []T, err error) {
	parts, err := DivideByRange(ctx, c.cfg.Ranges, items, m.Key)
	if err != nil || len(parts)+len(m.Along) <= 1 {
		return items, err
	}
	commands := append(make([]*mvcc.Command, len(parts), len(parts)+len(m.Along)), m.Along...)
	for i, part := range parts {
		if commands[i], err = m.Command(part); err != nil {
			return nil, err
		}
	}
	for i, resp := range m.TryAll(ctx, commands) {
		switch {
		case i < len(parts) && resp == nil:
			unanswered = append(unanswered, parts[i]...)
		case i < len(parts):
			m.Take(parts[i], resp)
		case resp != nil:
			m.TakeAlong(i-len(parts), resp)
		}
	}
	return unanswered, nil
}
