package online

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// loadersMax bounds the users of one tenant whose conversations are being read. So when all users of a failed node or
	// gateway return at once, they leave room for the tenant's other calls.
	loadersMax  = 32
	loadTimeout = 8 * time.Second
)

// enqueue makes a new follower wait for a loader.
func (f *feed) enqueue(w *follower) {
	w.queued, f.waiting = true, append(f.waiting, w)
	f.startLoaders()
}

// startLoaders does nothing until the feed's watch has begun, because a join between a read and that moment would be lost.
func (f *feed) startLoaders() {
	for ; f.tokens != nil && f.loaders < loadersMax; f.loaders++ {
		w := f.dequeue()
		if w == nil {
			return
		}
		l := f.beginLoad(w)
		f.spawn(func() { f.load(l) })
	}
}

// dequeue returns the next follower to load, or nil.
func (f *feed) dequeue() *follower {
	for len(f.waiting) > 0 {
		w := f.waiting[0]
		f.waiting[0], f.waiting, w.queued = nil, f.waiting[1:], false
		if w.state != ended {
			return w
		}
		w.session.budget.RemoveWatch(w.size())
	}
	f.waiting = nil
	return nil
}

// load is the read of one follower's conversations.
type load struct {
	*follower
	since proto.Timestamp // of WatchStart.since; 0 if there is none, or it is not valid
	began uint32          // touches.count before the read

	conversations []*vipkvpb.Conversation
	changed       proto.Timestamp // a sync with a token from then or later would return none of them
	now           proto.Timestamp // above the versions that the read has seen
}

func (f *feed) beginLoad(w *follower) *load {
	l := &load{follower: w}
	if len(w.since) > 0 {
		if f.touches == nil {
			f.touches = new(touches)
		}
		l.since, l.began, w.since = f.tokens.At(w.user, w.session.reader.Rights(), w.since), f.touches.count, nil
	}
	return l
}

// load carries out l, and then the loads of the followers that wait.
func (f *feed) load(l *load) {
	for l != nil {
		err := f.read(l)
		if err == nil {
			err = l.session.reader.Bill(f.ctx, len(l.conversations))
		}
		f.mu.Lock()
		if err == nil && l.state != ended {
			err = f.admit(l)
		}
		if err != nil && l.state != ended {
			f.fail(l.follower, err)
		}
		l = nil
		if w := f.dequeue(); w != nil {
			l = f.beginLoad(w)
		} else if f.loaders--; f.loaders == 0 {
			f.touches = nil
		}
		f.mu.Unlock()
	}
}

// read sets the results of a load.
func (f *feed) read(l *load) (err error) {
	ctx, cancel := context.WithTimeout(f.ctx, loadTimeout)
	defer cancel()
	if err = f.readConversations(ctx, l); err != nil && ctx.Err() == nil {
		return err
	}
	if err == nil {
		l.now, err = f.cfg.Now(ctx)
	}
	if err != nil { // Unavailable lets the client start again on another node
		return status.Errorf(codes.Unavailable, "read a user's conversations: %v", err)
	}
	return nil
}

// readConversations reads a user's conversations, after their leaders have learned that this node wants them (I6).
func (f *feed) readConversations(ctx context.Context, l *load) error {
	store := f.cfg.Store(f.id)
	names, err := store.Joined(ctx, l.user, 0)
	if err != nil {
		return err
	}
	f.mu.Lock()
	for i := 0; i < len(names) && l.state != ended; i++ {
		f.addCandidate(l.follower, names[i])
	}
	f.mu.Unlock()
	if err := f.source.AwaitWanted(ctx, names); err != nil {
		return err
	}
	entries, err := store.Entries(ctx, l.user, names)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.GetConversation() != nil { // the index alone makes nobody a member
			l.conversations, l.changed = append(l.conversations, e.Conversation), max(l.changed, proto.Timestamp(max(e.Changed, e.EditsUntil)))
		}
	}
	return nil
}

// admit makes a follower live. For each stream, the later of the read and the feed's changes decides.
func (f *feed) admit(l *load) error {
	w, conversations := l.follower, l.conversations
	resumption := f.resumption(l) // before w.early changes
	w.joined = make([]*member, 0, len(conversations))
	for _, c := range conversations {
		if w.early[string(c.Stream)].GetVersion() > c.Member.Version {
			continue
		}
		delete(w.early, string(c.Stream))
		if err := f.join(w, c.Stream, c.Member); err != nil {
			return err
		}
	}
	for _, c := range w.early {
		if c.Removed || c.Erased {
			continue
		}
		if err := f.join(w, c.Key, c.Member); err != nil {
			return err
		}
	}
	f.dropCandidates(w)
	if w.early = nil; resumption != nil {
		w.state, w.from, w.saved = live, l.since, l.since
		w.session.queue(resumption)
		return nil
	}
	w.from = l.now
	w.session.sync(w)
	return nil
}
