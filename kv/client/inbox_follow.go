package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// followCallsMax bounds the FollowInbox loops of one credential that are starting, and the calls that its other loops
	// have in progress. When a node fails, all its users start again at once. They must not crowd out the other calls, nor
	// hold up a loop that is live and reads a new conversation.
	followCallsMax = 32
	// listLimit lets one page hold all conversations of a user, unless their names are long.
	listLimit = 10_000
)

// FollowState says how far FollowInbox has got for one user. The zero value is that of a new device. It never expires, and
// can be stored like a SyncState. A state with only the SyncState loses nothing either, but may repeat records.
type FollowState struct {
	SyncState
	Delivered map[string]*Delivered `json:"delivered"` // by stream
}

// Delivered is what a FollowState knows of one conversation, besides its SyncPosition.
type Delivered struct {
	Head    Head              `json:"head"`
	Member  Member            `json:"member"`          // with its private state, such as a draft
	LastSeq uint64            `json:"last_seq"`        // the greatest number yielded
	Edits   map[uint64]uint64 `json:"edits,omitempty"` // by number: the versions yielded above SyncPosition.ChangedAfter

	Annotation Annotation `json:"annotation,omitzero"` // of the conversation itself
}

// FollowOptions holds the options for FollowInbox.
type FollowOptions struct {
	Recent int // see SyncOptions
	// FromNow, with a new state, yields the user's conversations without their records, and then only what happens later.
	FromNow bool
	// Since, with a new state, is an InboxPage.Token. The loop then begins with the records that were sent, edited or
	// recalled after it, and the conversations that were left. One from before a restore fails with *rpcerr.GapError.
	Since []byte
	// OnLive, if set, is called whenever the loop has caught up: at its start, and after each interruption. It runs on the
	// loop's goroutine.
	OnLive      func()
	MaxBehind   int  // see SyncOptions
	Annotations bool // see SyncOptions
	Badges      bool // see SyncOptions
	Replies     bool // see SyncOptions
}

// FollowInbox yields what Sync does, and then each change of the user's conversations as it happens: new, edited and
// recalled records, truncations, the user's joins and removals, moves of the user's read cursor, and changes of Member.State.
// It yields each record once and in its conversation's order, and again for each edit or recall. Only an update with Reset starts a conversation
// anew. The bodies of records may be shared with other loops, and must not be modified. Head.Members and Head.Keep are
// those of the last catch-up.
//
// state includes the update that is being yielded, so store both together. A later call with that state continues after
// that update.
//
// A gateway calls FollowInbox for each user who is connected to it. The loops of one credential share their calls to a
// node, so a group's message arrives once for all of them. A slow loop delays no other, and catches up by itself. Once it
// has begun, a loop reconnects for as long as ctx lasts. The iteration ends after the first error, which is that of ctx if
// it ends.
func (c *Client) FollowInbox(ctx context.Context, user string, state *FollowState, o FollowOptions) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		queued := *c
		queued.follows = true
		f := follower{c: &queued, user: user, state: state, o: o, yield: yield, left: map[string]uint64{}, sets: map[recordRef]uint64{},
			badges: map[string]Badge{}}
		queued.endFollowStart = f.endStart
		if err := f.run(ctx); !errors.Is(err, errSyncStopped) {
			yield(Update{}, cmp.Or(ctx.Err(), err))
		}
	}
}

// follower is one call of FollowInbox.
type follower struct {
	c     *Client
	user  string
	state *FollowState
	o     FollowOptions
	yield func(Update, error) bool
	// left has the newest version yielded of each conversation that a read has found left, while the watch may be behind that.
	left map[string]uint64
	// counted has the version of some threads that recount has read, so that an erasure does not read a thread for each reply.
	counted map[recordRef]uint64
	// sets has the version of each AnnotationSet that was yielded, while the watch may be behind that.
	sets map[recordRef]uint64
	// outdated is SyncState.outdated at the start of the catch-up. The state's token may not lead to these conversations again,
	// so they get a position only with their last page.
	outdated map[string]SyncPosition
	// badges has the current badges, by stream. They hold the text of messages, so they are no part of the stored state.
	badges map[string]Badge
}

