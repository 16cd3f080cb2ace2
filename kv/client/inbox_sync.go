package client

import (
	"bytes"
	"cmp"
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
	Annotations  bool   `json:"annotations,omitempty"`         // the copy was loaded with the option Annotations
	HiddenSince  uint64 `json:"hidden_since,string,omitempty"` // of the MemberState whose hidden records the copy lacks
}

func positionOf(h Head, m Member, changedAfter uint64, annotations bool) SyncPosition {
	return SyncPosition{Epoch: h.Epoch, FirstSeq: m.FirstSeq, ChangedAfter: changedAfter, Annotations: annotations, HiddenSince: m.State.HiddenSince}
}

// SyncOptions holds the options for Sync.
type SyncOptions struct {
	Wait time.Duration // if nothing has changed, wait this long for a change; at most 30 s
	// Recent, if not 0, loads only about this many of the newest records of a conversation that is new to the device. Read
	// older ones with History. Their later edits and recalls are delivered all the same.
	Recent int
	// MaxBehind, if not 0, bounds the catch-up of each conversation. One in which the device has missed more new, edited or
	// recalled records begins anew, with Update.Reset and the Recent newest records. It is also the default of Recent.
	MaxBehind int
	// Annotations also delivers the annotations of conversations and records. A record whose annotations have changed then
	// counts towards MaxBehind. If the state was stored with the other setting, each conversation is loaded anew once.
	Annotations bool
	// Badges sets Update.Badge. It does not show in the state, so a device that turns it on gets its first badges from Inbox.
	Badges bool
	// Replies sets Update.Threads. Like Badges, it does not show in the state, so turn it on for a new state.
	Replies bool
}

// Update is a change to a device's copy of one conversation. To apply it:
//
//  1. If Left is true, delete the conversation.
//  2. If Reset is true, delete its records. In any case, delete those below Head.FloorSeq, and those that
//     Member.State hides.
//  3. Store each of Records in place of the record with its number.
//  4. With the option Annotations, store Annotation, which is always the conversation's current one. Keep those of the
//     records apart from the records, as ApplyAnnotations does.
//
// A conversation with many new records has several updates in a row. An update may repeat records.
type Update struct {
	Conversation          // without LastRecord
	Reset        bool     // the conversation is new to the device, or the copy is out of date as a whole
	Records      []Record // without their annotations

	// Position and Token let a device keep its own SyncState, without being sent the whole of it. With the update, it stores
	// Position as that of Stream, or deletes that if Left is true. It stores Token unless that is empty. The last update of a
	// catch-up usually has a new token; a device without that one only reads more the next time.
	Position SyncPosition
	Token    []byte

	// AnnotationSets replace all annotations of their records. Each of Annotations, which only FollowInbox sets, replaces that
	// of its user on its record, or deletes it if its value is empty. Both may concern records that the device has not loaded.
	AnnotationSets []AnnotationSet
	Annotations    []Annotation

	// Threads replace the threads of their roots, which the device may not have loaded. They need the option Replies. A reply that
	// FollowInbox yields live comes without its thread, so use ApplyThreads.
	Threads []Thread `json:",omitempty"`
}

// Sync yields the updates that bring a device up to date, however long it was away: new, edited and recalled records,
// unread counts, private states, and the conversations that the user has joined or left.
// After a restore of the tenant, it loads everything
// anew. It reads many conversations at a time, and yields the one with the newest record first. To stay up to date, call it
// in a loop with SyncOptions.Wait.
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
	c         *Client
	user      string
	state     *SyncState
	o         SyncOptions
	yield     func(Update, error) bool
	delivered map[string]*Delivered // of FollowInbox; nil for Sync

	unlisted map[string]SyncPosition // the device's conversations that the inbox has yet to show: the outdated ones, or in list all
	paged    bool                    // the inbox had several pages
	removed  bool                    // the user has left a conversation after the inbox had counted it
}

