package coordinator

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Ranges sends commands to ranges. The errors of Send are those of a route.Router.
type Ranges interface {
	Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error)
	Range(ctx context.Context, key []byte) (*internalpb.Descriptor, error)
}

// PerRange calls send for the items in each range, one range after the other in the order of their keys. It stops at
// the first error. key returns the replicated key of an item. If send returns mvcc.ErrMultiRange because the range was
// split meanwhile, PerRange divides these items among the new ranges and calls send again.
func PerRange[T any](
	ctx context.Context, ranges Ranges, items []T, key func(T) []byte, send func([]T) error,
) error {
	parts, err := DivideByRange(ctx, ranges, items, key)
	for i := 0; i < len(parts) && err == nil; i++ {
		err = sendPart(ctx, ranges, parts[i], key, send)
	}
	return err
}

// PerRangeParallel is like PerRange, but calls send for all ranges concurrently, also when it retries after a split. It
// waits for all calls and joins their errors.
func PerRangeParallel[T any](
	ctx context.Context, c *Coordinator, items []T, key func(T) []byte, send func([]T) error,
) error {
	parts, err := DivideByRange(ctx, c.cfg.Ranges, items, key)
	if err != nil {
		return err
	}
	errs, work := make([]error, len(parts)), make([]func(), len(parts))
	for i, part := range parts {
		work[i] = func() {
			if errs[i] = send(part); !errors.Is(errs[i], mvcc.ErrMultiRange) {
				return
			}
			if errs[i] = ctx.Err(); errs[i] == nil {
				errs[i] = PerRangeParallel(ctx, c, part, key, send)
			}
		}
	}
	wait.All(c.cfg.Wait, work...)
	return errors.Join(errs...)
}

// sendPart calls send for the items of one range, and divides them again if the range has split.
func sendPart[T any](
	ctx context.Context, ranges Ranges, part []T, key func(T) []byte, send func([]T) error,
) error {
	err := send(part)
	if errors.Is(err, mvcc.ErrMultiRange) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return PerRange(ctx, ranges, part, key, send)
	}
	return err
}

// DivideByRange divides items into parts, one for each range that holds some of their keys, in the order of the ranges.
// Within a part, items keep their original order.
func DivideByRange[T any](
	ctx context.Context, ranges Ranges, items []T, key func(T) []byte,
) (divided [][]T, err error) {
	type part struct {
		d     *internalpb.Descriptor
		items []T
	}
	var parts []*part // in the order of their starts
	find := func(start []byte) (at int, found bool) {
		return slices.BinarySearchFunc(parts, start, func(p *part, start []byte) int {
			return bytes.Compare(p.d.Start, start)
		})
	}
	for _, item := range items {
		k := key(item)
		at, found := find(k)
		if !found {
			at-- // the last part that starts before k
		}
		if at < 0 || !keys.Within(k, parts[at].d.Start, parts[at].d.End) {
			d, err := ranges.Range(ctx, k)
			if err != nil {
				return nil, err
			}
			if at, found = find(d.Start); !found || !keys.Within(k, parts[at].d.Start, parts[at].d.End) {
				parts = slices.Insert(parts, at, &part{d: d})
			}
		}
		parts[at].items = append(parts[at].items, item)
	}
	for _, p := range parts {
		divided = append(divided, p.items)
	}
	return divided, nil
}

// indexes returns the numbers from 0 to n-1.
func indexes(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}
