package traffic

import (
	"bytes"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// A prefix is named if it has at least one in prefixDivisor of a range's samples, and at least prefixSamplesMin.
	prefixDivisor, prefixSamplesMin = 24, 4
	// keyBytesMax is the length to which the keys of a KeyLoad are cut.
	keyBytesMax = 64
	// separators end the parts of a key.
	separators = "/:.|#-_\x00"
)

// prefixShare is the part of a range's samples that have a prefix, and none of the longer prefixes that are named.
type prefixShare struct {
	prefix []byte
	share  float64
}

// prefixShares divides sorted samples among their common prefixes. Samples without one are left out.
func prefixShares(sorted [][]byte) (shares []prefixShare) {
	least := max(prefixSamplesMin, len(sorted)/prefixDivisor)
	// divide names the prefixes of samples that agree in their first length bytes, and returns how many are left.
	var divide func(samples [][]byte, length int) int
	divide = func(samples [][]byte, length int) (left int) {
		for len(samples) > 0 {
			prefix, n := nextPart(samples[0], length), 1
			for n < len(samples) && bytes.Equal(nextPart(samples[n], length), prefix) {
				n++
			}
			if n < least || len(prefix) == length {
				left += n
			} else if own := divide(samples[:n], len(prefix)); own > 0 {
				shares = append(shares, prefixShare{bytes.Clone(prefix), float64(own) / float64(len(sorted))})
			}
			samples = samples[n:]
		}
		return left
	}
	divide(sorted, 0)
	return shares
}

// nextPart returns the prefix of a key that is one part longer than length. The first part is the tenant with the space.
func nextPart(key []byte, length int) []byte {
	key = key[:min(len(key), keyBytesMax)]
	if length == 0 {
		return key[:min(len(key), keys.TenantLength+1)]
	}
	for i := length; i < len(key); i++ {
		if bytes.IndexByte([]byte(separators), key[i]) >= 0 {
			return key[:i+1]
		}
	}
	return key
}

// KeyLoads divides the load of a range, as the last Collect returned it, among the prefixes of its keys. start is the
// range's first key. What no prefix has, belongs to that key.
func (m *Meter) KeyLoads(l *vipkvpb.RangeLoad, start []byte) (loads []*vipkvpb.KeyLoad) {
	start, left := start[:min(len(start), keyBytesMax)], 1.0
	if found, ok := m.ranges.Load(proto.RangeID(l.RangeId)); ok {
		for _, p := range found.(*counter).prefixes {
			k := &vipkvpb.KeyLoad{First: p.prefix, PrefixLength: uint32(len(p.prefix)), Load: p.share * total(l)}
			if bytes.HasPrefix(start, p.prefix) {
				k.First = start
			}
			loads, left = append(loads, k), left-p.share
		}
	}
	if left > 1.0/(2*samplesMax) { // more than an error of rounding
		loads = append(loads, &vipkvpb.KeyLoad{First: start, Load: left * total(l)})
	}
	return loads
}
