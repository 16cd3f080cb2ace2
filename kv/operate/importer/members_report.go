package importer

import (
	"cmp"
	"slices"
)

const membershipsListedMax = 10_000

// Membership names a user in a conversation. Without a user, it stands for the whole conversation.
type Membership struct {
	Tenant       string `json:"tenant"`
	Conversation string `json:"conversation"`
	User         string `json:"user,omitempty"`
}

// Memberships counts users in conversations, and lists up to 10,000 of them in order.
type Memberships struct {
	Count int          `json:"count"`
	List  []Membership `json:"list"`
}

func (l Memberships) sorted() Memberships {
	slices.SortFunc(l.List, func(a, b Membership) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Conversation, b.Conversation), cmp.Compare(a.User, b.User))
	})
	return l
}

// report adds users of the conversation to one of the lists of s.shared.
func (s *stream) report(l *Memberships, users ...string) {
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	for _, user := range users {
		if l.Count++; len(l.List) < membershipsListedMax {
			l.List = append(l.List, Membership{s.tenant, s.name, user})
		}
	}
}
