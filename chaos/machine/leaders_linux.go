package machine

import (
	"context"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/kv/client"
)

const (
	// movePause is the time between two transfers of leadership.
	movePause = 200 * time.Millisecond
	// movedRanges is the number of ranges, at the end of the key space, whose leadership is transferred. These ranges
	// belong to the newest tenants, and so are under load.
	movedRanges = 4
)

// moveLeaders transfers the leadership of the system range and of the ranges under load, again and again.
func moveLeaders(ctx context.Context, in *injection) error {
	admin, err := in.c.Admin(ctx)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var mover sync.WaitGroup
	var moved int
	mover.Go(func() {
		for observe.Sleep(ctx, movePause) == nil {
			if in.moveLeader(ctx, admin) {
				moved++
			}
		}
	})
	in.hold()
	stop()
	mover.Wait()
	in.setEffect(moved > 0, "%d transfers of leadership", moved)
	return nil
}

// moveLeader picks a range and one of its replicas at random, and transfers leadership to that replica. It reports
// whether a transfer took place.
func (in *injection) moveLeader(ctx context.Context, admin *client.Admin) bool {
	ranges, err := observe.List(ctx, admin)
	if err != nil || len(ranges) == 0 {
		return false
	}
	ranges = append(ranges[:1], ranges[max(1, len(ranges)-movedRanges):]...) // 0: the system range
	r := ranges[in.r.IntN(len(ranges))]
	to := r.Replicas[in.r.IntN(len(r.Replicas))].StoreId
	return to != r.LeaderStore && admin.TransferLeader(ctx, r.Id, to) == nil
}
