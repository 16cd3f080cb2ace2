package history

import (
	"fmt"
	"time"
)

// Counts summarizes operations.
type Counts struct {
	OK      int           `json:"ok"`
	Failed  int           `json:"fail"`
	Unknown int           `json:"info"`
	Writes  int           `json:"-"` // acknowledged operations that changed data
	Longest time.Duration `json:"-"` // duration of the slowest operation
}

// CountAll counts the operations of a history.
func CountAll(ops []Op) (c Counts) {
	for i := range ops {
		c.Add(&ops[i])
	}
	return c
}

// Add counts one operation.
func (c *Counts) Add(o *Op) {
	c.Longest = max(c.Longest, time.Duration(o.Return-o.Invoke))
	switch o.Type {
	case OK:
		c.OK++
		if o.Writes() {
			c.Writes++
		}
	case Info:
		c.Unknown++
	case Fail:
		c.Failed++
	}
}

// All returns the number of operations.
func (c Counts) All() int { return c.OK + c.Failed + c.Unknown }

func (c Counts) String() string {
	return fmt.Sprintf("%d ok (%d acknowledged writes), %d unknown, %d failed, longest %v",
		c.OK, c.Writes, c.Unknown, c.Failed, c.Longest.Round(time.Millisecond))
}
