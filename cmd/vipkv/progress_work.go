package main

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/proto/input"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// workText describes the progress of the cluster's long work, such as "25% of 1.0 GiB, 3m left".
func workText(p *vipkvpb.WorkProgress) string {
	return fmt.Sprintf("%d%% of %s%s", p.DoneBytes*100/max(p.TotalBytes, 1), size(p.TotalBytes), workLeftText(p.LeftMs))
}

// workLeftText returns the end of a line of progress, or nothing if the time is unknown.
func workLeftText(ms int64) string {
	left, unit := time.Duration(ms)*time.Millisecond, time.Second
	if left <= 0 {
		return ""
	}
	if left > 2*time.Minute {
		unit = time.Minute
	}
	return ", " + input.FormatDuration(max(unit, left.Round(unit))) + " left"
}

// withWork adds a field for work that is in progress.
func (o object) withWork(name string, p *vipkvpb.WorkProgress) object {
	if p != nil {
		o[name] = object{"done_bytes": p.DoneBytes, "total_bytes": p.TotalBytes, "left_ms": p.LeftMs}
	}
	return o
}
