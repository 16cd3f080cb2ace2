package workload

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/chaos/history"
)

const (
	circleRooms = 3 // the conversations of a circle
	circleUsers = 3
	// A circle is replaced after circleOpsFactor times Options.KeyOps acknowledged operations. It is replaced after
	// KeyOps of them if circleUnknownsMax changes of members had an unknown outcome, each of which leaves a membership
	// uncertain for good.
	circleOpsFactor   = 4
	circleKeyOps      = 150 // the default of Options.KeyOps
	circleUnknownsMax = 4
	sleeperOneIn      = 25 // of the syncs, one in this many is that of a user's second device
	syncWaitMs        = 200
	amendableMax      = 8 // edits and recalls choose among this many messages
)

// chat is the workload "conversations". Users join and leave conversations, send, edit and recall messages, react to them,
// mark them as read, and list their inboxes. Each user has two devices that follow only by Sync. One syncs often. The other sleeps
// for long, as both do once their circle has been replaced.
type chat struct {
	*base
	circles  []*circle // the last one is current
	drawn    int       // operations drawn so far
	lastSend history.Op
	sentAt   int // the value of drawn when lastSend ended
}

// circle is a few users with conversations of their own. It is replaced from time to time, which bounds the size of
// inboxes and the work of the checker.
type circle struct {
	name  string // the prefix of its conversations and users
	rooms [circleRooms]room
	// devices has the last sync of each device: first those that sync often, then the sleepers.
	devices       [2 * circleUsers]history.Op
	amendable     []history.Op // recent sends, with the Version of their last edit
	ops, unknowns int          // acknowledged operations; changes of members with an unknown outcome
	// used is true once a write was acknowledged. Until then the cluster's version may not allow conversations.
	used bool
}

// room is what the workload knows of a conversation.
type room struct {
	last uint64           // the highest known record number
	sent [circleUsers]int // each user's number of sends, from which its client ids come; so they collide with the others'
}

func newChat(o Options) Workload {
	w := &chat{base: newBase("conversations", o, 2*groupSize)}
	w.draw = w.drawOp
	w.addCircle()
	return w
}

func (w *chat) addCircle() {
	c := &circle{name: fmt.Sprintf("%s%d/", w.prefix, len(w.circles))}
	for i := range c.devices {
		c.devices[i] = w.op(history.Sync, fmt.Sprint(c.name, "device", i))
		c.devices[i].User = c.user(i % circleUsers)
	}
	w.circles = append(w.circles, c)
}

func (c *circle) room(i int) string { return fmt.Sprint(c.name, "room", i) }
func (c *circle) user(i int) string { return fmt.Sprint(c.name, "user", i) }

func (w *chat) drawOp(r *rand.Rand, slot int) history.Op {
	w.drawn++
	c := w.circles[len(w.circles)-1]
	if n := cmp.Or(w.KeyOps, circleKeyOps); c.ops >= circleOpsFactor*n || c.ops >= n && c.unknowns >= circleUnknownsMax {
		w.addCircle()
		c = w.circles[len(w.circles)-1]
	}
	i, user := min(r.IntN(circleRooms), r.IntN(circleRooms)), r.IntN(circleUsers) // favors low numbers
	room, op := &c.rooms[i], w.write(history.Send, c.room(i), slot)
	op.User = c.user(user)
	switch percent := r.IntN(100); {
	case percent < 22 || room.last == 0:
		if op.Kind = history.Join; percent < 8 && room.last > 0 {
			op.Kind = history.Leave
		}
		if room.last == 0 || r.IntN(3) == 0 { // a new conversation needs a record
			op.With = history.PartAppend
		}
	case percent < 32:
		op.Kind, op.Arg, op.Seq = history.MarkRead, "", room.last-r.Uint64N(min(room.last, 5))
	case percent < 37:
		op = w.op(history.Members, op.Key)
	case percent < 45:
		op = w.inbox(c, user)
	case percent < 60:
		op = w.sync(r, c, user)
	case percent < 68 && len(c.amendable) > 0:
		sent := c.amendable[r.IntN(len(c.amendable))]
		op.Kind, op.Key, op.User, op.Seq, op.Base = history.Edit, sent.Key, sent.User, sent.Seq, sent.Version
		if r.IntN(3) == 0 {
			op.Kind, op.Arg, op.Base = history.Recall, "", 0
		}
	case percent < 72 && w.lastSend.Key != "" && w.drawn-w.sentAt <= resendWithin:
		op.Key, op.User, op.Arg, op.Expect = w.lastSend.Key, w.lastSend.User, w.lastSend.Arg, w.lastSend.Expect
	case percent >= 97:
		op = w.op(history.Log, op.Key)
	case percent >= 90:
		if op.Kind, op.Seq = history.React, room.last-r.Uint64N(min(room.last, 3)); r.IntN(3) == 0 {
			op.Arg = ""
		}
	default:
		room.sent[user]++
		op.Expect = fmt.Sprint("m", room.sent[user])
	}
	return op
}

