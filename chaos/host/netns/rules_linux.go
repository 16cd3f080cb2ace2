package netns

// Set sets the rule for packets from one host to another.
func (n *Network) Set(from, to Host, l Link) {
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	n.router.mu.links[pair{from, to}] = l
}

// SetAll sets the rule for all directions between all hosts.
func (n *Network) SetAll(l Link) {
	for _, a := range n.hosts {
		for _, b := range n.hosts {
			if a != b {
				n.Set(a, b, l)
			}
		}
	}
}

// HealAll removes all rules. Packets that are already delayed still arrive late.
func (n *Network) HealAll() { n.SetAll(Link{}) }

// Cut drops all packets from one host to another, but not those in the other direction.
func (n *Network) Cut(from, to Host) { n.Set(from, to, Link{Cut: true}) }

// Counters returns the counters for packets from one host to another.
func (n *Network) Counters(from, to Host) Counters {
	return n.Total(func(a, b Host) bool { return a == from && b == to })
}

// ResetCounters sets all counters to zero, except Matched.
func (n *Network) ResetCounters() {
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	for _, c := range n.router.mu.counters {
		*c = Counters{Matched: c.Matched}
	}
}

// Total sums the counters of each sender and receiver for which match returns true. A nil match selects all pairs.
func (n *Network) Total(match func(from, to Host) bool) (sum Counters) {
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	for p, c := range n.router.mu.counters {
		if match == nil || match(p.from, p.to) {
			sum.add(*c)
		}
	}
	return sum
}

// Watch starts to count packets that contain pattern, in Counters.Matched. A pattern that is split between packets is
// not found.
func (n *Network) Watch(pattern []byte) {
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	n.router.mu.pattern = pattern
}
