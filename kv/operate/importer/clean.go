package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// This file replaces the outdated bodies of earlier imports, for Config.Clean. It adds no reactions (I7).

// noteOutdated queues a record for clean, or warns that it stays.
func (s *stream) noteOutdated(m message, seq uint64) {
	if s.cfg.Clean {
		s.outdated = append(s.outdated, placed{m, seq})
		return
	}
	s.shared.warn(m, "the message was imported before with the users of its reactions or a copy of another message, "+
		"which no erasure reaches, or without its text; --clean replaces its body")
}

// clean empties s.outdated, and gives each of these records the body of its message.
func (s *stream) clean(ctx context.Context) error {
	queued := s.outdated
	if s.outdated = nil; s.cfg.DryRun {
		s.cleaned += uint64(len(queued))
		return nil
	}
	for _, m := range queued {
		err := s.replaceBody(ctx, m)
		_, changed := errors.AsType[*rpcerr.ConditionFailedError](err)
		_, truncated := errors.AsType[*rpcerr.BelowFloorError](err)
		if err != nil && !changed && !truncated {
			return fmt.Errorf("%s: clean the record: %w", s.where(m.message), err)
		}
	}
	return nil
}

// replaceBody leaves a record alone that was edited or erased since the comparison.
func (s *stream) replaceBody(ctx context.Context, m placed) error {
	page, err := s.cl.Read(ctx, s.name, client.ReadOptions{After: m.seq - 1, Before: m.seq + 1})
	if err != nil || len(page.Records) == 0 || !m.hasBody(digestOf(page.Records[0].Body)) {
		return err
	}
	r := page.Records[0]
	r.Body = m.body
	if _, err = s.cl.Replace(ctx, s.name, r); err == nil {
		s.cleaned++
	}
	return err
}
