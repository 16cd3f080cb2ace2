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
		f.spawn(func() { f.load(w) })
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
		f.budget.RemoveWatch(w.size())
	}
	f.waiting = nil
	return nil
}

// load reads the conversations of w, and then those of the followers that wait.
func (f *feed) load(w *follower) {
	for w != nil {
		conversations, now, err := f.read(w.user)
		if err == nil {
			err = w.session.reader.Bill(f.ctx, len(conversations))
		}
		f.mu.Lock()
		if err == nil && w.state != ended {
			err = f.admit(w, conversations, now)
		}
		if err != nil && w.state != ended {
			f.fail(w, err)
		}
		if w = f.dequeue(); w == nil {
			f.loaders--
		}
		f.mu.Unlock()
	}
}

// read returns a user's conversations, and a timestamp that is above the versions that it has seen.
func (f *feed) read(user string) ([]*vipkvpb.Conversation, proto.Timestamp, error) {
	ctx, cancel := context.WithTimeout(f.ctx, loadTimeout)
	defer cancel()
	conversations, err := f.cfg.Conversations(ctx, f.id, user)
	if err != nil && ctx.Err() == nil {
		return nil, 0, err
	}
	var now proto.Timestamp
	if err == nil {
		now, err = f.cfg.Now(ctx)
	}
	if err != nil { // Unavailable lets the client start again on another node
		return nil, 0, status.Errorf(codes.Unavailable, "read a user's conversations: %v", err)
	}
	return conversations, now, nil
}

// admit makes a follower live. For each stream, the later of the read and the feed's changes decides.
func (f *feed) admit(w *follower, conversations []*vipkvpb.Conversation, now proto.Timestamp) error {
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
	w.early, w.from = nil, now
	w.session.sync(w)
	return nil
}