// start waits for a turn in pool.followStarts, and starts the watch. The loop's calls need no other turn until endStart,
// so the users of a storm become live one after the other, and not all at its end.
func (f *follower) start(ctx context.Context) (*activeWatch, error) {
	if err := f.c.pool.followStarts.Acquire(ctx, f.c.opts.Credential); err != nil {
		return nil, err
	}
	f.c.follows = false
	inbox := &vipkvpb.WatchTarget{Kind: &vipkvpb.WatchTarget_Inbox{Inbox: f.user}, Annotations: f.o.Annotations, States: true}
	return f.c.startWatch(ctx, Target{message: inbox}, WatchOptions{}, f.state.Token)
}

// endStart ends the turn of start, if the loop has it. It precedes the caller's code, which may take any time.
func (f *follower) endStart() {
	if !f.c.follows {
		f.c.follows = true
		f.c.pool.followStarts.Release(f.c.opts.Credential)
	}
}

// endFollowTurn ends a call's turn in pool.followTurns, if it still has it. A call that waits for a range gives it up early.
func (c *Client) endFollowTurn(has *bool) {
	if *has {
		*has = false
		c.pool.followTurns.Release(c.opts.Credential)
	}
}

// run returns only with an error.
func (f *follower) run(ctx context.Context) error {
	if min(f.o.Recent, f.o.MaxBehind) < 0 {
		return rpcerr.Invalid("options", "must not be negative")
	}
	if f.o.FromNow && len(f.o.Since) > 0 {
		return rpcerr.Invalid("options", "FromNow and Since exclude each other")
	}
	if len(f.o.Since) > 0 && len(f.state.Token) == 0 && len(f.state.Conversations) == 0 {
		if err := f.startAtToken(ctx); err != nil {
			return err
		}
	}
	if f.state.Conversations == nil {
		f.state.Conversations = map[string]SyncPosition{}
	}
	if f.state.Delivered == nil {
		f.state.Delivered = map[string]*Delivered{}
	}
	var restarts backoff
	for begun := false; ; {
		clear(f.left) // a new watch begins after all that has been read
		clear(f.sets)
		w, err := f.start(ctx)
		started := err == nil
		if started {
			var stopped error
			begun, err = true, w.deliver(ctx, func(b queuedBatch) bool {
				stopped = f.handle(ctx, b)
				return stopped == nil
			})
			err = cmp.Or(stopped, err)
		}
		f.endStart()
		if _, replaced := errors.AsType[*rpcerr.GapError](err); replaced { // the next catch-up loads everything anew
			err = rpcerr.Throttled("the tenant was replaced", 0)
		}
		if !begun || errors.Is(err, errSyncStopped) || !f.c.pauseIfTransient(ctx, err, &restarts, started) {
			return err
		}
	}
}

// startAtToken makes the state that of a device which has synced up to FollowOptions.Since.
func (f *follower) startAtToken(ctx context.Context) error {
	positions, at := map[string]SyncPosition{}, uint64(0)
	// The sync adds the conversations that were left, and those that the pages of the list have missed.
	for _, since := range [][]byte{nil, f.o.Since} {
		for o := (&InboxOptions{Since: since, Limit: listLimit}); o != nil; {
			page, err := f.c.InboxPage(ctx, f.user, *o)
			if err != nil {
				return err
			}
			for _, v := range page.Conversations {
				positions[v.Stream] = positionOf(v.Head, v.Member, 0, f.o.Annotations)
			}
			o, at = page.Next, page.SinceAt
		}
	}
	if at == 0 {
		return status.Error(codes.FailedPrecondition, "follow an inbox: the cluster's release is too old")
	}
	f.state.SyncState = SyncState{Token: f.o.Since, Conversations: positions}
	f.advance(at)
	return nil
}

func (f *follower) handle(ctx context.Context, b queuedBatch) error {
	if b.sync {
		f.outdated = f.state.outdated(f.o.Annotations)
		if !b.unchanged || !f.hasExactly(b.conversations) || len(f.outdated) > 0 {
			if err := f.catchUp(ctx); err != nil {
				return err
			}
		}
		f.outdated = nil
		if f.endStart(); f.o.OnLive != nil {
			f.o.OnLive()
		}
	}
	for i := range b.Changes {
		if err := f.apply(ctx, &b.Changes[i], b.cursorStays); err != nil {
			return err
		}
	}
	if len(b.Token) > 0 {
		f.state.Token = b.Token
		f.advance(b.Resolved)
	}
	return nil
}

