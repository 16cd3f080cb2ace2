package conversation

import (
	"cmp"
	"context"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/online"
	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	limitDefault  = 100
	waitMillisMax = 30_000
)

// Node is what an Inbox needs of the node that serves it.
type Node struct {
	Hub            *watch.Hub
	Online         *online.Service
	Listings       *Listings
	ClusterVersion version.Source
	NowMs          func() int64
	Wait           wait.Scheduler
}

// Caller is what an Inbox needs to know of its caller.
type Caller struct {
	// Sees reports whether the caller may be shown a stream.
	Sees func(stream []byte) bool
	// Rights returns a digest of what Sees allows, or 0 while tokens may not have one (I4).
	Rights func() uint64
	// Check is called while the call waits, and before it reads again. Its error ends the call.
	Check func(context.Context) error
	// Pause gives up the call's room on the node before a wait. Resume gets it back, or fails if the node is overloaded.
	Pause  func(context.Context)
	Resume func(context.Context) error
	// Budgets are charged with the memory of the wait.
	Budgets online.Budgets
	// Memory, if not nil, may hold the conversations of the answer. Nothing else refers to it after the call.
	Memory *mvcc.AnswerMemory
}

// inbox is one call of Inbox.
type inbox struct {
	*Service
	Node
	Caller
	req   *vipkvpb.InboxRequest
	limit int
	// byTime is false while an older node, which orders by version, may get the next page or lead a conversation.
	byTime bool
	// onlyPreviews is true if req.LastRecords was set only for the badges.
	onlyPreviews bool

	base        token // has the origin and the user, if the call uses tokens
	since       proto.Timestamp
	sinceRights uint64
	page        token // its stream is empty for the first page

	copy    *online.Inbox // nil unless the call waits
	reads   int           // conversations that were read from their ranges
	scanned uint32        // InboxResponse.scanned
	recalls recalls       // of the current read
	// previewed is true if the conversations of the listing have been read with their previews.
	previewed bool
	// withPreviews has, by stream, the conversations whose previews came with the current read of the copy.
	withPreviews map[string]*vipkvpb.Conversation
	// left is the first page of the streams that the user has left, if it came with other reads and has all that they found left.
	left *internalpb.IndexResponse
	// news is true if a sync has found a reason to end its wait. The lease of an edit is none while it runs.
	news bool
}

// Inbox carries out Conversations.Inbox.
func (s *Service) Inbox(ctx context.Context, req *vipkvpb.InboxRequest, n Node, c Caller) (*vipkvpb.InboxResponse, error) {
	if err := validInbox(req); err != nil {
		return nil, err
	}
	in := &inbox{Service: s, Node: n, Caller: c, req: req, limit: cmp.Or(int(req.Limit), limitDefault)}
	in.byTime = n.ClusterVersion.Open(version.Corrections)
	if req.Badges {
		if err := n.ClusterVersion.Require(version.Corrections, "a badge"); err != nil {
			return nil, err
		}
		in.req, in.onlyPreviews = gproto.CloneOf(req), !req.LastRecords
		in.req.LastRecords = true
	}
	if err := in.parseTokens(ctx); err != nil {
		return nil, err
	}
	if req.WaitMs == 0 || len(req.Page) > 0 {
		return in.read(ctx)
	}
	resp, err := in.await(ctx)
	if rpcerr.IsTooManyWatches(err) { // a caller who has news needs no room to wait
		in.copy = nil
		if resp, err := in.read(ctx); err != nil || in.news {
			return resp, err
		}
	}
	return resp, err
}

// await reads the first page of a sync, and again after each change, until it has news or its time is over.
func (in *inbox) await(ctx context.Context) (resp *vipkvpb.InboxResponse, err error) {
	timer, cancel := in.Wait.WithTimeout(ctx, time.Duration(in.req.WaitMs)*time.Millisecond)
	defer cancel()
	if in.copy, err = in.Online.OpenInbox(ctx, in.Tenant, in.Budgets, in.req.User); err != nil {
		return nil, err
	}
	defer in.copy.Close()
	defer in.Hub.CountWait()()
	for changed := true; ; {
		// Conversations that are no news have a lease. If its edit preceded the read, no change is going to end the wait.
		if changed || in.rightsChanged() || len(resp.Conversations) > 0 {
			if err := in.Resume(ctx); err != nil {
				return nil, err
			}
			if resp, err = in.read(ctx); err != nil || in.news {
				return resp, err
			}
		}
		if timer.Err() != nil {
			return resp, ctx.Err()
		}
		in.Pause(ctx)
		changed, err = in.copy.Wait(timer, proto.Timestamp(resp.At))
		if err = cmp.Or(ctx.Err(), in.Check(ctx), err); err != nil {
			return nil, err
		}
	}
}

// rightsChanged reports whether the caller may see other streams than when it got its token (I4).
func (in *inbox) rightsChanged() bool { return otherRights(in.sinceRights, in.Rights()) }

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
		if in.since, in.sinceRights, in.page.kind = proto.Timestamp(since.at), since.number, tokenSyncPage; in.since == 0 {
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
