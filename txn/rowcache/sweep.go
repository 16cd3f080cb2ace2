package rowcache

import (
	"encoding/binary"
	"maps"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// owner is a tenant under a stamp.
type owner struct {
	Stamp
	tenant proto.TenantID
}

// owners has those that may have plaintext in the cache. An owner is added after its cell.
type owners struct {
	sync.Mutex
	set map[owner]struct{}
}

func (o *owners) add(added owner) {
	o.Lock()
	defer o.Unlock()
	if o.set == nil {
		o.set = map[owner]struct{}{}
	}
	o.set[added] = struct{}{}
}

// Sweep removes and overwrites the conversations and pages for which stays returns false. No view would use them, but their
// plaintext would remain until the room is needed. Sweep visits the cells only if there are such.
func (c *Cache) Sweep(stays func(Stamp, proto.TenantID) bool) {
	c.owners.Lock()
	gone := maps.Clone(c.owners.set)
	c.owners.Unlock()
	if maps.DeleteFunc(gone, func(o owner, _ struct{}) bool { return stays(o.Stamp, o.tenant) }); len(gone) == 0 {
		return
	}
	c.owners.Lock()
	maps.DeleteFunc(c.owners.set, func(o owner, _ struct{}) bool { _, is := gone[o]; return is })
	c.owners.Unlock()
	for _, class := range [...]mvcc.CacheClass{mvcc.CacheStreams, mvcc.CachePages} {
		c.classes[class].cells.DeleteFunc(func(name, value []byte) bool {
			_, is := gone[owner{parseStamp(value), keys.TenantOf(name)}]
			return is
		})
	}
}

// parseStamp is the inverse of Stamp.append.
func parseStamp(b []byte) Stamp {
	var numbers [3]uint64
	for i := range numbers {
		number, n := binary.Uvarint(b)
		numbers[i], b = number, b[n:]
	}
	return Stamp{proto.RangeID(numbers[0]), numbers[1], numbers[2]}
}
