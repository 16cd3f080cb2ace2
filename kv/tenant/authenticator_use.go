package tenant

// TakeUsed returns the credentials with an expiry that callers have presented since its last call, also if they were refused as
// expired. The map leads from the key id to the expiry, in milliseconds since 1970.
func (a *Authenticator) TakeUsed() map[string]int64 {
	used := map[string]int64{}
	a.mu.RLock()
	defer a.mu.RUnlock()
	for keyID, e := range a.mu.entries {
		if e.used != nil && e.used.Swap(false) {
			used[keyID] = e.expiresMs
		}
	}
	return used
}

// noteUse records a use for TakeUsed. All processors share the flag, so it is written only when it changes.
func (r *lookupResult) noteUse() {
	if r.used != nil && !r.used.Load() {
		r.used.Store(true)
	}
}
