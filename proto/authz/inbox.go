package authz

import "reflect"

// This file decides who may watch an inbox.

// WatchesConversation reports whether the watch of an inbox may show a stream to the principal.
func (p Principal) WatchesConversation(name []byte) bool {
	if p.policy == nil {
		return true
	}
	c := checker{policy: p.policy, user: p.User()}
	return c.asMember(read, name) || p.policy.permitted[read].contains(name) && p.policy.permitted[watch].contains(name)
}

// SameRights reports whether two principals of one credential may do the same. Comparing them with == is not enough, because
// a role is compiled anew each time that it is read.
func (p Principal) SameRights(o Principal) bool {
	return p.subject == o.subject && reflect.DeepEqual(p.policy, o.policy)
}

// watchInbox checks the start of the watch; see Principal.WatchesConversation for its changes.
func (c *checker) watchInbox(user string) {
	if c.actFor(user); !c.isMember() && (len(c.policy.permitted[read]) == 0 || len(c.policy.permitted[watch]) == 0) {
		c.refuse("watch an inbox, which needs the actions watch and read%s", c.subjectHint())
	}
}
