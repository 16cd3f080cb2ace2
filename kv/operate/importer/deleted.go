package importer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A later file still has what the application has deleted since an import. This file keeps that from coming back (I10).

// checkDeleted follows the first readHead. It sets s.deleted if the stream is gone, although an import has finished it. With
// Config.ReimportDeleted it empties the state instead, so that the new conversation gets its members and its title.
func (s *stream) checkDeleted(ctx context.Context, first message) error {
	if s.lastSeq > 0 || s.isNew {
		return nil
	}
	earlier, versions, err := s.readReach(ctx)
	if err != nil || earlier.seq == 0 {
		return err
	}
	if err := s.readHead(ctx); err != nil || s.lastSeq > 0 { // a concurrent import may have made both since
		return err
	}
	if s.deleted = !s.cfg.ReimportDeleted; s.deleted {
		s.report(&s.shared.deleted, "")
		return nil
	}
	if s.shared.warn(first, "the conversation was deleted after an earlier import, and is made anew"); s.cfg.DryRun {
		return nil
	}
	for key, version := range versions {
		_, err = s.cl.Put(ctx, []byte(key), emptyState().encode(), client.PutOptions{IfVersion: version})
		if isDenied(err) {
			return &Error{Denied, fmt.Sprintf("%s: the saved credential may not reset the key %q", s.where(first), key), removeSaved}
		}
		if _, changed := errors.AsType[*rpcerr.ConditionFailedError](err); err != nil && !changed {
			return s.wrapError(fmt.Errorf("reset the key %q: %w", key, err))
		}
	}
	return nil
}

// importedSecond returns the time in the body of an imported record, or 0. A later time than that of the append is not in seconds.
func importedSecond(r client.Record) uint64 {
	var body struct {
		TS uint64 `json:"ts"`
	}
	if !looksImported(r) || json.Unmarshal(r.Body, &body) != nil || body.TS > uint64(r.AppendTime.Unix()) {
		return 0
	}
	return body.TS
}

// wasTruncated reports whether a message that the stream lacks was imported, and has been truncated since. Such a message precedes
// all that were found. It is no newer than the first imported record that is left, or than the messages of the finished imports.
func (s *stream) wasTruncated(ctx context.Context, m message) (bool, error) {
	if s.cfg.ReimportDeleted || s.found.seq != 0 || s.appendedFrom != 0 || m.position >= s.floorSeq || s.lastSeq == 0 {
		return false, nil
	}
	if second, first := m.sentMs/1000, int64(s.firstSecond); first != 0 && (second != first || s.unverified > 0) {
		return second <= first, nil
	}
	if s.earlier == nil {
		earlier, _, err := s.readReach(ctx)
		if err != nil {
			return false, err
		}
		s.earlier = &earlier
	}
	if s.earlier.seq == 0 {
		s.shared.warn(m, "the stream was truncated, and does not show whether it had this message and the next ones; they are appended")
	}
	// A message with the newest time may also be the first one of the next export.
	newestMs, overlaps := int64(s.earlier.sentMs), s.earlier.seq < s.floorSeq || s.unverified > 0
	return m.position <= s.earlier.seq && (m.sentMs < newestMs || m.sentMs == newestMs && overlaps), nil
}
