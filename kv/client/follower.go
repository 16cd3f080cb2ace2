package client

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// FollowerOptions limits how stale the reads of a FollowerReader may be.
type FollowerOptions struct {
	// MaxStaleness guarantees that a read sees every write that was acknowledged at least this long before the call. A
	// follower contacts its leader about once per MaxStaleness, or for every read if MaxStaleness is 0. Reads at an
	// explicit timestamp ignore MaxStaleness.
	MaxStaleness time.Duration
	// MinAt is the lowest timestamp to read at. To be sure to see a write, pass its Written.Version; the write may come
	// from another process. To avoid going back in time, pass the timestamp of an earlier read.
	MinAt uint64
}

// FollowerReader sends reads to followers, that is, to replicas other than a range's leader. This takes load off the
// leaders. With Options.Locality, it sends them to the nearest replica. Each read sees a consistent snapshot. A later
// read may see an older snapshot than an earlier read; use FollowerOptions.MinAt to prevent that. Safe for concurrent use.
type FollowerReader struct{ c Client }

// Followers returns a reader that uses c's connections. A reader is cheap, so callers may make a new one for each read.
func (c *Client) Followers(o FollowerOptions) *FollowerReader {
	r := &FollowerReader{*c}
	ms := min(max(o.MaxStaleness.Milliseconds(), 0), math.MaxUint32)
	r.c.follower = &vipkvpb.FollowerRead{MaxStalenessMs: uint32(ms), MinAt: o.MinAt}
	return r
}

// Get returns the value of key at a timestamp, or ErrNotFound. If the timestamp is 0, the follower chooses one. The
// second result is the timestamp that was used, even if the error is ErrNotFound.
func (r *FollowerReader) Get(ctx context.Context, key []byte, at uint64) (Item, uint64, error) {
	var res *vipkvpb.GetResponse
	req := &vipkvpb.GetRequest{Key: key, At: at, Follower: r.c.follower}
	err := r.c.do(ctx, call{name: "get", key: routingKey(key),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Get(ctx, req, opts...)
			return err
		}})
	if err != nil || !res.Found {
		return Item{}, res.GetAt(), cmp.Or(err, ErrNotFound)
	}
	item := Item{Key: key, Value: res.Value, Version: res.Version, Expires: fromMillis(res.ExpiresMs)}
	return item, res.At, nil
}

// BatchGet is like Client.BatchGet.
func (r *FollowerReader) BatchGet(
	ctx context.Context, keys [][]byte, at uint64,
) ([]Item, uint64, error) {
	return r.c.BatchGet(ctx, keys, at)
}

// Scan is like Client.Scan. All pages are requested from followers of the range that holds o.Start.
func (r *FollowerReader) Scan(ctx context.Context, o ScanOptions) iter.Seq2[Item, error] {
	return r.c.Scan(ctx, o)
}

// ScanPage is like Client.ScanPage.
func (r *FollowerReader) ScanPage(ctx context.Context, o ScanOptions) (ScanPage, error) {
	return r.c.ScanPage(ctx, o)
}

// followersFirst returns the endpoints of the range's replicas: a random follower, the other followers, the leader.
func (r *route) followersFirst(draw func(n int64) int64) []string {
	all := slices.DeleteFunc(slices.Clone(r.replicas), func(e string) bool { return e == r.leader })
	if len(all) > 1 {
		i := draw(int64(len(all)))
		all[0], all[i] = all[i], all[0]
	}
	return append(all, r.leader)
}