func (s *syncer) run(ctx context.Context) error {
	if min(s.o.Recent, s.o.MaxBehind) < 0 {
		return rpcerr.Invalid("options", "must not be negative")
	}
	if s.state.Conversations == nil {
		s.state.Conversations = map[string]SyncPosition{}
	}
	if len(s.state.Token) == 0 {
		return s.list(ctx)
	}
	if s.unlisted = s.state.outdated(s.o.Annotations); len(s.unlisted) > 0 {
		s.o.Wait = 0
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
	if !s.agreesWith(last) {
		return s.list(ctx)
	}
	s.state.Token = last.Token
	return nil
}

// outdated returns the conversations that must be loaded anew, even if they have not changed since the state's token.
func (s *SyncState) outdated(annotations bool) map[string]SyncPosition {
	found := map[string]SyncPosition{}
	for stream, p := range s.Conversations {
		if len(p.Epoch) == 0 || p.Annotations != annotations {
			found[stream] = p
		}
	}
	return found
}

// agreesWith reports whether the state has the conversations that a page counts. No sync reports what EraseUser has removed,
// or a changed role hides, or a removal if the user joins again during the call. After s.removed, equal numbers prove nothing.
func (s *syncer) agreesWith(page InboxPage) bool {
	return len(s.state.Conversations) == page.Total && !s.removed && len(s.unlisted) == 0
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
	var changed []Conversation
	for o.Limit = syncPageLimit; ; {
		page, err := s.c.InboxPage(ctx, s.user, o)
		if err != nil {
			return page, err
		}
		for _, v := range page.Conversations {
			if delete(s.unlisted, v.Stream); !v.Left {
				changed = append(changed, v)
			} else if err := s.leave(v.Stream); err != nil {
				return page, err
			}
		}
		if page.Next == nil {
			slices.SortStableFunc(changed, func(a, b Conversation) int {
				return cmp.Or(b.Time().Compare(a.Time()), cmp.Compare(b.Head.LastVersion, a.Head.LastVersion))
			})
			return page, s.updateAll(ctx, changed, page)
		}
		o, s.paged = *page.Next, true
	}
}

// updateAll updates conversations in turn, while it reads the next ones. It returns after all its goroutines.
func (s *syncer) updateAll(ctx context.Context, changed []Conversation, page InboxPage) error {
	ctx, cancel := context.WithCancel(ctx)
	var window []*catchUp // of the first of changed
	defer func() {
		cancel()
		for _, r := range window {
			if r.ahead != nil {
				_, _ = r.take(ctx, s.c)
			}
		}
	}()
	for ; len(changed) > 0; changed, window = changed[1:], window[1:] {
		for len(window) < min(len(changed), 1+readAheadWindow) {
			r := s.newCatchUp(changed[len(window)])
			if len(window) > 0 && !r.readAhead(ctx, s.c) {
				break
			}
			window = append(window, r)
		}
		if err := s.update(ctx, window[0], page, len(changed) == 1); err != nil {
			return err
		}
	}
	return nil
}

// update yields the records of a conversation that have changed since its position, and then raises the position to page.At.
// The last conversation's last update gets the page's token, if the device then lacks nothing.
func (s *syncer) update(ctx context.Context, r *catchUp, page InboxPage, last bool) error {
	for stream, positions := r.stream, s.state.Conversations; ; {
		u, err := r.take(ctx, s.c)
		if err != nil {
			return err
		}
		if u.Left {
			s.removed = true
			return s.leave(stream)
		}
		if positions[stream] = positions[stream].hiding(u.Member); u.Reset { // the caller may apply the update and stop
			positions[stream] = SyncPosition{}
		}
		if u.Position, u.Token = positions[stream], s.state.Token; r.next == nil {
			if u.Position = r.from.raised(page.At); last && len(page.Token) > 0 && s.agreesWith(page) {
				u.Token = page.Token
			}
		}
		if !s.yield(u, nil) {
			return errSyncStopped
		}
		if r.next == nil {
			positions[stream] = u.Position.raised(positions[stream].ChangedAfter) // FollowInbox may have got further
			return nil
		}
	}
}

// raised returns the position with a ChangedAfter of at least at.
func (p SyncPosition) raised(at uint64) SyncPosition {
	p.ChangedAfter = max(p.ChangedAfter, at)
	return p
}

// matches reports whether the position belongs to this incarnation of the stream, and to the same visible history.
func (p SyncPosition) matches(h Head, m Member) bool {
	return bytes.Equal(p.Epoch, h.Epoch) && p.FirstSeq == m.FirstSeq && p.stillHidden(m)
}

// stillHidden reports whether the records that the copy lacks because they were hidden still are.
func (p SyncPosition) stillHidden(m Member) bool {
	return p.HiddenSince == 0 || p.HiddenSince == m.State.HiddenSince
}

// hiding returns the position of a copy that lacks the records which the member has hidden.
func (p SyncPosition) hiding(m Member) SyncPosition {
	p.HiddenSince = m.State.HiddenSince
	return p
}

// leave drops a conversation, if the device has it.
func (s *syncer) leave(stream string) error {
	if _, known := s.state.Conversations[stream]; !known {
		return nil
	}
	s.state.Conversations[stream] = SyncPosition{} // in case the caller applies the update and stops, and the user then joins again
	if !s.yield(Update{Conversation: Conversation{Stream: stream, Left: true}, Token: s.state.Token}, nil) {
		return errSyncStopped
	}
	delete(s.state.Conversations, stream)
	return nil
}
