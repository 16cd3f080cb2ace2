package proto

// Pairing is what the leaders of ranges know of a tenant that has a copy in another cluster. The zero value is that of an
// unpaired tenant.
type Pairing struct {
	// Standby is true if the tenant's rows are changed only by patches, and read only for the other cluster.
	Standby bool
	// Journal, if not 0, names the unbroken sequence of write batches that both copies share. Unless the tenant is a
	// standby, each of its batches is also stored in the journal. A name is never used again after it was withdrawn.
	Journal uint64
	// Erasing is true for a copy that gets no more patches. It is fenced, but accepts the commands of erasures.
	Erasing bool
}

// Journalled reports whether the tenant's write batches are stored in the journal.
func (p Pairing) Journalled() bool { return p.Journal != 0 && !p.Standby }
