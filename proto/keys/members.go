package keys

import "github.com/vipkv/vipkv/proto"

// RowMembers follows PartTail in the keys of a stream's members. Then come the user, encoded by AppendStream, and
// OfMember, OfCursor or OfState.
const RowMembers = 'd'

// The last byte of a key under RowMembers.
const (
	OfMember = 0
	OfCursor = 1
	OfState  = 2 // gate version.Threads
)

// AppendMemberRow appends to a stream's prefix the rest of the key of a user's row. of is OfMember, OfCursor or OfState.
func AppendMemberRow(prefix []byte, user string, of byte) []byte {
	return append(AppendStream(append(prefix, PartTail, RowMembers), user), of)
}

// List is one of a user's two lists of streams in the index of conversations, which lies in SpaceInternal.
type List byte

// The lists. A key of the index consists of the list, the user encoded by AppendStream, and the name of the stream.
const (
	Joined List = 'j'
	Left   List = 'l'
)

// Entry returns a key of the index, without the tenant and the space. With an empty name, it returns the prefix of the
// user's list.
func (l List) Entry(user string, stream []byte) []byte {
	k := append(make([]byte, 0, len(user)+len(stream)+3), byte(l))
	return append(AppendStream(k, user), stream...)
}

// End returns the first key after a user's list, in the form of Entry.
func (l List) End(user string) []byte {
	end := l.Entry(user, nil)
	end[len(end)-1]++
	return end
}

// Index returns the replicated key of a key of the index.
func Index(tenant proto.TenantID, entry []byte) []byte {
	return Replicated(tenant, SpaceInternal, entry)
}
