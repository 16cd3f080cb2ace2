package importer

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Members have read the imported messages in the system that these come from. But a read cursor is one number, so it can pass
// them only if the member has also read all that the application has appended before them (I10).

const marksAtOnce = 8

// noteRecords notes that the records from first to last belong to messages of the file.
func (s *stream) noteRecords(first, last uint64) {
	if first-1 > s.messageSeq {
		s.otherSeq = first - 1
	}
	s.messageSeq = max(s.messageSeq, last)
}

// mustHaveRead returns the number of the record that a member must have read, if the import is to move their cursor.
func (s *stream) mustHaveRead(ctx context.Context, st *importState) (uint64, error) {
	if s.otherSeq != 1 || s.floorSeq != 1 || st.seq > 0 {
		return max(s.otherSeq, st.seq), nil
	}
	// Making a conversation takes a record, such as "room created". That notice should not leave a whole history unread.
	page, err := s.cl.Read(ctx, s.name, client.ReadOptions{Limit: 1})
	if err != nil || len(page.Records) > 0 && page.Records[0].Sender == "" {
		return 0, err
	}
	return 1, nil
}

// markRead raises the cursors of those users who are still members.
func (s *stream) markRead(ctx context.Context, users []string, seq uint64) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(marksAtOnce)
	for _, user := range users {
		g.Go(func() error {
			_, err := s.cl.MarkRead(ctx, s.name, user, seq, client.MarkReadOptions{})
			if _, removed := errors.AsType[*rpcerr.NotMemberError](err); removed {
				return nil
			}
			return err
		})
	}
	return g.Wait()
}
