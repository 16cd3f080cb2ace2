package frame

import (
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The sections, in the order in which a run reads them.
const (
	Keys        = vipkvpb.BackupSection_BACKUP_SECTION_KEYS
	Heads       = vipkvpb.BackupSection_BACKUP_SECTION_HEADS
	Records     = vipkvpb.BackupSection_BACKUP_SECTION_RECORDS
	Members     = vipkvpb.BackupSection_BACKUP_SECTION_MEMBERS
	Description = vipkvpb.BackupSection_BACKUP_SECTION_DESCRIPTION
)

// Sections returns the sections in the order in which a run reads them.
func Sections() []vipkvpb.BackupSection {
	return []vipkvpb.BackupSection{Keys, Heads, Records, Members, Description}
}

// Counts has the number of frames with rows in each section of a part, by the section's number from 1 on. It ends with
// Records, unless the part has members or senders. It then ends with Members, and has a 0 for Description. A program that
// knows no conversations compares that 0 with the one description, and so refuses the part, whoever wrote the manifest.
// A part with original times has a further 0 after Members, so that a program that knows none refuses it too.
// A part with annotations has two, a part with Record.ErasedBefore three, and a part with what version.Threads has added four.
type Counts []uint32

// NewCounts returns the counts of a part without frames.
func NewCounts() Counts { return make(Counts, Records) }

// Valid reports whether c has one of the six lengths.
func (c Counts) Valid() bool {
	return len(c) == int(Records) || len(c) >= int(Members) && len(c) <= int(Members)+4
}

// HasConversations reports whether the part may have members or senders.
func (c Counts) HasConversations() bool { return len(c) >= int(Members) }

// WithConversations returns c for a part that has members or senders.
func (c Counts) WithConversations() Counts { return c.extended(int(Members)) }

// WithOriginalTimes returns c for a part that has records with original times.
func (c Counts) WithOriginalTimes() Counts { return c.extended(int(Members) + 1) }

// WithAnnotations returns c for a part that has annotations.
func (c Counts) WithAnnotations() Counts { return c.extended(int(Members) + 2) }

// WithErasureTimes returns c for a part that has records with ErasedBefore.
func (c Counts) WithErasureTimes() Counts { return c.extended(int(Members) + 3) }

// WithThreads returns c for a part that has labels, quiet records or the states of members.
func (c Counts) WithThreads() Counts { return c.extended(int(Members) + 4) }

// HasThreads reports whether c is from WithThreads.
func (c Counts) HasThreads() bool { return len(c) >= int(Members)+4 }

// Plus returns the counts of a part that has the frames of both.
func (c Counts) Plus(other Counts) Counts {
	sum := c.extended(len(other))
	for i, n := range other {
		sum[i] += n
	}
	return sum
}

func (c Counts) extended(length int) Counts {
	return slices.Concat(c, make(Counts, max(length-len(c), 0)))
}

// Of returns the number of frames in a section.
func (c Counts) Of(s vipkvpb.BackupSection) uint32 {
	switch {
	case s == Description:
		return 1
	case int(s) > len(c):
		return 0
	}
	return c[s-Keys]
}
