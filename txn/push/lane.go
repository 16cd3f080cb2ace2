package push

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Lane has the subscriptions to one tenant's keys in one range, for one term and epoch. The zero value is ready to use.
type Lane struct {
	confirmed     proto.Timestamp // (I2)
	groups        []*Group
	subscriptions []*Subscription
}

// Group is a group of writes in flight.
type Group struct {
	floor proto.Timestamp // its own timestamps lie above this
}

// Idle reports whether the lane has no subscriptions.
func (l *Lane) Idle() bool { return len(l.subscriptions) == 0 }

// Begin registers a group that has not asked for its timestamps yet. Finish must follow.
func (l *Lane) Begin(g *Group) {
	g.floor = l.confirmed
	l.groups = append(l.groups, g)
}

// Stamp tells the least timestamp that a group has taken. The versions that it makes of intents may lie below that.
func (l *Lane) Stamp(g *Group, first proto.Timestamp) {
	g.floor = first - 1
	l.offer()
}

// Apply passes on the rows of a group whose entry was applied in the lane's term and epoch. sealer opens their values.
func (l *Lane) Apply(rows []mvcc.PushRow, sealer mvcc.Sealer) {
	for i := range rows {
		l.confirmed = max(l.confirmed, rows[i].At)
	}
	for _, s := range slices.Backward(l.subscriptions) { // End removes s
		if !s.add(rows, sealer) {
			s.End()
		}
	}
	l.offer()
}

// Finish removes a group. If it has written anything, Apply must have come first.
func (l *Lane) Finish(g *Group) {
	if i := slices.Index(l.groups, g); i >= 0 {
		l.groups = slices.Delete(l.groups, i, i+1)
		l.offer()
	}
}

// Close makes each subscription push what is resolved up to at, even without changes. at must satisfy I2.
func (l *Lane) Close(at proto.Timestamp) {
	l.confirmed = max(l.confirmed, at)
	for _, s := range l.subscriptions {
		if s.started && s.resolved() > s.from {
			s.list()
		}
	}
}

// Tick ends the subscriptions that the same intent has held back since the previous call. Its coordinator may have
// failed, and the subscriber's round will start the recovery.
func (l *Lane) Tick() {
	for _, s := range slices.Backward(l.subscriptions) {
		before := s.tickIntent
		if s.tickIntent = s.firstIntent(); s.started && before != 0 && before == s.tickIntent {
			s.End()
		}
	}
}

// End ends all subscriptions. Call it when the term or the epoch has changed, or the outcome of a group is unknown.
func (l *Lane) End() {
	for !l.Idle() {
		l.subscriptions[len(l.subscriptions)-1].End()
	}
}

// offer lists the subscriptions that hold a resolved row.
func (l *Lane) offer() {
	for _, s := range l.subscriptions {
		if s.started && !s.listed && len(s.rows) > 0 && s.oldestRow <= s.resolved() {
			s.list()
		}
	}
}

// resolved returns the timestamp at or below which only intents can still become versions.
func (l *Lane) resolved() proto.Timestamp {
	at := l.confirmed
	for _, g := range l.groups {
		at = min(at, g.floor)
	}
	return at
}
