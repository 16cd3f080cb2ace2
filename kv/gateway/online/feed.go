package online

import (
	"context"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// feed passes the changes of a tenant's streams to its followers. All its methods but run and load need tenant.mu.
type feed struct {
	*tenant
	cancel context.CancelFunc // ends its goroutines
	ctx    context.Context

	users   map[string][]*follower
	streams map[string]*stream

	inboxes   map[string]*Inbox              // by user
	copies    map[string]map[*Inbox]struct{} // by stream
	keptBytes int                            // of the inboxes that no call uses

	begun    chan struct{}   // closed when the watch has begun or failed
	source   Changes         // set before that, unless it has failed
	tokens   Tokens          // nil until the watch has begun
	newest   proto.Timestamp // the greatest version applied
	resolved proto.Timestamp // all changes up to it are applied

	waiting []*follower // for a loader, in order of arrival
	loaders int
	touches *touches // nil unless a loader has taken a follower with since, and some loader is still running

	offered []*Session // those with recipients of the change that is being applied
}

// feedLocked returns the tenant's feed, and starts it if necessary. The caller must add a follower or an Inbox.
func (t *tenant) feedLocked() *feed {
	if t.feed == nil {
		f := &feed{tenant: t, users: map[string][]*follower{}, streams: map[string]*stream{},
			inboxes: map[string]*Inbox{}, copies: map[string]map[*Inbox]struct{}{}, begun: make(chan struct{})}
		f.ctx, f.cancel = context.WithCancel(t.open)
		t.feed = f
		t.spawn(f.run)
	}
	return t.feed
}

// endIfUnused stops the feed if it has neither followers nor inboxes.
func (f *feed) endIfUnused() {
	if len(f.users)+len(f.inboxes) > 0 {
		return
	}
	for _, w := range f.waiting {
		w.session.budget.RemoveWatch(w.size())
	}
	f.waiting, f.tenant.feed = nil, nil
	f.cancel()
}

// run applies changes until the feed ends. If its watch fails, all followers do, since they could not tell what they miss.
func (f *feed) run() {
	err := f.follow()
	f.mu.Lock()
	defer f.mu.Unlock()
	stopped := f.ctx.Err() != nil // nobody is left, or the node is stopping
	if stopped {
		err = errStopping()
	}
	for _, user := range slices.Sorted(maps.Keys(f.inboxes)) { // in a fixed order; see dropLocked
		f.inboxes[user].dropLocked(err)
	}
	if f.source == nil {
		close(f.begun)
	}
	if stopped {
		return
	}
	for _, followers := range f.users {
		for _, w := range followers {
			f.fail(w, err)
		}
	}
}

func (f *feed) follow() error {
	source, tokens, err := f.cfg.Watch(f.ctx, f.id, f.feedBudget)
	if err != nil {
		return err
	}
	defer source.Close()
	f.mu.Lock()
	f.source, f.tokens = source, tokens
	close(f.begun)
	f.startLoaders()
	f.mu.Unlock()
	for {
		changes, resolved, err := source.Next(f.ctx)
		if err != nil {
			return err
		}
		f.mu.Lock()
		f.applyAll(changes)
		f.resolved = resolved
		f.mu.Unlock()
	}
}

// applyAll applies changes that are ordered by version (I1).
func (f *feed) applyAll(changes []*vipkvpb.Change) {
	for _, c := range changes {
		f.markInboxes(c)
	}
	moves := cursorMoves{changes: f.hideErased(changes), marked: f.cfg.ClusterVersion.Open(version.Corrections)}
	for i, c := range moves.changes {
		f.newest = max(f.newest, proto.Timestamp(c.Version))
		f.touches.note(c.Key)
		f.apply(c)
		stays := len(f.offered) > 0 && moves.stays(i)
		for _, s := range f.offered {
			s.deliver(c, stays)
		}
		clear(f.offered)
		f.offered = f.offered[:0]
	}
}

// hideErased hides their streams from the members who are erased in changes, and returns changes without their earlier
// joins. An erasure deletes the removal before it, so the time of that removal is unknown.
func (f *feed) hideErased(changes []*vipkvpb.Change) []*vipkvpb.Change {
	erasedAt := map[membership]uint64{}
	for _, c := range changes {
		if !c.Erased {
			continue
		}
		erasedAt[membership{string(c.Key), c.Member.User}] = c.Version
		for _, w := range f.users[c.Member.User] {
			if m := f.memberOf(w, c.Key); m != nil && m.version < c.Version {
				m.firstSeq = noSeq
			}
		}
	}
	if len(erasedAt) == 0 {
		return changes
	}
	return slices.DeleteFunc(changes, func(c *vipkvpb.Change) bool {
		return c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER && !c.Removed && !c.Erased &&
			c.Version < erasedAt[membership{string(c.Key), c.Member.User}]
	})
}

// noSeq is above all sequence numbers.
const noSeq = ^uint64(0)

// apply offers a change to the followers that it concerns.
func (f *feed) apply(c *vipkvpb.Change) {
	switch c.Kind {
	case vipkvpb.ChangeKind_CHANGE_KIND_MEMBER:
		for _, w := range f.users[c.Member.User] {
			f.applyMember(w, c)
		}
	case vipkvpb.ChangeKind_CHANGE_KIND_CURSOR, vipkvpb.ChangeKind_CHANGE_KIND_STATE:
		for _, w := range f.users[c.Member.User] {
			if (w.states || c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR) && f.memberOf(w, c.Key) != nil {
				f.offer(w, c)
			}
		}
	case vipkvpb.ChangeKind_CHANGE_KIND_ANNOTATION:
		f.applyAnnotation(c)
	case vipkvpb.ChangeKind_CHANGE_KIND_APPEND, vipkvpb.ChangeKind_CHANGE_KIND_REPLACE, vipkvpb.ChangeKind_CHANGE_KIND_REDACT,
		vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE:
		if s := f.streams[string(c.Key)]; s != nil {
			for _, m := range s.members {
				if c.Record == nil && m.firstSeq != noSeq || c.Record != nil && c.Record.Seq >= m.firstSeq {
					f.offer(m.follower, c)
				}
			}
		}
	}
}

func (f *feed) applyAnnotation(c *vipkvpb.Change) {
	s, seq := f.streams[string(c.Key)], c.Annotation.Seq
	if s == nil {
		return
	}
	for _, m := range s.members {
		if m.follower.annotations && (seq == 0 && m.firstSeq != noSeq || seq >= m.firstSeq) {
			f.offer(m.follower, c)
		}
	}
}

func (f *feed) applyMember(w *follower, c *vipkvpb.Change) {
	if w.state == loading {
		if w.queued { // the read will see it
			return
		}
		if w.early == nil {
			w.early = map[string]*vipkvpb.Change{}
		}
		if w.early[string(c.Key)] == nil {
			f.addCandidate(w, c.Key)
		}
		w.early[string(c.Key)] = c
		return
	}
	switch m := f.memberOf(w, c.Key); {
	case m == nil && c.Removed && !c.Erased, m != nil && c.Version <= m.version: // the load has read a later state
		return
	case c.Erased && !c.Removed: // the erasure itself follows
		return
	case m == nil && c.Removed: // a catch-up may have read a join that an erasure has deleted before the feed saw it
	case m == nil:
		if err := f.join(w, c.Key, c.Member); err != nil {
			f.fail(w, err)
			return
		}
	case c.Removed:
		f.part(m)
	default:
		m.firstSeq, m.version = c.Member.FirstSeq, c.Version
	}
	f.offer(w, c)
}

// offer makes a follower a recipient of the change that is being applied (I2).
func (f *feed) offer(w *follower, c *vipkvpb.Change) {
	if w.state != live || proto.Timestamp(c.Version) <= w.from {
		return
	}
	if len(w.session.recipients) == 0 {
		f.offered = append(f.offered, w.session)
	}
	w.session.recipients = append(w.session.recipients, w)
}
