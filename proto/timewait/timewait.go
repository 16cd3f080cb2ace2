// Package timewait waits until this cluster's time has reached a timestamp of another cluster.
//
// Two clusters never have quite the same time: their clocks differ, and a new leader of the oracle begins a few seconds ahead.
// So work on another cluster's rows waits for a small difference, and refuses only a large one.
package timewait

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/wait"
)

// Max is the largest difference that Until waits for. The switch of a standby waits as long.
const Max = 10 * time.Second

// Until waits until now returns at least ts. If ts lies more than Max ahead, it returns that distance at once, and otherwise 0.
func Until(ctx context.Context, ts proto.Timestamp, now func(context.Context) (proto.Timestamp, error)) (left time.Duration, err error) {
	for {
		current, err := now(ctx)
		if err != nil || current >= ts {
			return 0, err
		}
		if left = time.UnixMilli(ts.Physical() + 1).Sub(time.UnixMilli(current.Physical())); left > Max {
			return left, nil
		}
		if err := (wait.Real{}).Sleep(ctx, left); err != nil {
			return 0, err
		}
	}
}
