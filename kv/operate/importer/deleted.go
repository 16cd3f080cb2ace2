package importer

import (
	"context"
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
	st, err := s.readState(ctx)
	if err != nil || st.seq == 0 {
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
	_, err = s.cl.Put(ctx, s.stateKey(), emptyState().encode(), client.PutOptions{IfVersion: st.stored.Version})
	if isDenied(err) {
		return &Error{Denied, fmt.Sprintf("%s: the saved credential may not reset the key %q", s.where(first), s.stateKey()), removeSaved}
	}
	if _, changed := errors.AsType[*rpcerr.ConditionFailedError](err); err != nil && !changed {
		return s.wrapError(fmt.Errorf("reset the key %q: %w", s.stateKey(), err))
	}
	return nil
}
