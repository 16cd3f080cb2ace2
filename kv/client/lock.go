package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	locksMax = 100
	// releaseTime bounds the release of locks. After this time the locks have expired anyway.
	releaseTime = time.Second
)

// locks are the advisory locks of one transaction.
type locks struct {
	c     *Client
	owner RequestID // the same in all attempts, because the oldest owner gets a lock first
	keys  [][]byte  // sorted, so that transactions cannot wait for each other in a cycle
	asked int       // the locks on keys[:asked] were requested and may be held
}

func (c *Client) newLocks(ctx context.Context, names [][]byte) (l *locks, err error) {
	if len(names) > locksMax {
		return nil, rpcerr.TooLarge("number of locks", len(names), locksMax)
	}
	l = &locks{c: c, keys: slices.SortedFunc(slices.Values(names), bytes.Compare)}
	if len(names) > 0 {
		l.owner, err = c.NewRequestID(ctx)
	}
	return l, err
}

// take waits for all locks. The caller must call release, also after an error.
func (l *locks) take(ctx context.Context) error {
	waiting, began := *l.c, l.c.opts.World.Now()
	waiting.gate = l.c.lockGate
	for i := 0; i < len(l.keys); {
		l.asked = i + 1
		held, err := waiting.lock(ctx, &vipkvpb.LockRequest{Key: l.keys[i], Owner: requestID(l.owner)})
		switch {
		case err != nil:
			return err
		case held:
			i++
		case l.c.opts.World.Now().Sub(began) >= l.c.opts.Timeout:
			return fmt.Errorf("lock: %w", rpcerr.Throttled("other transactions have the key", releaseTime))
		}
	}
	return nil
}

// release releases the locks, as a best effort, even if the caller's context has ended.
func (l *locks) release(ctx context.Context) {
	if l.asked == 0 {
		return
	}
	ctx, cancel := l.c.opts.World.Wait.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer cancel()
	for _, key := range l.keys[:l.asked] {
		_, _ = l.c.lock(ctx, &vipkvpb.LockRequest{Key: key, Owner: requestID(l.owner), Release: true})
	}
	l.asked = 0
}

func (c *Client) lock(ctx context.Context, req *vipkvpb.LockRequest) (held bool, err error) {
	err = c.do(ctx, call{name: "lock", key: routeOfKey(req.Key),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) error {
			res, err := vipkvpb.NewKVClient(conn).Lock(ctx, req, opts...)
			held = res.GetHeld()
			return err
		}})
	return held, err
}
