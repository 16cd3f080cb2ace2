package traffic

import (
	"bytes"
	"slices"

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
	last   []byte // if set, this is the sum of many tenants with few samples, from prefix to last
	share  float64
	// Its parts of the sampled reads and of the sampled writes; see divideByKind.
	reads, writes float64
}

// prefixShares divides sorted samples among their common prefixes. The shortest prefix is a tenant with a space, so
// that no load appears under another tenant.
func prefixShares(sorted [][]byte) (shares []prefixShare) {
	least := max(prefixSamplesMin, len(sorted)/prefixDivisor)
	var rare []prefixShare // tenants with too few samples for a longer prefix
	// divide names the prefixes of samples that agree in their first length bytes, and returns how many are left.
	var divide func(samples [][]byte, length int) int
	divide = func(samples [][]byte, length int) (left int) {
		for len(samples) > 0 {
			prefix, n := nextPart(samples[0], length), 1
			for n < len(samples) && bytes.Equal(nextPart(samples[n], length), prefix) {
				n++
			}
			if length == 0 && (n < least || len(prefix) == 0) {
				rare = append(rare, prefixShare{prefix: bytes.Clone(prefix), share: float64(n) / float64(len(sorted))})
			} else if n < least || len(prefix) == length {
				left += n
			} else if own := divide(samples[:n], len(prefix)); own > 0 {
				shares = append(shares, prefixShare{prefix: bytes.Clone(prefix), share: float64(own) / float64(len(sorted))})
			}
			samples = samples[n:]
		}
		return left
	}
	divide(sorted, 0)
	if len(rare) <= prefixDivisor {
		return append(shares, rare...)
	}
	sum := prefixShare{prefix: rare[0].prefix, last: rare[len(rare)-1].prefix}
	for _, p := range rare {
		sum.share += p.share
	}
	return append(shares, sum)
}

// divideByKind sets the parts of the reads and the writes. A kind without samples is divided like the load.
func divideByKind(shares []prefixShare, samples [][]byte, extents []extent) {
	var reads, writes float64
	for i, key := range samples {
		// Longer prefixes precede shorter ones, and the sum of many tenants comes last.
		p := &shares[slices.IndexFunc(shares, func(p prefixShare) bool { return p.last != nil || bytes.HasPrefix(key, p.prefix) })]
		if extents[i].write {
			p.writes, writes = p.writes+1, writes+1
		} else {
			p.reads, reads = p.reads+1, reads+1
		}
	}
	for i := range shares {
		p := &shares[i]
		part := func(n, all float64) float64 {
			if all == 0 {
				return p.share
			}
			return n / all
		}
		p.reads, p.writes = part(p.reads, reads), part(p.writes, writes)
	}
}

// nextPart returns the prefix of a key that is one part longer than length. The first part is the tenant with the space.
// The index of inboxes has no further parts, because they would name users.
func nextPart(key []byte, length int) []byte {
	key = key[:min(len(key), keyBytesMax)]
	if length == 0 || len(key) > keys.TenantLength && key[keys.TenantLength] == byte(keys.SpaceInternal) {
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
// range's first key. The load of a range without samples belongs to that key, with a prefix of length 0.
func (m *Meter) KeyLoads(l *vipkvpb.RangeLoad, start []byte) (loads []*vipkvpb.KeyLoad) {
	if total(l) == 0 {
		return nil
	}
	start, shares := start[:min(len(start), keyBytesMax)], []prefixShare{{share: 1, reads: 1, writes: 1}}
	if found, ok := m.ranges.Load(proto.RangeID(l.RangeId)); ok && len(found.(*counter).prefixes) > 0 {
		shares = found.(*counter).prefixes
	}
	for _, p := range shares {
		k := &vipkvpb.KeyLoad{First: p.prefix, PrefixLength: uint32(len(p.prefix)), Last: p.last, Load: p.share * total(l),
			Reads: p.reads * l.Reads, Writes: p.writes * l.Writes, Bytes: p.reads*l.ReadBytes + p.writes*l.WrittenBytes}
		if bytes.HasPrefix(start, p.prefix) {
			k.First = start
		}
		loads = append(loads, k)
	}
	return loads
}
