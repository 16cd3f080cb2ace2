package traffic

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// samplesMin is the least number of samples from which a shape is judged.
	samplesMin = 24
	// The shares of the samples from which one key is a hot spot, and from which a split would not divide the load.
	hotShare, singleShare = 0.25, 0.75
	// overlapMin is the share of the later samples that must lie on each side of the earlier samples' median. Below
	// it, the load is moving through the keys, and would leave the pieces of a split behind.
	overlapMin = 0.05
	// joinedShare is the share of the samples from which transactions hold the halves of a range together. A transaction
	// over two ranges costs several times as much as one in a single range.
	joinedShare = 0.2
)

// streamEnd ends the name in the keys of a stream; see keys.AppendStream.
const streamEnd = "\x00\x01"

// subject returns the prefix of the stream that a key belongs to, or else the key itself.
func subject(key []byte) []byte {
	if _, space, name, err := keys.ParseReplicated(key); err == nil && space == keys.SpaceStreams {
		if i := bytes.Index(name, []byte(streamEnd)); i >= 0 {
			return key[:len(key)-len(name)+i+len(streamEnd)]
		}
	}
	return key
}

// judge returns the shape of samples that are in the order of their commands, and their hot spot or nil. It sorts them.
func judge(samples [][]byte) (vipkvpb.LoadShape, *vipkvpb.HotSpot) {
	earlier, later := samples[:len(samples)/2], samples[len(samples)/2:]
	slices.SortFunc(earlier, bytes.Compare)
	median, below, above := earlier[len(earlier)/2], 0, 0
	for _, key := range later {
		order := bytes.Compare(key, median)
		if order <= 0 {
			below++
		}
		if order >= 0 {
			above++
		}
	}
	slices.SortFunc(samples, bytes.Compare)
	key, count := commonest(samples)
	share := float64(count) / float64(len(samples))
	switch {
	case share >= singleShare:
		return vipkvpb.LoadShape_LOAD_SHAPE_SINGLE, hotSpot(key, share)
	case float64(min(below, above)) < overlapMin*float64(len(later)):
		return vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL, hotSpot(key, share)
	}
	return vipkvpb.LoadShape_LOAD_SHAPE_SPREAD, hotSpot(key, share)
}

// extent is the least and greatest key of a transaction. It is empty for other commands.
type extent struct {
	low, high []byte
	write     bool
}

// joined reports whether a cut in the middle of sorted samples would divide many of the transactions.
func joined(sorted [][]byte, extents []extent) bool {
	middle, divided := sorted[len(sorted)/2], 0
	for _, e := range extents {
		if bytes.Compare(e.low, middle) < 0 && bytes.Compare(e.high, middle) >= 0 {
			divided++
		}
	}
	return float64(divided) >= joinedShare*float64(len(extents))
}

// commonest returns the key that occurs most often in sorted samples.
func commonest(sorted [][]byte) (key []byte, count int) {
	first := 0
	for i := range sorted {
		if !bytes.Equal(sorted[i], sorted[first]) {
			first = i
		}
		if i-first >= count {
			key, count = sorted[i], i-first+1
		}
	}
	return key, count
}

// hotSpot describes a result of subject. It returns nil for a small share, and for a key that no client has named.
func hotSpot(key []byte, share float64) *vipkvpb.HotSpot {
	tenant, space, name, err := keys.ParseReplicated(key)
	if share < hotShare || err != nil || space == keys.SpaceInternal {
		return nil
	}
	if space == keys.SpaceStreams {
		name = bytes.ReplaceAll(bytes.TrimSuffix(name, []byte(streamEnd)), []byte{0, 0xFF}, []byte{0})
	}
	return &vipkvpb.HotSpot{TenantId: uint32(tenant), Name: name, Stream: space == keys.SpaceStreams, Share: share}
}

// cuts returns the keys, in descending order, that divide sorted samples into up to the given number of equal pieces.
// A cut that falls among equal keys moves to the nearer end of them, so a hot key gets a piece of its own.
func cuts(sorted [][]byte, pieces int) (out [][]byte) {
	pieces = min(pieces, len(sorted))
	for piece := pieces - 1; piece > 0; piece-- {
		at := piece * len(sorted) / pieces
		first, _ := slices.BinarySearchFunc(sorted, sorted[at], bytes.Compare)
		end := at
		for end < len(sorted) && bytes.Equal(sorted[end], sorted[at]) {
			end++
		}
		cut := first
		if first == 0 || end < len(sorted) && end-at < at-first {
			cut = end
		}
		if cut < len(sorted) && (len(out) == 0 || bytes.Compare(sorted[cut], out[len(out)-1]) < 0) {
			out = append(out, sorted[cut])
		}
	}
	return out
}
