package conversation

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	limitDefault  = 100
	waitMillisMax = 30_000
	// envelopeBytes is the room for the tokens in an answer, which clients accept up to mvcc.MaxPageBytes.
	envelopeBytes = 2 << 10
)

// Caller is what an Inbox needs to know of its caller.
type Caller struct {
	// Sees reports whether the caller may be shown a stream.
	Sees func(stream []byte) bool
	// Check is called while the call waits, and before it reads again. Its error ends the call.
	Check func(context.Context) error
	// Budget is charged with the memory of the wait.
	Budget watch.Budget
}

// inbox is one call of Inbox.
type inbox struct {
	*Service
	req   *vipkvpb.InboxRequest
	sees  func([]byte) bool
	limit int

	base  token // has the origin and the user, if the call uses tokens
	since proto.Timestamp
	page  token // its stream is empty for the first page

	joined [][]byte // the streams that the last read has found in the index
}

// Inbox carries out Conversations.Inbox.
func (s *Service) Inbox(ctx context.Context, req *vipkvpb.InboxRequest, c Caller) (*vipkvpb.InboxResponse, error) {
	if err := validInbox(req); err != nil {
		return nil, err
	}
	in := &inbox{Service: s, req: req, sees: c.Sees, limit: cmp.Or(int(req.Limit), limitDefault)}
	if err := in.parseTokens(ctx); err != nil {
		return nil, err
	}
	resp, err := in.read(ctx)
	if err != nil || req.WaitMs == 0 || len(req.Page) > 0 || len(resp.Conversations) > 0 {
		return resp, err
	}
	// The watch begins at the present, which costs no read of the past. The next read covers the time until then.
	w, err := s.Hub.WatchInbox(ctx, s.Tenant, c.Budget, req.User, in.joined, time.Duration(req.WaitMs)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	for changed := true; changed; {
		if resp, err = in.read(ctx); err != nil || len(resp.Conversations) > 0 {
			return resp, err
		}
		if changed, err = w.Wait(ctx, c.Check); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func validInbox(r *vipkvpb.InboxRequest) error {
	switch {
	case r.Limit > mvcc.MaxConversations:
		return rpcerr.TooLarge("limit", int(r.Limit), mvcc.MaxConversations)
	case r.MaxBytes > mvcc.MaxPageBytes:
		return rpcerr.TooLarge("max_bytes", int(r.MaxBytes), mvcc.MaxPageBytes)
	case r.WaitMs > waitMillisMax:
		return rpcerr.TooLarge("wait_ms", int(r.WaitMs), waitMillisMax)
	case r.WaitMs > 0 && len(r.Since) == 0:
		return rpcerr.Invalid("wait_ms", "needs a token in since; a call with sync returns the first one")
	}
	return mvcc.ValidUser("user", r.User)
}

func (in *inbox) wantsToken() bool { return in.req.Sync || len(in.req.Since) > 0 }

// token returns a token of the call's user, without a position.
func (in *inbox) token(kind tokenKind) token {
	return token{kind: kind, origin: in.base.origin, user: in.base.user}
}

func (in *inbox) parseTokens(ctx context.Context) (err error) {
	in.base.user = hashOf(in.req.User)
	if in.base.origin, err = in.Hub.Origin(ctx, in.Tenant); err != nil {
		return err
	}
	if in.page = in.token(tokenListPage); len(in.req.Since) > 0 {
		since, err := in.token(tokenSync).decode("since", in.req.Since)
		if err != nil {
			return err
		}
		if in.since, in.page.kind = proto.Timestamp(since.at), tokenSyncPage; in.since == 0 {
			return rpcerr.Invalid("since", "is damaged")
		}
	}
	if len(in.req.Page) == 0 {
		return nil
	}
	if in.page, err = in.page.decode("page", in.req.Page); err != nil {
		return err
	}
	if in.wantsToken() != (in.page.at != 0) || in.since != 0 && in.page.number != uint64(in.since) {
		return rpcerr.Invalid("page", "is from a request with other values of sync and since")
	}
	return nil
}

// read reads the page as it is now (I1).
func (in *inbox) read(ctx context.Context) (*vipkvpb.InboxResponse, error) {
	resp := &vipkvpb.InboxResponse{At: in.page.at, SinceAt: uint64(in.since)}
	if in.wantsToken() && resp.At == 0 {
		now, err := in.now(ctx)
		if err != nil {
			return nil, err
		}
		if resp.At = uint64(now); in.since > now {
			return nil, rpcerr.Invalid("since", "lies in the future")
		}
	}
	all, err := in.readAll(ctx)
	if err != nil {
		return nil, err
	}
	for _, e := range all {
		resp.Total, resp.TotalUnread = resp.Total+1, resp.TotalUnread+e.Conversation.Unread
	}
	var rest []*vipkvpb.Conversation // of this page and the later ones
	if in.since == 0 {
		rest = in.byActivity(all)
	} else if rest, err = in.changed(ctx, all, proto.Timestamp(resp.At)); err != nil {
		return nil, err
	}
	n, err := in.fill(ctx, rest[:min(len(rest), in.limit)], resp)
	if err != nil {
		return nil, err
	}
	if n < len(rest) {
		next := in.page
		next.at, next.stream = resp.At, rest[n-1].Stream
		next.number = cmp.Or(uint64(in.since), rest[n-1].Head.GetLastVersion())
		resp.NextPage = next.encode()
	}
	if in.since != 0 && n < len(rest) {
		resp.Token = in.req.Since
	} else if sync := in.token(tokenSync); in.wantsToken() {
		sync.at = resp.At
		resp.Token = sync.encode()
	}
	return resp, nil
}

// readAll returns the user's conversations, ordered by name.
func (in *inbox) readAll(ctx context.Context) ([]*internalpb.InboxEntry, error) {
	listed, err := in.list(ctx, &internalpb.IndexRequest{User: in.req.User}, in.sees)
	if err != nil {
		return nil, err
	}
	in.joined = make([][]byte, len(listed))
	for i, e := range listed {
		in.joined[i] = e.Stream
	}
	all, err := in.entries(ctx, in.req.User, in.joined, 0)
	return slices.DeleteFunc(all, func(e *internalpb.InboxEntry) bool { return e.GetConversation() == nil }), err // (I2)
}

func newestFirst(a, b *vipkvpb.Conversation) int {
	return cmp.Or(cmp.Compare(b.Head.LastVersion, a.Head.LastVersion), byName(a, b))
}

func byName(a, b *vipkvpb.Conversation) int { return bytes.Compare(a.Stream, b.Stream) }

// byActivity returns the conversations after the previous page of a list.
func (in *inbox) byActivity(all []*internalpb.InboxEntry) []*vipkvpb.Conversation {
	passed := &vipkvpb.Conversation{Stream: in.page.stream, Head: &vipkvpb.HeadResponse{LastVersion: in.page.number}}
	rest := make([]*vipkvpb.Conversation, 0, len(all))
	for _, e := range all {
		if len(passed.Stream) == 0 || newestFirst(passed, e.Conversation) < 0 {
			rest = append(rest, e.Conversation)
		}
	}
	slices.SortFunc(rest, newestFirst)
	return rest
}

// changed returns the conversations after the previous page of a sync: all of them, or more than a page holds.
func (in *inbox) changed(ctx context.Context, all []*internalpb.InboxEntry, at proto.Timestamp) (rest []*vipkvpb.Conversation, err error) {
	for _, e := range all {
		if bytes.Compare(e.Conversation.Stream, in.page.stream) > 0 && mvcc.ChangedBetween(e, in.since, at) {
			rest = append(rest, e.Conversation)
		}
	}
	r := &internalpb.IndexRequest{User: in.req.User, Left: true, Since: uint64(in.since), Limit: uint32(in.limit + 1),
		From: append(bytes.Clone(in.page.stream), 0)}
	left, err := in.list(ctx, r, func(name []byte) bool {
		_, member := slices.BinarySearchFunc(all, name, func(e *internalpb.InboxEntry, name []byte) int {
			return bytes.Compare(e.Conversation.Stream, name)
		})
		return !member && in.sees(name)
	})
	for _, e := range left {
		rest = append(rest, &vipkvpb.Conversation{Stream: e.Stream, Left: true})
	}
	slices.SortFunc(rest, byName)
	return rest, err
}

// fill adds the first conversations of page to resp, as many as fit. It returns how many it has dealt with, which is at
// least one if there are any.
func (in *inbox) fill(ctx context.Context, page []*vipkvpb.Conversation, resp *vipkvpb.InboxResponse) (n int, err error) {
	maxBytes := min(cmp.Or(int(in.req.MaxBytes), mvcc.MaxPageBytes), mvcc.MaxPageBytes-envelopeBytes)
	if page = fitting(page, maxBytes); in.req.LastRecords {
		if page, err = in.withRecords(ctx, page, maxBytes); err != nil {
			return 0, err
		}
		page = fitting(page, maxBytes)
	}
	n = len(page)
	resp.Conversations = slices.DeleteFunc(slices.Clone(page), func(c *vipkvpb.Conversation) bool { return c == nil })
	if in.since == 0 && in.req.LastRecords {
		slices.SortFunc(resp.Conversations, newestFirst)
	}
	return n, nil
}

// fitting returns the first conversations that fit into maxBytes, and at least one.
func fitting(page []*vipkvpb.Conversation, maxBytes int) []*vipkvpb.Conversation {
	for i, c := range page {
		if maxBytes -= mvcc.ConversationBytes(c); maxBytes < 0 && i > 0 {
			return page[:i]
		}
	}
	return page
}

// withRecords reads the first conversations of page again, with their last records. One from which the user has just
// been removed becomes nil; the next sync reports it.
func (in *inbox) withRecords(ctx context.Context, page []*vipkvpb.Conversation, maxBytes int) ([]*vipkvpb.Conversation, error) {
	var names [][]byte
	for _, c := range page {
		if !c.Left {
			names = append(names, c.Stream)
		}
	}
	entries, err := in.entries(ctx, in.req.User, names, maxBytes)
	if err != nil {
		return nil, err
	}
	fresh := make([]*vipkvpb.Conversation, 0, len(page))
	for _, c := range page {
		if !c.Left {
			if entries[0] == nil {
				break
			}
			c, entries = entries[0].Conversation, entries[1:]
		}
		fresh = append(fresh, c)
	}
	return fresh, nil
}