// hasExactly reports whether the state has these conversations and no others.
func (f *follower) hasExactly(names [][]byte) bool {
	return len(names) == len(f.state.Conversations) && !slices.ContainsFunc(names, func(name []byte) bool {
		_, known := f.state.Conversations[string(name)]
		return !known
	})
}

// advance notes that all changes up to a timestamp have been yielded.
func (f *follower) advance(resolved uint64) {
	maps.DeleteFunc(f.left, func(_ string, version uint64) bool { return version <= resolved })
	maps.DeleteFunc(f.sets, func(_ recordRef, version uint64) bool { return version <= resolved })
	for stream, at := range f.state.Conversations {
		at.ChangedAfter = max(at.ChangedAfter, resolved)
		f.state.Conversations[stream] = at
		if d := f.state.Delivered[stream]; d != nil {
			maps.DeleteFunc(d.Edits, func(_, version uint64) bool { return version <= at.ChangedAfter })
		}
	}
}

// syncer returns a syncer whose updates pass through f.filter.
func (f *follower) syncer() *syncer {
	o := SyncOptions{Recent: f.o.Recent, MaxBehind: f.o.MaxBehind, Annotations: f.o.Annotations, Badges: f.o.Badges,
		Replies: f.o.Replies}
	return &syncer{c: f.c, user: f.user, state: &f.state.SyncState, o: o,
		delivered: f.state.Delivered, yield: func(u Update, _ error) bool { return f.filter(u) == nil }}
}

func (f *follower) catchUp(ctx context.Context) error {
	if f.o.FromNow && len(f.state.Token) == 0 {
		if complete, err := f.skipToNow(ctx); complete || err != nil {
			return err
		}
	}
	err := f.syncer().run(ctx)
	f.advance(0)
	return err
}

// skipToNow takes the present as the position of each conversation that is new. It reports whether that ends the catch-up.
func (f *follower) skipToNow(ctx context.Context) (complete bool, err error) {
	complete = len(f.state.Conversations) == 0
	var began uint64 // the present of an earlier call, whose state was stored without a token
	for _, p := range f.state.Conversations {
		if p.ChangedAfter != 0 && (began == 0 || p.ChangedAfter < began) {
			began = p.ChangedAfter
		}
	}
	last, err := f.skipPages(ctx, InboxOptions{Sync: true, Limit: listLimit}, began)
	// Pages miss the conversations that move to the front. The watch has the changes of the others.
	if err == nil && len(f.state.Conversations) < last.Total {
		_, err = f.skipPages(ctx, InboxOptions{Since: last.Token, Limit: listLimit}, began)
	}
	if err == nil && complete {
		f.state.Token = last.Token
	}
	return complete, err
}

// skipPages starts the new conversations of all pages at began, or else at the present, and returns the last page.
func (f *follower) skipPages(ctx context.Context, o InboxOptions, began uint64) (InboxPage, error) {
	for o.Annotations, o.Badges = f.o.Annotations, f.o.Badges; ; {
		page, err := f.c.InboxPage(ctx, f.user, o)
		if err != nil {
			return page, err
		}
		for _, v := range page.Conversations {
			if _, known := f.state.Conversations[v.Stream]; known || v.Left {
				continue
			}
			lastSeq := v.Head.LastSeq
			if began != 0 && v.Head.LastVersion > began { // the catch-up finds its new records
				lastSeq = 0
			}
			if err := f.reset(v, lastSeq, cmp.Or(began, page.At)); err != nil {
				return page, err
			}
		}
		if page.Next == nil {
			return page, nil
		}
		o = *page.Next
	}
}

// reset starts a conversation after a record and a timestamp, and yields it without records.
func (f *follower) reset(v Conversation, lastSeq, at uint64) error {
	f.state.Conversations[v.Stream] = positionOf(v.Head, v.Member, at, f.o.Annotations)
	f.state.Delivered[v.Stream] = &Delivered{Head: v.Head, Member: v.Member, LastSeq: lastSeq, Annotation: v.Annotation}
	f.setBadge(v.Stream, v.Badge)
	return f.emit(Update{Conversation: v, Reset: true})
}

