package member

// Reach returns the number of members in the address book, and the ids of those that have not answered this node's
// latest pings. It makes no call.
func (m *Member) Reach() (members int, unreached []uint64) {
	return len(m.peers.known()), m.links.unreached()
}