func (w *chat) inbox(c *circle, user int) history.Op {
	op := w.op(history.List, c.user(user))
	op.User = op.Key
	return op
}

// sync returns the next sync of one of a user's devices. A sleeper may belong to an earlier circle.
func (w *chat) sync(r *rand.Rand, c *circle, user int) history.Op {
	op := c.devices[user]
	if r.IntN(sleeperOneIn) == 0 {
		op = w.circles[r.IntN(len(w.circles))].devices[circleUsers+user]
	}
	if r.IntN(10) == 0 {
		op.WaitMs = syncWaitMs
	}
	return op
}

// Ended implements Workload.
func (w *chat) Ended(op *history.Op) {
	for _, c := range slices.Backward(w.circles) {
		if strings.HasPrefix(op.Key, c.name) {
			c.ended(op)
			break
		}
	}
	if op.Kind == history.Send && op.Type != history.Fail && op.Writes() {
		w.lastSend, w.sentAt = *op, w.drawn
	}
}

func (c *circle) ended(op *history.Op) {
	for i := range c.devices {
		// Two syncs of one device may overlap. Each leaves a copy that fits its position, so either can be continued.
		if d := &c.devices[i]; d.Key == op.Key {
			d.Views, d.Device = op.Views, op.Device
		} else if op.Kind == history.React && op.Type == history.OK { // the cluster's version allows annotations
			d.With = history.PartRead
		}
	}
	if op.Type == history.OK {
		c.ops++
	}
	if op.Type == history.Info && (op.Kind == history.Join || op.Kind == history.Leave) {
		c.unknowns++
	}
	if op.Type != history.OK || !op.Writes() {
		return
	}
	c.used = true
	for i := range c.rooms {
		if op.Key == c.room(i) {
			c.rooms[i].last = max(c.rooms[i].last, op.Seq)
		}
	}
	if op.Version != 0 && (op.Kind == history.Send || op.Kind == history.Edit) {
		same := func(sent history.Op) bool { return sent.Key == op.Key && sent.Seq == op.Seq }
		c.amendable = append(slices.DeleteFunc(c.amendable, same), *op)
		c.amendable = c.amendable[max(0, len(c.amendable)-amendableMax):]
	}
}

// Final implements Workload. It lists the members before and after the inboxes and the syncs. So these must agree with
// the members, even where the outcome of a change is unknown.
func (w *chat) Final() (ops []history.Op) {
	for _, c := range w.circles {
		if !c.used {
			continue
		}
		var members []history.Op
		for i := range c.rooms {
			ops, members = append(ops, w.op(history.Log, c.room(i))), append(members, w.op(history.Members, c.room(i)))
		}
		ops = append(ops, members...)
		for user := range circleUsers {
			ops = append(ops, w.inbox(c, user))
		}
		ops = slices.Concat(ops, c.devices[:], members)
	}
	return ops
}
