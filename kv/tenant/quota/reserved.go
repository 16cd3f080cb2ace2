package quota

import (
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A pool has counted a reservation once, but any node may get all of the tenant's load. So each node honours the whole
// reservation, until the tenant asks all nodes together for more. Then they divide it by their loads (I7).

// reservedRounds is the number of rounds for which a node keeps a part. While load moves, two nodes report it for up to two rounds.
const reservedRounds = 3

// load is an internalpb.ReservedLoad. A call needs precedence both where it arrives and where its commands run.
type load struct{ calls, commands float64 }

// reservation is one node's part of a tenant's reserved rate. The zero value has all of it.
type reservation struct {
	commands float64                       // their work since the last round
	rounds   [reservedRounds]reservedRound // the newest first
	awaited  bool                          // the Driver has not answered the newest round
}

type reservedRound struct {
	load
	ceded float64 // the fraction of the reservation that other nodes have
}

// held returns the largest part of the reserved rate that the node has had in the last rounds.
func (r *reservation) held(reserved float64) (part float64) {
	for _, round := range r.rounds {
		part = max(part, (1-round.ceded)*reserved)
	}
	return part
}

// hasJumped reports whether the load has suddenly outgrown the node's part. It has then probably left another node, which the
// Driver cannot know yet.
func (r *reservation) hasJumped(now load, reserved float64) bool {
	held := r.held(reserved)
	limit := load{held, held}
	for _, round := range r.rounds {
		limit = load{max(limit.calls, 2*round.calls), max(limit.commands, 2*round.commands)}
	}
	return now.calls > limit.calls || now.commands > limit.commands
}

// endRound takes the units of the round's calls, and reports whether the Driver must hear of the tenant.
func (r *reservation) endRound(calls, seconds, reserved float64) (report bool) {
	if reserved == 0 {
		*r = reservation{}
		return false
	}
	if r.awaited { // without a Driver, too much precedence is better than too little
		r.rounds[0].ceded = 0
	}
	last, now := r.rounds[0], load{calls / seconds, r.commands / seconds}
	if r.hasJumped(now, reserved) {
		last.ceded, r.rounds[0].ceded = 0, 0
	}
	copy(r.rounds[1:], r.rounds[:])
	r.rounds[0], r.commands, r.awaited = reservedRound{now, last.ceded}, 0, true
	return now != load{} || last.load != load{}
}

// adopt takes over the loads of all nodes, which include that of the newest round.
func (r *reservation) adopt(all *internalpb.ReservedLoad, reserved float64) {
	own := &r.rounds[0]
	if own.ceded, r.awaited = 0, false; own.load == (load{}) || max(all.GetCalls(), all.GetCommands()) <= reserved {
		return
	}
	fraction := func(own, all float64) float64 {
		if own == 0 {
			return 0
		}
		return own / max(own, all)
	}
	own.ceded = 1 - max(fraction(own.calls, all.Calls), fraction(own.commands, all.Commands))
}

// reservedLoad adds up the recent claims. A node that has failed is left out before its ranges have new leaders.
func (cs claims) reservedLoad(now time.Time) *internalpb.ReservedLoad {
	all := &internalpb.ReservedLoad{}
	for _, c := range cs {
		if now.Sub(c.at) < reportSpanMax {
			all.Calls, all.Commands = all.Calls+c.Reserved.GetCalls(), all.Commands+c.Reserved.GetCommands()
		}
	}
	return all
}

// reserved returns the account's reserved rate over the whole cluster.
func (a *account) reserved() float64 {
	if known := a.terms.Load(); known != nil {
		return float64(known.quota.GetReservedUnitsPerSecond())
	}
	return 0
}

// Reserved is like Weight for this node's part of the request units a second that a tenant has reserved. It returns 0 until the
// tenant's record has been read, and for a nil Limiter.
func (l *Limiter) Reserved(t proto.TenantID) float64 {
	reserved := float64(l.quotaOf(t).GetReservedUnitsPerSecond())
	if reserved == 0 {
		return 0
	}
	a, seconds := l.account(t), roundInterval.Seconds()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.reservation.hasJumped(load{float64(a.round.Units) / seconds, a.reservation.commands / seconds}, reserved) {
		return reserved
	}
	return a.reservation.held(reserved)
}

// CountCommand counts the work, in about request units, of a command that has run on this node. It does nothing for a nil Limiter.
func (l *Limiter) CountCommand(t proto.TenantID, work float64) {
	if l == nil {
		return
	}
	if found, ok := l.accounts.Load(t); ok && found.(*account).reserved() > 0 {
		a := found.(*account)
		a.mu.Lock()
		a.reservation.commands += work
		a.mu.Unlock()
	}
}
