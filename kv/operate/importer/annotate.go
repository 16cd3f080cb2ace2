package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
)

// This file stores reactions as annotations (I7). They follow the append of their batch, so an interrupted import may leave
// records without them. But a reaction may also be missing because its user has withdrawn it, or was erased. A key of the
// catalogue tells the two apart: it has the number of the first record whose reactions may be unfinished.

const annotationsAtOnce = 32

// checkAnnotations removes the annotations from a message if the cluster is too old for them.
func (im *importer) checkAnnotations(ctx context.Context, m *message) error {
	if im.Admin == nil || m.withReactors == nil && m.title == nil {
		return nil
	}
	current, err := im.currentVersion(ctx)
	if err != nil || current == 0 || version.Of(current) >= version.Annotations {
		return err
	}
	const tooOld = "the cluster stores annotations only after its upgrade (vipkv upgrade finish), so "
	if m.title != nil {
		im.shared.warn(*m, tooOld+"the conversation gets no title; import again then")
	} else {
		im.shared.warn(*m, tooOld+"the reactions stay in the body; erasing a user will not reach them")
		m.body = m.withReactors
	}
	m.title, m.reactions, m.withReactors = nil, nil, nil
	return nil
}

// placed is a message, and the number of its record.
type placed struct {
	message
	seq uint64
}

// noteReacted queues the reactions of a message for storeReactions.
func (s *stream) noteReacted(m message, seq uint64) {
	if len(m.reactions) > 0 {
		s.reacted = append(s.reacted, placed{m, seq})
	}
}

func (s *stream) unfinishedKey() []byte { return []byte(unfinishedPrefix + s.name) }

// markUnfinished precedes the append of the pending messages. The reactions of all earlier ones must be stored.
func (s *stream) markUnfinished(ctx context.Context) error {
	i := slices.IndexFunc(s.pending, func(m message) bool { return len(m.reactions) > 0 })
	if i < 0 {
		return nil
	}
	s.unfinished, s.unfinishedKnown, s.ownUnfinished = s.lastSeq+1, true, true
	_, err := s.cl.Put(ctx, s.unfinishedKey(), strconv.AppendUint(nil, s.unfinished, 10), client.PutOptions{})
	if isDenied(err) {
		s.shared.warn(s.pending[i], "the saved credential may not write the keys under vipkv-import/, so an interrupted import may lose reactions")
	} else if err != nil {
		return s.wrapError(err)
	}
	return nil
}

// readUnfinished sets s.unfinished, unless that is known.
func (s *stream) readUnfinished(ctx context.Context) error {
	if s.unfinishedKnown {
		return nil
	}
	item, err := s.cl.Get(ctx, s.unfinishedKey())
	if s.unfinishedKnown = true; errors.Is(err, client.ErrNotFound) || isDenied(err) {
		return nil
	} else if err != nil {
		return s.wrapError(err)
	}
	if s.unfinished, err = strconv.ParseUint(string(item.Value), 10, 64); err != nil {
		return &Error{Mismatch, fmt.Sprintf("the key %q was not written by an import", s.unfinishedKey()), "delete the key, and import again"}
	}
	return nil
}

// markFinished follows the conversation's last message.
func (s *stream) markFinished(ctx context.Context) error {
	if s.unfinished == 0 || s.cfg.DryRun {
		return nil
	}
	s.unfinished = 0
	if _, err := s.cl.Delete(ctx, s.unfinishedKey(), client.DeleteOptions{}); err != nil && !isDenied(err) {
		return s.wrapError(err)
	}
	return nil
}

// storeReactions empties s.reacted, and writes the reactions that may be unfinished. It leaves out the users whose messages it
// has found erased.
func (s *stream) storeReactions(ctx context.Context) error {
	queued := s.reacted
	if s.reacted = nil; len(queued) == 0 || s.cfg.DryRun {
		return nil
	}
	if err := s.readUnfinished(ctx); err != nil || s.unfinished == 0 {
		return err
	}
	var written atomic.Uint64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(annotationsAtOnce)
	for _, m := range queued {
		for _, r := range m.reactions {
			if m.seq >= s.unfinished {
				g.Go(func() error { return s.storeReaction(ctx, m, r, &written) })
			}
		}
	}
	err := g.Wait()
	s.annotations += written.Load()
	return err
}

// storeReaction writes an annotation unless the user has one on the record. It is safe for concurrent use.
func (s *stream) storeReaction(ctx context.Context, m placed, r reaction, written *atomic.Uint64) error {
	if erased, err := s.wasErased(r.user); err != nil || erased {
		return err
	}
	_, err := s.cl.Annotate(ctx, s.name, r.user, m.seq, []byte(r.value), client.AnnotateOptions{IfVersion: new(uint64), Imported: true})
	_, exists := errors.AsType[*rpcerr.ConditionFailedError](err)
	_, truncated := errors.AsType[*rpcerr.BelowFloorError](err)
	switch _, full := errors.AsType[*rpcerr.TooLargeError](err); {
	case err == nil:
		if written.Add(1); !s.ownUnfinished {
			s.shared.warn(m.message, "the reactions of an interrupted import are completed; if you have erased users since, repeat those erasures")
		}
	case full:
		s.shared.warn(m.message, "the message has as many reactions as a record holds; "+onlyCounted)
	case !exists && !truncated:
		return fmt.Errorf("%s: store a reaction: %w", s.where(m.message), err)
	}
	return nil
}
