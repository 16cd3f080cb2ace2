package importer

import "cmp"

// Example is a place at which to look at the result of an import: a large conversation, if possible one with members.
type Example struct {
	Tenant       string `json:"tenant"`
	Conversation string `json:"conversation"`
	User         string `json:"user,omitempty"` // one of its members

	messages  uint64
	hasMember int // 2: User is the preferred one; 1: another one; 0: none
}

// offerExample proposes a finished stream as Summary.Example. The choice does not depend on the order of the offers.
func (s *stream) offerExample(member string, preferred bool) {
	if s.deleted {
		return
	}
	e := Example{s.tenant, s.name, member, s.position, 0}
	if preferred {
		e.hasMember = 2
	} else if member != "" {
		e.hasMember = 1
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	if best := &s.shared.example; cmp.Or(cmp.Compare(e.hasMember, best.hasMember), cmp.Compare(e.messages, best.messages),
		cmp.Compare(best.Tenant, e.Tenant), cmp.Compare(best.Conversation, e.Conversation)) > 0 {
		*best = e
	}
}
