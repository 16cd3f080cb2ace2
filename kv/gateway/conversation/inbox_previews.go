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

// previewingStore is the online.InboxStore of a call that waits. It reads previews together with the entries, and puts them aside in
// inbox.withPreviews. The copy must not get them: other calls share it, and its budget does not cover them.
type previewingStore struct {
	*inbox
	changedAfter proto.Timestamp
}

// EntriesAndJoined implements online.InboxStore.
func (s previewingStore) EntriesAndJoined(
	ctx context.Context, user string, streams [][]byte, after proto.Timestamp,
) (all []*internalpb.InboxEntry, names [][]byte, err error) {
	joined := joinedRead(user, after)
	if after >= s.since {
		all, err = s.entriesAndLeft(ctx, streams, &joined)
	} else { // the caller has streams that the copy lacks. One could be left between the reads of both lists, and be in neither
		all, err = s.readEntries(ctx, streams, &joined)
	}
	if err == nil {
		names, err = s.finishJoined(ctx, joined)
	}
	return all, names, err
}

// Entries implements online.InboxStore.
func (s previewingStore) Entries(ctx context.Context, _ string, streams [][]byte) ([]*internalpb.InboxEntry, error) {
	return s.entriesAndLeft(ctx, streams)
}

// entriesAndLeft is readEntries whose calls also get inbox.left.
func (s previewingStore) entriesAndLeft(ctx context.Context, streams [][]byte, along ...*listRead) ([]*internalpb.InboxEntry, error) {
	left := s.leftRead(nil)
	all, err := s.readEntries(ctx, streams, append(along, &left)...)
	if s.left = left.first; err == nil {
		s.checkLeft(streams, all)
	}
	return all, err
}

// readEntries reads the entries of some streams, and replaces their previews. along is that of Service.entries.
func (s previewingStore) readEntries(ctx context.Context, streams [][]byte, along ...*listRead) ([]*internalpb.InboxEntry, error) {
	for _, name := range streams {
		delete(s.withPreviews, string(name))
	}
	all := make([]*internalpb.InboxEntry, len(streams))
	if s.previewsAtOnce(len(streams), s.changedAfter) {
		hidden := &internalpb.InboxEntry{} // the copy has these too, but nobody needs their previews
		for i, name := range streams {
			if !s.Sees(name) {
				all[i] = hidden
			}
		}
		if err := s.readMissing(ctx, streams, all, s.wanted(s.changedAfter), along...); err != nil {
			return nil, err
		}
		if along = nil; s.withPreviews == nil {
			s.withPreviews = map[string]*vipkvpb.Conversation{}
		}
		for i, e := range all {
			if e == hidden {
				all[i] = nil
			} else if e.GetConversation() != nil {
				s.putAside(e)
			}
		}
	}
	return all, s.readMissing(ctx, streams, all, previews{}, along...)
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
