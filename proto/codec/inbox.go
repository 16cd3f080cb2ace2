package codec

import vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"

// conversationRoom is the memory of a usual conversation, for which the generated code would make six allocations.
type conversationRoom struct {
	conversation vipkvpb.Conversation
	head         vipkvpb.HeadResponse
	member       vipkvpb.Member
	epoch        [16]byte
	stream       [48]byte
}

// cutConversations is cutRecords for an inbox, whose conversations have the same field number.
func cutConversations(b []byte) (list []*vipkvpb.Conversation, rest []byte, ok bool) {
	count := countRecords(b)
	if count == 0 {
		return nil, b, true
	}
	rooms, list := make([]conversationRoom, count), make([]*vipkvpb.Conversation, count)
	for i := range rooms {
		r, c := &rooms[i], &rooms[i].conversation
		c.Stream, c.Head, c.Member, r.head.Epoch = r.stream[:0], &r.head, &r.member, r.epoch[:0]
		var encoded []byte
		if encoded, b, _ = cutRecord(b); c.UnmarshalVT(encoded) != nil {
			return nil, nil, false
		}
		if c.Left && r.head.SizeVT()+r.member.SizeVT() == 0 {
			c.Head, c.Member = nil, nil
		}
		if len(r.head.Epoch) == 0 {
			r.head.Epoch = nil
		}
		list[i] = c
	}
	return list, b, true
}
