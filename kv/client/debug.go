package client

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Versions is for debugging. It returns one page of a key's stored versions and, if a transaction has locked the key,
// that lock. The page has only versions older than the timestamp `before`, or starts with the newest version if
// `before` is 0. The page contains no values; use GetAt to read them.
func (c *Client) Versions(
	ctx context.Context, key []byte, before uint64,
) (res *vipkvpb.VersionsResponse, err error) {
	req := &vipkvpb.VersionsRequest{Key: key, Before: before}
	err = c.do(ctx, call{name: "list versions", key: routingKey(key),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Versions(ctx, req, opts...)
			return err
		}})
	return res, err
}

// Locks is for debugging. It returns the keys and streams that transactions have locked, reading one range after the
// other, so the result is not a snapshot. The iteration ends after the first error.
func (c *Client) Locks(ctx context.Context) iter.Seq2[*vipkvpb.Lock, error] {
	return func(yield func(*vipkvpb.Lock, error) bool) {
		for page, err := range c.lockPages(ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			for _, lock := range page.Locks {
				if !yield(lock, nil) {
					return
				}
			}
		}
	}
}

// Turns is for debugging. It returns the transactions whose turns block other writes (see Txn), the longest first. If a turn
// lies on several nodes, each of its figures is the highest that a node reports.
func (c *Client) Turns(ctx context.Context) ([]*vipkvpb.HeldTurn, error) {
	var turns []*vipkvpb.HeldTurn
	byOwner := map[string]*vipkvpb.HeldTurn{}
	for page, err := range c.lockPages(ctx) {
		if err != nil {
			return nil, err
		}
		for _, t := range page.Turns {
			if first := byOwner[string(t.Owner)]; first != nil {
				first.HeldMs, first.BlockedWrites = max(first.HeldMs, t.HeldMs), max(first.BlockedWrites, t.BlockedWrites)
			} else {
				byOwner[string(t.Owner)], turns = t, append(turns, t)
			}
		}
	}
	slices.SortStableFunc(turns, func(a, b *vipkvpb.HeldTurn) int { return cmp.Compare(b.HeldMs, a.HeldMs) })
	return turns, nil
}

func (c *Client) lockPages(ctx context.Context) iter.Seq2[*vipkvpb.LocksResponse, error] {
	return func(yield func(*vipkvpb.LocksResponse, error) bool) {
		for res := (*vipkvpb.LocksResponse)(nil); res == nil || len(res.ResumeToken) > 0; {
			req := &vipkvpb.LocksRequest{ResumeToken: res.GetResumeToken()}
			err := c.do(ctx, call{name: "list locks",
				invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
					res, err = vipkvpb.NewKVClient(conn).Locks(ctx, req, opts...)
					return err
				}})
			if !yield(res, err) || err != nil {
				return
			}
		}
	}
}
