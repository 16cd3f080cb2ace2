package shed

// A calm node starts every small read, so the caller may start one itself and report it later.

// CalmUntil returns until when calls for which MayPass holds need not Arrive: the next Tick, or 0 if room is getting short.
func (n *Node) CalmUntil(now float64) float64 {
	if n.Busy(now) || n.turns.waiting > 0 || !n.hasRoom(0.5) {
		return 0
	}
	return n.tickedAt + Tick
}

// MayPass reports whether the call is a small read with time to spare, whose client holds nothing back.
func (c *Call) MayPass() bool {
	return !c.Writes && !c.isLarge() && c.Unsent == 0 && c.Left >= neededMax
}

// Adopt replaces Arrive for a call that has started at the given time. The call is then Running.
func (n *Node) Adopt(started float64, c *Call) {
	c.tenant, c.at = n.tenant(c.Tenant), started
	n.start(started, c)
}
