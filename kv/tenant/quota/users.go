package quota

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file shares a tenant's rate between its users (I5). A bucket in debt refuses the user who has taken the most.
// The others may overdraw it: the less they have taken, the further. So the heaviest user waits until the whole debt is
// paid, and a user who is alone has the whole rate.

const (
	// usersKept is the number of its heaviest users that an account remembers. It has room for as many others.
	usersKept = 64
	// userMemory is the time in which a user's recent units fall to 1/e.
	userMemory = 10 * time.Second
	// unitsForgotten is the amount of recent units and refusals below which a user is forgotten.
	unitsForgotten = 0.05
	// firstEstimateMax bounds the estimate for a user's first answer of a kind, as a part of the tenant's rate. Otherwise
	// one user's large answers would be held against the others.
	firstEstimateMax = 1.0 / 16
)

// user is what one user has recently taken on this node.
type user struct {
	id              string
	units, refusals float64
	// unseen is what the user may have taken before it got this entry. It only decides who is remembered, as in the
	// Space-Saving algorithm: a user with many small calls stays, even if others come and go with large ones.
	unseen     float64
	surcharges [answerKinds]int64 // as in account; -1: unknown
	unforeseen float64            // what its recent answers have cost beyond their estimates
}

// users has the heaviest users of one account, in bounded memory. The id "" stands for the application, that is, for all
// calls without a user. The zero value is empty, and stays so until a user calls.
type users struct {
	list   []user
	places map[string]int // in list
	unseen float64        // for new entries

	application, total float64    // recent units
	heaviest           float64    // the most units in list
	largest            [4]float64 // the highest prices of recent calls
	unforeseen         float64    // the most that one user has recently had
}

// userOf returns the user for whom a back end makes a request, or "".
func userOf(request any) string {
	if r, ok := request.(interface{ GetUser() string }); ok && len(r.GetUser()) <= mvcc.MaxUserBytes {
		return r.GetUser()
	}
	return ""
}

// find returns the entry of a user, or nil. It is valid until the next call of enter or decay.
func (s *users) find(id string) *user {
	if i, ok := s.places[id]; ok {
		return &s.list[i]
	}
	return nil
}

// enter is like find, but adds a missing entry.
func (s *users) enter(id string) *user {
	if u := s.find(id); u != nil {
		return u
	}
	if len(s.list) == 2*usersKept {
		slices.SortFunc(s.list, func(a, b user) int { return cmp.Compare(b.units+b.unseen, a.units+a.unseen) })
		s.unseen = s.list[usersKept].units + s.list[usersKept].unseen
		s.keep(s.list[:usersKept])
	} else if s.places == nil {
		s.places = map[string]int{}
	}
	id = strings.Clone(id) // it may share the memory of a request
	s.places[id] = len(s.list)
	s.list = append(s.list, user{id: id, unseen: s.unseen, surcharges: [answerKinds]int64{valueAnswer: -1, pageAnswer: -1}})
	return &s.list[len(s.list)-1]
}

func (s *users) keep(list []user) {
	s.list = list
	clear(s.places)
	for i := range list {
		s.places[list[i].id] = i
	}
	s.findHeaviest()
}

func (s *users) findHeaviest() {
	s.heaviest = 0
	for i := range s.list {
		s.heaviest = max(s.heaviest, s.list[i].units)
	}
}

// add counts units that a user has taken, or has got back if they are negative.
func (s *users) add(id string, units float64) {
	if units == 0 || id == "" && s.list == nil {
		return
	}
	s.total = max(s.total+units, 0)
	if id == "" {
		s.application = max(s.application+units, 0)
		return
	}
	u := s.enter(id)
	wasHeaviest := u.units == s.heaviest
	if u.units = max(u.units+units, 0); wasHeaviest && units < 0 {
		s.findHeaviest()
	}
	s.heaviest = max(s.heaviest, u.units)
	if units > s.largest[0] {
		s.largest[0] = units
		slices.Sort(s.largest[:])
	}
}

// answered notes the surcharge of a user's answer, and by how much its price has exceeded the estimate.
func (s *users) answered(id string, answer answerKind, surcharge, excess int64) {
	if u := s.find(id); u != nil {
		u.surcharges[answer], u.unforeseen = surcharge, max(u.unforeseen+float64(excess), 0)
		s.unforeseen = max(s.unforeseen, u.unforeseen)
	}
}

// depth returns the largest debt at which any user is served. It covers the debt that a few large calls leave, or one
// user's concurrent reads.
func (s *users) depth(b *bucket) float64 {
	if s.list == nil {
		return 0
	}
	var large float64
	for _, price := range s.largest {
		large += price
	}
	return b.pace()*burst.Seconds() + max(large, s.unforeseen)
}

// overdraft returns the debt up to which a user is served. The application works for many users, so it counts as
// light until it takes half of all units.
func (s *users) overdraft(id string, b *bucket) float64 {
	var own float64
	if u := s.find(id); u != nil {
		own = u.units
	} else if id == "" && 2*s.application > s.total {
		own = s.application
	}
	most := max(s.heaviest, s.application)
	if own >= most {
		return 0
	}
	return s.depth(b) * (1 - own/most)
}

// estimate returns the expected surcharge of a user's answer. ofTenant is that of the tenant's last such answer.
func (s *users) estimate(id string, answer answerKind, ofTenant int64, rate float64) int64 {
	if id == "" {
		return ofTenant
	} else if u := s.find(id); u != nil && u.surcharges[answer] >= 0 {
		return u.surcharges[answer]
	}
	return min(ofTenant, int64(rate*firstEstimateMax))
}

// crowd returns how many users like the heaviest one would take all units; see claims.shareFor.
func (s *users) crowd() float64 {
	if s.heaviest == 0 {
		return 0
	}
	return s.total / max(s.heaviest, s.application)
}

// decay lets time pass. Large calls are remembered while the bucket is in debt.
func (s *users) decay(seconds float64, inDebt bool) {
	if s.list == nil {
		return
	}
	left := math.Exp(-seconds / userMemory.Seconds())
	s.application, s.total, s.unseen, s.heaviest = s.application*left, s.total*left, s.unseen*left, s.heaviest*left
	if !inDebt {
		s.unforeseen *= left
		for i := range s.largest {
			s.largest[i] *= left
		}
	}
	for i := range s.list {
		u := &s.list[i]
		u.units, u.refusals, u.unseen, u.unforeseen = u.units*left, u.refusals*left, u.unseen*left, u.unforeseen*left
	}
	if active := slices.DeleteFunc(s.list, func(u user) bool { return u.units+u.refusals < unitsForgotten }); len(active) == 0 {
		*s = users{}
	} else if len(active) < len(s.list) {
		s.keep(active)
	}
}
