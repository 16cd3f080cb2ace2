package tenant

import "context"

// CachedForTest returns the number of cached entries.
func (a *Authenticator) CachedForTest() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.mu.entries)
}

// PollForTest reads the revision, as Run does.
func (a *Authenticator) PollForTest(ctx context.Context) error { return a.poll(ctx) }

// FieldOwnersForTest is fieldOwners.
var FieldOwnersForTest = fieldOwners

// FieldIsCopiedForTest is fieldIsCopied.
var FieldIsCopiedForTest = fieldIsCopied