// filter yields an update of a catch-up, without what has been yielded before.
func (f *follower) filter(u Update) error {
	if u.Left {
		if d := f.state.Delivered[u.Stream]; d != nil {
			f.left[u.Stream] = d.newest()
		}
		return f.leave(u.Stream)
	}
	if _, outdated := f.outdated[u.Stream]; outdated {
		f.state.Conversations[u.Stream] = u.Position
	} else if u.Reset {
		f.state.Conversations[u.Stream] = positionOf(u.Head, u.Member, completeUpTo(u), f.o.Annotations)
	}
	d := f.state.Delivered[u.Stream]
	if d == nil || u.Reset {
		d = &Delivered{}
		f.state.Delivered[u.Stream] = d
	}
	records := u.Records
	u.Records = records[:0]
	for _, r := range records {
		if d.take(r, f.state.Conversations[u.Stream].ChangedAfter) {
			u.Records = append(u.Records, r)
		}
	}
	f.state.Conversations[u.Stream] = f.state.Conversations[u.Stream].raised(u.Position.ChangedAfter)
	f.state.Token = u.Token
	for _, set := range u.AnnotationSets {
		if set.Version > u.Position.ChangedAfter {
			f.sets[recordRef{u.Stream, set.Seq}] = set.Version
		}
	}
	same := !f.setBadge(u.Stream, u.Badge) && u.Member.State.same(d.Member.State) &&
		len(u.Records)+len(u.AnnotationSets)+len(u.Threads) == 0 && u.Member.Version == d.Member.Version && u.Member.ReadSeq == d.Member.ReadSeq &&
		u.Head.FloorSeq == d.Head.FloorSeq && u.Head.Members == d.Head.Members && u.Annotation.Version == d.Annotation.Version
	if d.Head, d.Member, d.Annotation = u.Head, u.Member, u.Annotation; same {
		return nil
	}
	return f.emit(u)
}

// completeUpTo returns a timestamp after which a catch-up finds all that the first page of a conversation lacks. Without
// it, a state that was stored with this page would read the whole history, also what FollowOptions.Recent has left out.
func completeUpTo(first Update) uint64 {
	if n := len(first.Records); n == 0 || first.Records[n-1].Seq == first.Head.LastSeq {
		return first.Head.LastVersion
	}
	for _, r := range slices.Backward(first.Records) {
		if r.State == RecordAppended {
			return r.Version - 1 // the next record may have the same version
		}
	}
	return 0
}

// newest returns the greatest version of the conversation that is known to have been read.
func (d *Delivered) newest() uint64 {
	version := max(d.Head.LastVersion, d.Member.Version)
	for _, edit := range d.Edits {
		version = max(version, edit)
	}
	return version
}

// take reports whether this version of a record has not been yielded yet, and notes it.
func (d *Delivered) take(r Record, changedAfter uint64) bool {
	edited := r.State != RecordAppended && r.Version > max(changedAfter, d.Edits[r.Seq])
	if edited {
		if d.Edits == nil {
			d.Edits = map[uint64]uint64{}
		}
		d.Edits[r.Seq] = r.Version
	}
	isNew := r.Seq > d.LastSeq
	d.LastSeq = max(d.LastSeq, r.Seq)
	return isNew || edited
}

// apply yields a change of the watch, unless a catch-up has read it already.
func (f *follower) apply(ctx context.Context, c *Change, cursorStays bool) error {
	d := f.state.Delivered[c.Stream]
	switch {
	case d != nil && (c.Kind == ChangeMember || c.Kind == ChangeCursor) && c.Version <= d.Member.Version && !d.Member.State.outdatedBy(c):
		return nil
	case d == nil && c.Version <= f.left[c.Stream]:
		return nil
	case c.Removed:
		return f.leave(c.Stream)
	case d == nil || c.Kind == ChangeMember && c.Member.FirstSeq != d.Member.FirstSeq:
		return f.load(ctx, c)
	}
	// The reads may fail, so they precede all changes of the state.
	badge, private, err := f.badgeAndState(ctx, d, c)
	if err != nil {
		return err
	}
	threads, err := f.recount(ctx, c, private)
	if err != nil {
		return err
	}
	otherBadge := !d.Member.State.same(private)
	d.Member.State = private
	otherBadge = f.o.Badges && f.setBadge(c.Stream, badge.after(c, d.Member, cursorStays)) || otherBadge
	if c.Kind == ChangeAnnotation {
		return f.annotate(d, c)
	}
	at := f.state.Conversations[c.Stream]
	if !at.stillHidden(d.Member) {
		return f.load(ctx, c)
	}
	f.state.Conversations[c.Stream] = at.hiding(d.Member)
	records, changed := d.apply(c, at.ChangedAfter, cursorStays)
	if !changed && !otherBadge && len(threads) == 0 {
		return nil
	} else if !changed {
		records = nil
	}
	return f.emit(Update{Conversation: d.conversation(c.Stream), Records: records, Threads: threads})
}

