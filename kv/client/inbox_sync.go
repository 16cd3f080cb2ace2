package client

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

const syncPageLimit = 1000 // conversations or records

// SyncState says how far a device's copy of a user's conversations has got. The zero value is that of a new device. Store
// it together with the copy, for example with encoding/json if the names of the streams are UTF-8. It never expires.
type SyncState struct {
	Token         []byte                  `json:"token"`         // see InboxOptions.Since
	Conversations map[string]SyncPosition `json:"conversations"` // by stream
}

// SyncPosition is the part of a SyncState for one conversation. The zero value means that the copy must be loaded anew.
type SyncPosition struct {
	Epoch        []byte `json:"epoch"`
	FirstSeq     uint64 `json:"first_seq"`
	ChangedAfter uint64 `json:"changed_after,string"`
}

// SyncOptions holds the options for Sync.
type SyncOptions struct {
	Wait time.Duration // if nothing has changed, wait this long for a change; at most 30 s
	// Recent, if not 0, loads only about this many of the newest records of a conversation that is new to the device. Read
	// older ones with History. Their later edits and recalls are delivered all the same.
	Recent int
}

// Update is a change to a device's copy of one conversation. To apply it:
//
//  1. If Left is true, delete the conversation.
//  2. If Reset is true, delete its records. In any case, delete those below Head.FloorSeq.
//  3. Store each of Records in place of the record with its number.
//
// A conversation with many new records has several updates in a row. An update may repeat records.
type Update struct {
	Conversation      // without LastRecord
	Reset        bool // the conversation is new to the device, or the copy is out of date as a whole
	Records      []Record
}

// Sync yields the updates that bring a device up to date, however long it was away: new, edited and recalled records,
// unread counts, and the conversations that the user has joined or left. After a restore of the tenant, it loads everything
// anew. To stay up to date, call it in a loop with SyncOptions.Wait.
//
// Sync advances state as the caller's loop goes on. So state is never ahead of the updates that were applied, and may be
// stored at any point. The iteration ends after the first error.
func (c *Client) Sync(ctx context.Context, user string, state *SyncState, o SyncOptions) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		s := syncer{c: c, user: user, state: state, o: o, yield: yield}
		if err := s.run(ctx); err != nil && !errors.Is(err, errSyncStopped) {
			yield(Update{}, err)
		}
	}
}

var errSyncStopped = errors.New("the caller has left the loop")

// syncer is one call of Sync.
type syncer struct {
	c     *Client
	user  string
	state *SyncState
	o     SyncOptions
	yield func(Update, error) bool

	unlisted map[string]SyncPosition // in list: the device's conversations that the inbox has not shown yet
	paged    bool                    // the inbox had several pages
	removed  bool                    // the user has left a conversation after the inbox had counted it
}

func (s *syncer) run(ctx context.Context) error {
	if s.o.Recent < 0 {
		return rpcerr.Invalid("options", "must not be negative")
	}
	if s.state.Conversations == nil {
		s.state.Conversations = map[string]SyncPosition{}
	}
	if len(s.state.Token) == 0 {
		return s.list(ctx)
	}
	last, err := s.applyInbox(ctx, InboxOptions{Since: s.state.Token, Wait: s.o.Wait})
	if _, restored := errors.AsType[*rpcerr.GapError](err); restored {
		for stream := range s.state.Conversations {
			s.state.Conversations[stream] = SyncPosition{}
		}
		s.state.Token = nil
		return s.list(ctx)
	}
	if err != nil {
		return err
	}
	// No sync reports what EraseUser has removed, or a changed role hides or shows. Nor does it report a removal if the
	// user joins again during the call. After s.removed, equal numbers prove nothing.
	if len(s.state.Conversations) != last.Total || s.removed {
		return s.list(ctx)
	}
	s.state.Token = last.Token
	return nil
}

