package authz

import (
	"encoding/binary"
	"hash/fnv"
)

// InboxRights returns a digest of the streams for which SeesConversation is true. It is never 0, and the same on all nodes.
// Tokens of inboxes store it.
func (p Principal) InboxRights() uint64 {
	if p.policy == nil {
		return 1
	}
	b := p.policy.permitted[read].appendTo(make([]byte, 0, 128))
	if p.User() != "" {
		b = p.policy.asMember[read].appendTo(b)
	}
	h := fnv.New64a()
	_, _ = h.Write(b)
	return max(h.Sum64(), 2)
}

func (set intervals) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(set)))
	for _, bound := range set {
		b = append(binary.AppendUvarint(b, uint64(len(bound))), bound...)
	}
	return b
}
