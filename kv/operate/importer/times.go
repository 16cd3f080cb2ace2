package importer

import (
	"context"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file checks original times against the streams. check.go checks them within the file.

const retentionWarning = "the message is older than the retention of its stream, which deletes it within an hour; " +
	"to keep it, raise the retention (vipkv tenant retain, vipkv stream retain)"

// checkTimes fails if the stream has a record that is newer than the first pending message (I5). It reads that record only
// before the first append, and after a conflict.
func (s *stream) checkTimes(ctx context.Context) error {
	m := s.pending[0]
	if m.timeMs == 0 || s.inOrder || s.cl == nil || s.floorSeq > s.lastSeq {
		s.inOrder = true
		return nil
	}
	// A later record may be this very message, from another import. The append then conflicts, and flush settles again.
	page, err := s.cl.Read(ctx, s.name, client.ReadOptions{Before: s.lastSeq + 1, Reverse: true, Limit: 1})
	if err != nil {
		return s.wrapError(err)
	}
	if len(page.Records) > 0 && page.Records[0].Time().UnixMilli() > m.timeMs {
		return &Error{Mismatch, fmt.Sprintf("%s: the message is from %s, but the stream has a newer record, from %s", s.where(m),
			timeText(time.UnixMilli(m.timeMs)), timeText(page.Records[0].Time())),
			"times cannot go backwards in a stream; import into a new one, or give --times import"}
	}
	s.inOrder = true
	return nil
}

// warnOfRetention warns of the pending messages that the stream's retention will delete. It precedes their append.
func (s *stream) warnOfRetention() {
	for _, m := range s.pending {
		if m.timeMs != 0 && s.keep != 0 && time.Since(time.UnixMilli(m.timeMs)) > s.keep {
			s.shared.warn(m, retentionWarning)
		}
	}
}
