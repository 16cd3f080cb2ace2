package clienttest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// inboxToken is the content of a sync token, and of a page token.
type inboxToken struct {
	Tenant uint32
	User   string
	At     uint64
	Last   *inboxRank // in a page token: the last conversation so far
}

// inboxRank orders the conversations of an inbox.
type inboxRank struct {
	Version uint64 // of the last append; 0 in a sync
	Stream  []byte
}

func (r inboxRank) compare(o inboxRank) int {
	return cmp.Or(cmp.Compare(o.Version, r.Version), bytes.Compare(r.Stream, o.Stream))
}

// parseInboxToken returns the zero value for an empty token.
func (t *tenant) parseInboxToken(field string, token []byte, user string) (out inboxToken, err error) {
	if len(token) > 0 && (json.Unmarshal(token, &out) != nil || out.Tenant != t.pb.Id || out.User != user) {
		return out, rpcerr.Invalid(field, "is damaged, or belongs to another user or tenant")
	}
	return out, nil
}

func (n *conversationsServer) Inbox(ctx context.Context, r *vipkvpb.InboxRequest) (res *vipkvpb.InboxResponse, err error) {
	caller := holderOf(ctx)
	user := cmp.Or(r.User, caller.User())
	if err := cmp.Or(checkUser("user", user), checkSize("limit", int(r.Limit), pageItemsMax)); err != nil {
		return nil, err
	}
	err = n.longPoll(ctx, r.WaitMs, func(s *store, t *tenant) (bool, error) {
		since, err := t.parseInboxToken("since", r.Since, user)
		page, pageErr := t.parseInboxToken("page", r.Page, user)
		if err := cmp.Or(err, pageErr); err != nil {
			return false, err
		}
		res = t.inbox(caller, user, since.At, r.LastRecords)
		cutInbox(res, r, inboxToken{Tenant: t.pb.Id, User: user, At: cmp.Or(page.At, s.nextTimestamp())}, page.Last)
		return len(res.Conversations) > 0 || len(r.Since) == 0 || len(r.Page) > 0, nil
	})
	return res, err
}

// inbox returns the totals, and all conversations that have changed after since, in no order.
func (t *tenant) inbox(caller holder, user string, since uint64, lastRecords bool) *vipkvpb.InboxResponse {
	res := &vipkvpb.InboxResponse{SinceAt: since}
	for _, name := range t.joined(user) {
		if !caller.SeesConversation([]byte(name)) {
			continue
		}
		st := t.streams[name]
		m := st.members[user]
		c := &vipkvpb.Conversation{Stream: []byte(name), Head: st.head(), Member: m.message(), Unread: m.unread(st)}
		if lastRecords && c.Head.LastSeq >= max(st.floor, m.set.FirstSeq) {
			c.LastRecord = st.records[c.Head.LastSeq-1]
		}
		if res.Total, res.TotalUnread = res.Total+1, res.TotalUnread+c.Unread; max(st.changedAt, m.cursorAt) > since {
			res.Conversations = append(res.Conversations, c)
		}
	}
	for name, version := range t.left[user] {
		if since != 0 && version > since && caller.SeesConversation([]byte(name)) {
			res.Conversations = append(res.Conversations, &vipkvpb.Conversation{Stream: []byte(name), Left: true})
		}
	}
	return res
}

// cutInbox sorts the conversations, keeps the page after last, and sets the tokens. last is nil for the first page.
func cutInbox(res *vipkvpb.InboxResponse, r *vipkvpb.InboxRequest, token inboxToken, last *inboxRank) {
	isSync := len(r.Since) > 0
	rank := func(c *vipkvpb.Conversation) inboxRank {
		if isSync {
			return inboxRank{Stream: c.Stream}
		}
		return inboxRank{c.Head.LastVersion, c.Stream}
	}
	all := slices.DeleteFunc(res.Conversations, func(c *vipkvpb.Conversation) bool { return last != nil && rank(c).compare(*last) <= 0 })
	slices.SortFunc(all, func(a, b *vipkvpb.Conversation) int { return rank(a).compare(rank(b)) })
	page, more := cutPage(all, cmp.Or(r.Limit, 100), r.MaxBytes)
	if res.Conversations = page; r.Sync || isSync {
		res.Token, res.At = encodeToken(token), token.At
	}
	if more {
		token.Last = new(rank(page[len(page)-1]))
		res.NextPage = encodeToken(token)
	}
	if more && isSync {
		res.Token = r.Since
	}
}
