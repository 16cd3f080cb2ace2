package internalpb

import "bytes"

// HasAbsorbed reports whether d proves that another range has merged into its left-hand neighbour. That range has the
// given id, begins at start, and has had the given version at some time. Version 0 stands for an unknown range.
//
// A range holds its first key for as long as it exists, and the version of the range that holds a key only grows. So if
// d holds start with a greater version, the other range has ceased to exist.
func (d *Descriptor) HasAbsorbed(id uint64, start []byte, version uint64) bool {
	return version != 0 && d.GetRangeId() != id && d.GetEpoch().GetVersion() > version &&
		bytes.Compare(d.Start, start) <= 0 && (len(d.End) == 0 || bytes.Compare(start, d.End) < 0)
}
