package load

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
)

// Counts summarizes a history.
type Counts struct {
	OK, Unknown, Failed int
	Writes              int           // writes and appends that were acknowledged
	Longest             time.Duration // slowest operation
}

// Count counts the operations of a history.
func Count(ops []history.Op) (c Counts) {
	for i := range ops {
		o := &ops[i]
		c.Longest = max(c.Longest, time.Duration(o.Return-o.Invoke))
		switch o.Type {
		case history.OK:
			c.OK++
			if o.Writes() {
				c.Writes++
			}
		case history.Info:
			c.Unknown++
		case history.Fail:
			c.Failed++
		}
	}
	return c
}

func (c Counts) String() string {
	return fmt.Sprintf("%d ok (%d acknowledged writes), %d unknown, %d failed, longest %v",
		c.OK, c.Writes, c.Unknown, c.Failed, c.Longest.Round(time.Millisecond))
}
