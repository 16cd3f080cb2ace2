package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/cmd/bench/chat"
)

// chatCell is an operation of the chat workload, with a number of callers.
type chatCell struct {
	name, title string
	do          func(*chat.Run, context.Context, *rand.Rand) error
	live        bool // all new messages are delivered meanwhile
	kind        cellKind
	callers     int
}

type cellKind int

const (
	singleCell  cellKind = iota // one kind of operation
	ageCell                     // a read of old messages, on VIPKV alone; only -only selects it
	curveCell                   // the mix, as a point of the curve
	restartCell                 // the mix after a restart
)

// The names of cells that are treated specially.
const (
	chatHeadline = "mix" // the point of the curve that has -callers; the report shows it first
)

// chatCells returns the cells in the order of their measurement. Reads come first, while all systems hold the same data.
func chatCells(callers int) []chatCell {
	cells := []chatCell{
		{"latest", "read the latest 50", (*chat.Run).Latest, false, singleCell, callers},
		{"history", "the latest 50 as a member", (*chat.Run).History, false, singleCell, callers},
		{"unread", "unread counts", (*chat.Run).Unread, false, singleCell, callers},
		{"previews", "an inbox with previews", (*chat.Run).Previews, false, ageCell, callers},
		{"older", "an older page of 50", (*chat.Run).Older, false, ageCell, callers},
	}
	for _, n := range slices.Compact(slices.Sorted(slices.Values([]int{1, 4, 16, 64, 256, 1024, callers}))) {
		name := fmt.Sprint("curve-", n)
		if n == callers {
			name = chatHeadline
		}
		cells = append(cells, chatCell{name, mixTitle, (*chat.Run).Mix, true, curveCell, n})
	}
	return append(cells,
		chatCell{"deliver", "send and deliver", (*chat.Run).Deliver, true, singleCell, callers},
		chatCell{"send", "send with a cursor", (*chat.Run).Send, false, singleCell, callers},
		chatCell{"restart", "chat after a restart", (*chat.Run).Mix, true, restartCell, callers})
}

const mixTitle = "chat: all together"

// curveOf returns those of the cells that are points of the curve.
func curveOf(cells []chatCell) []chatCell {
	return slices.DeleteFunc(slices.Clone(cells), func(c chatCell) bool { return c.kind != curveCell })
}

// appliesTo reports whether the cell is measured on the system with this name in the report.
func (c chatCell) appliesTo(system string) bool { return isVIPKV(system) || c.kind != ageCell }

// compacts reports whether the cell is a point of the curve whose windows must contain compactions. Fewer callers write too little.
func (c chatCell) compacts() bool {
	return c.name == chatHeadline || c.kind == curveCell && c.callers >= chatCallers
}

// length returns the length of the cell's windows for a value of -window.
func (c chatCell) length(window time.Duration) time.Duration {
	if c.compacts() {
		return window
	}
	return window / 2
}
