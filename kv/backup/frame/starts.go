package frame

import (
	"fmt"
	"hash/fnv"

	"github.com/vipkv/vipkv/proto/starts"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The starts in a tenant's eras can be several times the rest of its description, and they rarely change. So an incremental part
// leaves them out if its predecessor has the same. A part with records or members keeps them, because a restore reads its
// erasures without the rest of its chain.

// startsOmittedFrom is the number of starts that take more room than their checksum in the manifest.
const startsOmittedFrom = 3

// OmitKnownStarts returns the checksum of a description's starts, or 0 if they are few. It omits them if that is the known one.
func OmitKnownStarts(d *internalpb.TenantDescription, known uint64) (sum uint64) {
	h, count := fnv.New64a(), 0
	for _, era := range d.Record.GetEras() {
		for _, s := range era.Starts {
			_, _ = fmt.Fprintln(h, era.Domain, era.Branch, s.Id, s.After) // a hash does not fail
			count++
		}
	}
	if count < startsOmittedFrom {
		return 0
	}
	if frames := Counts(d.Frames); h.Sum64() == known && frames.Of(Records)+frames.Of(Members) == 0 {
		d.StartsOmitted = true
		for _, era := range d.Record.Eras {
			era.Starts = starts.List(era.Starts).Newest(0) // unlike an empty list, this proves nothing about an erasure
		}
	}
	return h.Sum64()
}

// InheritStarts undoes OmitKnownStarts. previous is the complete description of the part before d's in a chain.
func InheritStarts(d, previous *internalpb.TenantDescription) {
	if !d.StartsOmitted {
		return
	}
	for _, era := range d.Record.GetEras() {
		for _, known := range previous.GetRecord().GetEras() {
			if known.Domain == era.Domain && known.Branch == era.Branch && len(known.Starts) > 0 {
				era.Starts = known.Starts
			}
		}
	}
}
