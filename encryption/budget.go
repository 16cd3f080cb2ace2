package encryption

import "sync/atomic"

const (
	// ownSubkeys is the number of subkeys that a domain may cache without the budget.
	ownSubkeys = 2
	// spareSubkeys is the budget of a Keyring. A subkey takes about 1 KiB.
	spareSubkeys = 1 << 18
)

// subkeyBudget bounds the subkeys that many domains cache together, beyond ownSubkeys each. A domain that gets no more
// derives subkeys more often, which takes a few microseconds. A nil budget is unlimited.
type subkeyBudget struct{ left atomic.Int64 }

func newSubkeyBudget(subkeys int64) *subkeyBudget {
	b := new(subkeyBudget)
	b.left.Store(subkeys)
	return b
}

// take takes one subkey from the budget, or returns false.
func (b *subkeyBudget) take() bool {
	if b == nil || b.left.Add(-1) >= 0 {
		return true
	}
	b.left.Add(1)
	return false
}

func (b *subkeyBudget) giveBack(subkeys int) {
	if b != nil {
		b.left.Add(int64(subkeys))
	}
}

// roomForSubkeyLocked reports whether the domain may cache one more subkey. It borrows from the budget if necessary.
func (d *Domain) roomForSubkeyLocked() bool {
	cached, keys := len(d.mu.subkeys), d.mu.keys
	switch {
	case cached >= d.opts.CachedSubkeys:
		return false
	case cached < ownSubkeys+keys.borrowed:
		return true
	case keys.budget.take():
		keys.borrowed++
		return true
	}
	return false
}
