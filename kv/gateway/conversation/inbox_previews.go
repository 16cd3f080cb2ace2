package conversation

import (
	"bytes"
	"context"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// previewingStore is the online.Store of a call that waits. It reads previews together with the entries, and puts them aside in
// inbox.withPreviews. The copy must not get them: other calls share it, and its budget does not cover them.
type previewingStore struct {
	*inbox
	changedAfter proto.Timestamp
}

// Entries implements online.Store.
func (s previewingStore) Entries(ctx context.Context, _ string, streams [][]byte) ([]*internalpb.InboxEntry, error) {
	all := make([]*internalpb.InboxEntry, len(streams))
	if s.previewsAtOnce(len(streams), s.changedAfter) {
		hidden := &internalpb.InboxEntry{} // the copy has these too, but nobody needs their previews
		for i, name := range streams {
			if !s.Sees(name) {
				all[i] = hidden
			}
		}
		if err := s.readMissing(ctx, streams, all, s.wanted(s.changedAfter)); err != nil {
			return nil, err
		}
		s.withPreviews = map[string]*vipkvpb.Conversation{}
		for i, e := range all {
			if e == hidden {
				all[i] = nil
			} else if e.GetConversation() != nil {
				s.putAside(e)
			}
		}
	}
	return all, s.readMissing(ctx, streams, all, previews{})
}

// putAside takes the previews out of a member's entry.
func (s previewingStore) putAside(e *internalpb.InboxEntry) {
	v := e.Conversation
	if mvcc.ChangedSince(e, s.changedAfter) {
		s.withPreviews[string(v.Stream)] = gproto.CloneOf(v)
	}
	v.LastRecord, v.Annotation = nil, nil
	v.Member.Data = bytes.Clone(v.Member.Data) // it was decrypted into the memory of the previews
}

// wanted returns the previews that the request asks for, of the conversations that have changed after since.
func (in *inbox) wanted(since proto.Timestamp) previews {
	return previews{in.req.LastRecords, in.req.Annotations, in.maxBytes(), since}
}
