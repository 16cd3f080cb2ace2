package importer

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// An import that gives a stream no members must leave its reach too, or the next one would bring deleted messages back (I10).
// The conversation's state cannot take it, because that also says that members and read cursors are settled up to there. So the
// reach has a key of its own, with the same encoding. Such a stream ends only with the file, so these keys are written last.

// The words of shared.reaches.
const (
	reachNames = iota // a list of shared.reachNames: the tenant, the stream, and the file of one of its messages
	reachLine         // of that message
	reachSeq          // 0: there is nothing to save
	reachSentMs
	reachWords
)

func (s *stream) reachKey() []byte { return []byte(reachPrefix + s.name) }

// readReach returns how far all finished imports have come, and the versions of the keys that say so.
func (s *stream) readReach(ctx context.Context) (all reach, versions map[string]uint64, _ error) {
	versions = map[string]uint64{}
	for _, key := range [][]byte{s.stateKey(), s.reachKey()} {
		st, err := s.readStateAt(ctx, key)
		if err != nil {
			return all, nil, err
		} else if st.stored.Version != 0 {
			all, versions[string(key)] = all.extended(st.reach), st.stored.Version
		}
	}
	return all, versions, nil
}

// noteReach keeps the reach for saveReaches. It is called when the stream leaves its worker's memory.
func (s *stream) noteReach() error {
	if s.cfg.DryRun || s.messageSeq == 0 {
		return nil
	}
	s.shared.mu.Lock()
	defer s.shared.mu.Unlock()
	key, words := keyOf(s.tenant, s.name), [reachWords]uint64{}
	known, err := s.shared.reaches.get(key, words[:])
	if err != nil || !known && s.ended {
		return err
	}
	if !known {
		words[reachLine] = uint64(s.line)
		if words[reachNames], err = s.shared.reachNames.extend(0, []string{s.tenant, s.name, s.file}); err != nil {
			return err
		}
	}
	words[reachSeq], words[reachSentMs] = s.messageSeq, s.newestMs
	if s.ended {
		words[reachSeq] = 0
	}
	return s.shared.reaches.put(key, words[:]...)
}

// saveReaches writes what noteReach has kept. The reader and the workers must have ended.
func (im *importer) saveReaches(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(im.Parallel)
	var denied sync.Map // by tenant, because each refusal enters the audit log
	err := im.shared.reaches.each(func(_ digest, words []uint64) error {
		if words[reachSeq] == 0 {
			return nil
		}
		names, err := im.shared.reachNames.read(words[reachNames])
		if err != nil {
			return err
		}
		s := &stream{cfg: &im.Config, shared: &im.shared, tenant: names[0], name: names[1], tenantState: im.tenants[names[0]],
			file: names[2], line: int(words[reachLine]), messageSeq: words[reachSeq], newestMs: words[reachSentMs]}
		if _, skip := denied.Load(s.tenant); !skip {
			g.Go(func() error { return s.saveReach(ctx, &denied) })
		}
		return ctx.Err()
	})
	if failed := g.Wait(); failed != nil {
		return failed
	}
	return err
}

func (s *stream) saveReach(ctx context.Context, deniedTenants *sync.Map) (err error) {
	st := emptyState()
	if !s.isNew {
		if st, err = s.readStateAt(ctx, s.reachKey()); err != nil {
			return err
		}
	}
	st.reach = st.extended(reach{s.messageSeq, s.newestMs})
	denied, err := s.saveStateAt(ctx, s.reachKey(), st)
	if denied {
		deniedTenants.Store(s.tenant, true)
		s.shared.warn(message{file: s.file, line: s.line},
			"the saved credential may not write the keys under vipkv-import/, so later imports may bring deleted messages back")
	}
	return err
}
