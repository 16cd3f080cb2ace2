package main

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A page that has missed more than missedMax messages of a room gets only the newest ones.
const missedMax = 1000

// event is what the server pushes to a page. It has one of these groups of fields, or none if it only keeps the
// connection open.
type event struct {
	Updates []update `json:"updates,omitempty"`
	Token   []byte   `json:"token,omitempty"` // for the page's client.SyncState

	Members map[string]uint64 `json:"members,omitempty"` // all members of the open room, with their read cursors
	Cursors map[string]uint64 `json:"cursors,omitempty"` // those of the cursors that have advanced

	Typing string `json:"typing,omitempty"` // a user who is typing in the open room

	Error string `json:"error,omitempty"` // why the page cannot continue from its state
}

// update is a client.Update as the page gets it.
type update struct {
	Room     string              `json:"room"`
	Left     bool                `json:"left"`
	Reset    bool                `json:"reset"`
	First    uint64              `json:"first"` // the number of the oldest message that the user may see
	Last     uint64              `json:"last"`
	Unread   uint64              `json:"unread"`            // recalled messages included
	Badge    int                 `json:"badge"`             // the unread messages that can be read
	Preview  *message            `json:"preview,omitempty"` // the newest message that can be read
	Messages []message           `json:"messages"`
	Position client.SyncPosition `json:"position"` // for the page's client.SyncState

	Title       string       `json:"title"`             // empty: the page takes it from the name of the stream
	Order       int64        `json:"order"`             // the time of the preview, in milliseconds
	Cleared     []uint64     `json:"cleared,omitempty"` // the messages that have no other annotations than those below
	Annotations []annotation `json:"annotations,omitempty"`
	Threads     []thread     `json:"threads,omitempty"`

	// The user's private state.
	Muted  bool        `json:"muted"`
	Alerts []alert     `json:"alerts,omitempty"`
	Hidden [][2]uint64 `json:"hidden,omitempty"` // the ranges of messages that the user has deleted for themselves
}

func (r rooms) updateOf(ctx context.Context, user string, u client.Update) (update, error) {
	out := update{Room: u.Stream, Left: u.Left, Reset: u.Reset, Unread: u.Unread, Position: u.Position, Muted: u.Member.State.Muted}
	if strings.HasPrefix(u.Stream, selfPrefix) { // the page keeps only its position
		return out, nil
	}
	for _, n := range u.Member.State.Notices {
		out.Alerts = append(out.Alerts, alert{n.Seq, n.Root, n.Mention})
	}
	for _, h := range u.Member.State.Hidden {
		out.Hidden = append(out.Hidden, [2]uint64{h.First, h.Last})
	}
	for _, t := range u.Threads {
		out.Threads = append(out.Threads, threadOf(t))
	}
	out.First, out.Last, out.Order = max(u.Member.FirstSeq, u.Head.FloorSeq), u.Head.LastSeq, u.Time().UnixMilli()
	out.Messages, out.Title = messagesOf(u.Records), appValueOf(u.Annotation.Value).Title
	if strings.HasPrefix(u.Stream, directPrefix) {
		out.Title = anyAlias.FindString(strings.Replace(u.Stream, r.alias(user), "", 1))
	}
	for _, set := range u.AnnotationSets {
		out.Cleared, out.Annotations = append(out.Cleared, set.Seq), append(out.Annotations, annotationsOf(set.Annotations)...)
	}
	out.Annotations = append(out.Annotations, annotationsOf(u.Annotations)...)
	texts := append(noticesIn(out.Messages, out.Annotations), &out.Title)
	if u.Badge.Preview != nil {
		preview := []message{messageOf(*u.Badge.Preview)}
		out.Badge, out.Preview, texts = u.Badge.Count, &preview[0], append(texts, noticesIn(preview, nil)...)
	}
	err := r.resolve(ctx, texts...)
	return out, err
}

// followInbox delivers what changes in a user's rooms after from, until ctx ends or a call fails. The first event has all
// that the page has missed. The page keeps its position, so it can continue on any server, however long it was away.
//
// The pages of one server share their calls to the cluster, which sends the server only the messages of its own users.
func (r rooms) followInbox(ctx context.Context, user string, from client.SyncState, deliver func(event) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	state, live := &client.FollowState{SyncState: from}, false
	var updates []update
	flush := func() {
		if err := deliver(event{Updates: updates, Token: state.Token}); err != nil {
			cancel(err)
		}
		updates, live = nil, true
	}
	o := client.FollowOptions{Recent: pageMessages, MaxBehind: missedMax, Annotations: true, Badges: true, Replies: true, OnLive: flush}
	for u, err := range r.c.FollowInbox(ctx, user, state, o) {
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if !validRoom.MatchString(u.Stream) && u.Stream != selfPrefix+r.alias(user) { // other programs may have conversations in this tenant
			continue
		}
		next, err := r.updateOf(ctx, user, u)
		if err != nil {
			return err
		}
		if updates = append(updates, next); live {
			flush()
		}
	}
	return nil
}

// keepOpen delivers empty events until ctx ends, so that no proxy closes an idle connection.
func keepOpen(ctx context.Context, deliver func(event) error) error {
	ticker := time.NewTicker(25 * time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			if err := deliver(event{}); err != nil {
				return err
			}
		}
	}
}

// followReceipts delivers the members of one room and their read cursors, until ctx ends or a call fails. An inbox does
// not report the cursors of others, so this takes a watch. A watch checks no membership, so followReceipts reads the
// members as the user whenever they change, and delivers nothing while the user is not among them.
func (r rooms) followReceipts(ctx context.Context, user, room string, deliver func(event) error) error {
	begun, isMember := false, false
	for batch, err := range r.c.Watch(ctx, client.Stream(room).WithMembers().WithCursors(), client.WatchOptions{KeysOnly: true}) {
		if err != nil {
			return err
		}
		e := event{Cursors: map[string]uint64{}}
		if !begun || slices.ContainsFunc(batch.Changes, func(c client.Change) bool { return c.Kind == client.ChangeMember }) {
			if e.Members, err = r.members(ctx, user, room); err != nil && !is[*rpcerr.NotMemberError](err) {
				return err
			}
			begun, isMember = true, err == nil
		} else {
			for _, c := range batch.Changes {
				if c.Kind == client.ChangeCursor {
					e.Cursors[c.Member.User] = max(e.Cursors[c.Member.User], c.Member.ReadSeq)
				}
			}
		}
		if isMember && len(e.Members)+len(e.Cursors) > 0 {
			if err := deliver(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// members returns the read cursor of each member of a user's room.
func (r rooms) members(ctx context.Context, user, room string) (map[string]uint64, error) {
	cursors := map[string]uint64{}
	for m, err := range r.c.Members(ctx, room, client.MembersOptions{User: user, Limit: 1000}) {
		if err != nil {
			return nil, err
		}
		if m.User != assistantName { // it joins only to answer in threads
			cursors[m.User] = m.ReadSeq
		}
	}
	return cursors, nil
}