func (d *Delivered) conversation(stream string) Conversation {
	return Conversation{Stream: stream, Head: d.Head, Member: d.Member, Unread: d.Member.Unread(d.Head), Annotation: d.Annotation}
}

// apply returns the record of a change if it is new, and whether the change has any effect.
func (d *Delivered) apply(c *Change, changedAfter uint64, cursorStays bool) (records []Record, changed bool) {
	switch c.Kind {
	case ChangeMember:
		readSeq, private := d.Member.ReadSeq, d.Member.State
		d.Member = c.Member
		d.Member.ReadSeq, d.Member.State = readSeq, private
		return nil, true
	case ChangeState:
		return nil, false
	case ChangeCursor:
		changed = c.Member.ReadSeq > d.Member.ReadSeq
		d.Member.ReadSeq = max(d.Member.ReadSeq, c.Member.ReadSeq)
		return nil, changed
	case ChangeTruncate:
		changed = c.FloorSeq > d.Head.FloorSeq
		d.Head.FloorSeq = max(d.Head.FloorSeq, c.FloorSeq)
		return nil, changed
	}
	r := c.Record
	if r.Seq < d.Member.FirstSeq || c.Kind == ChangeAppend && r.Seq <= d.LastSeq || !d.take(r, changedAfter) {
		return nil, false
	}
	if r.Seq > d.Head.LastSeq {
		d.Head.LastSeq, d.Head.LastVersion, d.Head.LastOriginalTime = r.Seq, c.Version, r.OriginalTime
	}
	if c.Kind == ChangeAppend && r.Sender == d.Member.User && !cursorStays { // the change of the cursor follows, and then has no effect
		d.Member.ReadSeq = max(d.Member.ReadSeq, r.Seq)
	}
	return []Record{r}, !c.Truncated && r.Seq >= d.Head.FloorSeq && !d.Member.State.Hides(r.Seq)
}

// load reads a conversation that is new to the state, or in which the member now sees other records. The read includes
// the change.
func (f *follower) load(ctx context.Context, c *Change) error {
	joined := c.Kind == ChangeMember
	now, err := f.c.HistoryPage(ctx, c.Stream, f.user, HistoryOptions{Before: 1, Limit: 1})
	if _, removed := errors.AsType[*rpcerr.NotMemberError](err); err != nil && !removed {
		return err
	}
	if err == nil && (!joined || now.Member.FirstSeq == c.Member.FirstSeq) {
		at := max(c.Version, f.state.Conversations[c.Stream].ChangedAfter)
		err := f.syncer().updateAll(ctx, []Conversation{{Stream: c.Stream, Head: now.Head, Member: now.Member}}, InboxPage{At: at})
		if err != nil || f.state.Delivered[c.Stream] != nil {
			return err
		}
	}
	if !joined || c.Version <= f.left[c.Stream] {
		return nil
	}
	// This membership has ended already. The watch has its records, and then its end.
	head := Head{Exists: true, LastSeq: c.Member.FirstSeq - 1, FloorSeq: 1}
	return f.reset(Conversation{Stream: c.Stream, Head: head, Member: c.Member}, head.LastSeq, c.Version)
}

// leave drops a conversation, if the state has it.
func (f *follower) leave(stream string) error {
	if _, known := f.state.Conversations[stream]; !known {
		return nil
	}
	delete(f.state.Conversations, stream)
	delete(f.state.Delivered, stream)
	delete(f.badges, stream)
	return f.emit(Update{Conversation: Conversation{Stream: stream, Left: true}})
}

func (f *follower) emit(u Update) error {
	u.Position, u.Token, u.Badge = f.state.Conversations[u.Stream], f.state.Token, f.badges[u.Stream]
	if f.endStart(); !f.yield(u, nil) {
		return errSyncStopped
	}
	return nil
}
