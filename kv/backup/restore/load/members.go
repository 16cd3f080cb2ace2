package load

import (
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Member loads a member of the stream that Head has just ended. The members must be ordered by user.
func (l *Loader) Member(stream []byte, m *vipkvpb.Member) error {
	part, err := l.partWithHead(stream, "a member")
	if err == nil {
		err = l.requireConversations()
	}
	if err == nil && m.State != nil {
		err = l.requireThreads()
	}
	if err != nil {
		return err
	}
	part.Members = append(part.Members, m)
	l.counts.Members++
	return l.added(len(m.User)+len(m.Data), 2*len(stream)+len(m.User)+rowOverhead+stateBytes(stream, m))
}

// stateBytes returns what a member's private state adds to a request. It is no part of Counts.Bytes, as it is none of a digest.
func stateBytes(stream []byte, m *vipkvpb.Member) int {
	if m.State == nil {
		return 0
	}
	return len(stream) + len(m.User) + m.State.SizeVT() + 2*rowOverhead
}