// list applies the whole inbox, and then drops the conversations that were not in it.
func (s *syncer) list(ctx context.Context) error {
	s.unlisted = maps.Clone(s.state.Conversations)
	last, err := s.applyInbox(ctx, InboxOptions{Sync: true})
	if err == nil && s.paged { // pages miss the conversations that have moved to the front meanwhile
		last, err = s.applyInbox(ctx, InboxOptions{Since: last.Token})
	}
	if err != nil {
		return err
	}
	for _, stream := range slices.Sorted(maps.Keys(s.unlisted)) {
		if err := s.leave(stream); err != nil {
			return err
		}
	}
	s.state.Token = last.Token
	return nil
}

// applyInbox updates the conversations of all pages, and returns the last page.
func (s *syncer) applyInbox(ctx context.Context, o InboxOptions) (InboxPage, error) {
	for o.Limit = syncPageLimit; ; {
		page, err := s.c.InboxPage(ctx, s.user, o)
		if err != nil {
			return page, err
		}
		for _, v := range page.Conversations {
			delete(s.unlisted, v.Stream)
			if err := s.update(ctx, v, page.At); err != nil {
				return page, err
			}
		}
		if page.Next == nil {
			return page, nil
		}
		o, s.paged = *page.Next, true
	}
}

// update yields the records of a conversation that have changed since its position, and then moves the position to at.
func (s *syncer) update(ctx context.Context, v Conversation, at uint64) error {
	if v.Left {
		return s.leave(v.Stream)
	}
	from := s.state.Conversations[v.Stream]
	u, o := Update{Conversation: v}, &HistoryOptions{Limit: syncPageLimit, ChangedAfter: from.ChangedAfter}
	if u.Reset = !from.matches(v.Head, v.Member); u.Reset {
		from, o.ChangedAfter = SyncPosition{Epoch: v.Head.Epoch, FirstSeq: v.Member.FirstSeq}, 0
		if s.o.Recent > 0 {
			o.After = v.Head.LastSeq - min(v.Head.LastSeq, uint64(s.o.Recent))
		}
	}
	for o != nil {
		page, err := s.c.HistoryPage(ctx, v.Stream, s.user, *o)
		if _, removed := errors.AsType[*rpcerr.NotMemberError](err); removed {
			s.removed = true
			return s.leave(v.Stream)
		}
		if err != nil {
			return err
		}
		u.Head, u.Member, u.Records, o = page.Head, page.Member, page.Records, page.Next
		u.Unread = u.Member.Unread(u.Head)
		if !from.matches(u.Head, u.Member) { // the user has left and joined again since the inbox was read
			s.invalidate(v.Stream)
			return s.update(ctx, u.Conversation, at)
		}
		if len(u.Records) == 0 && o != nil {
			continue
		}
		if u.Reset {
			s.state.Conversations[v.Stream] = SyncPosition{}
		}
		if !s.yield(u, nil) {
			return errSyncStopped
		}
		u.Reset = false
	}
	from.ChangedAfter = at
	s.state.Conversations[v.Stream] = from
	return nil
}

// matches reports whether the position belongs to this incarnation of the stream, and to the same visible history.
func (p SyncPosition) matches(h Head, m Member) bool {
	return bytes.Equal(p.Epoch, h.Epoch) && p.FirstSeq == m.FirstSeq
}

// invalidate makes the next update of a conversation that the device has begin anew.
func (s *syncer) invalidate(stream string) {
	if _, known := s.state.Conversations[stream]; known {
		s.state.Conversations[stream] = SyncPosition{}
	}
}

// leave drops a conversation, if the device has it.
func (s *syncer) leave(stream string) error {
	if _, known := s.state.Conversations[stream]; !known {
		return nil
	}
	s.invalidate(stream) // in case the caller applies the update and stops, and the user then joins again
	if !s.yield(Update{Conversation: Conversation{Stream: stream, Left: true}}, nil) {
		return errSyncStopped
	}
	delete(s.state.Conversations, stream)
	return nil
}
