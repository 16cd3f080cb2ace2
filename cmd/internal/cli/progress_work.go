package cli

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// WorkText describes the progress of the cluster's long work, such as "25% of 1.0 GiB, 3m left".
func WorkText(p *vipkvpb.WorkProgress) string {
	return fmt.Sprintf("%d%% of %s%s", p.DoneBytes*100/max(p.TotalBytes, 1), Size(p.TotalBytes), WorkLeftText(p.LeftMs))
}

// WorkLeftText returns the end of a line of progress, or nothing if the time is unknown.
func WorkLeftText(ms int64) string {
	left, unit := time.Duration(ms)*time.Millisecond, time.Second
	if left <= 0 {
		return ""
	}
	if left > 2*time.Minute {
		unit = time.Minute
	}
	return ", " + input.FormatDuration(max(unit, left.Round(unit))) + " left"
}

// WithWork adds a field for work that is in progress.
func (o Object) WithWork(name string, p *vipkvpb.WorkProgress) Object {
	if p != nil {
		o[name] = Object{"done_bytes": p.DoneBytes, "total_bytes": p.TotalBytes, "left_ms": p.LeftMs}
	}
	return o
}
