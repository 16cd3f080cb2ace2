package conversation

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const (
	// envelopeBytes is the room for the tokens in an answer, which clients accept up to mvcc.MaxPageBytes.
	envelopeBytes = 2 << 10
	// An inbox of up to previewedPages pages is read with all its previews.
	previewedPages = 2
)

// read reads the page as it is now (I1).
func (in *inbox) read(ctx context.Context) (_ *vipkvpb.InboxResponse, err error) {
	defer func() { in.withPreviews, in.left, in.recalls = nil, nil, nil }() // a wait may follow
	resp := &vipkvpb.InboxResponse{At: in.page.at, SinceAt: uint64(in.since), WithAnnotations: in.req.Annotations}
	if in.wantsToken() && resp.At == 0 {
		now, err := in.now(ctx)
		if err != nil {
			return nil, err
		}
		if resp.At = uint64(now); in.since > now {
			return nil, rpcerr.Invalid("since", "lies in the future")
		}
	}
	var l *listing
	key := listingKey{in.Tenant, in.req.User, in.page.listing, resp.At, uint64(in.since), in.Rights(), in.rightsChanged()}
	if key.digest != 0 {
		l = in.Listings.find(key, in.NowMs())
	}
	kept := l != nil
	if !kept {
		if l, err = in.readListing(ctx, proto.Timestamp(resp.At)); err != nil {
			return nil, err
		}
	}
	last, more := item{stream: in.page.stream}, true
	if in.since == 0 {
		last.order = in.page.number
	}
	for more && len(resp.Conversations) == 0 { // all conversations of a page may have moved or gone
		if last, more, err = in.fill(ctx, l, last, resp); err != nil {
			return nil, err
		}
	}
	if err := in.finishNotices(ctx, resp.Conversations); err != nil {
		return nil, err
	}
	resp.TotalMentions, resp.TotalReplies = l.mentions, l.replies
	resp.Total, resp.TotalUnread, resp.Cached = uint32(len(l.joined)), l.unread, uint32(max(0, len(l.joined)-in.reads))
	resp.WithBadges, resp.TotalBadge, resp.Scanned = in.req.Badges, l.badge, in.scanned
	key.digest = in.addTokens(resp, l, last, more)
	goesOn := more && (in.wantsToken() || len(in.req.Page) > 0) // most callers of a plain list want only its first page
	if kept && !more {
		in.Listings.remove(key)
	} else if !kept && goesOn && key.digest != 0 && len(l.joined) >= listingMin {
		in.Listings.keep(key, l, in.NowMs())
	}
	return resp, nil
}

// addTokens sets the tokens of a page that ends with last. It returns the digest by which later pages find the listing, or 0.
func (in *inbox) addTokens(resp *vipkvpb.InboxResponse, l *listing, last item, more bool) uint64 {
	next := in.page
	if len(in.req.Page) == 0 { // the later pages pass these on, so the next sync notices a change of rights between them
		if next.rights = in.Rights(); more && in.ClusterVersion.Open(version.Users) {
			next.listing = l.digest()
		}
	}
	if more {
		next.at, next.stream, next.number = resp.At, last.stream, cmp.Or(uint64(in.since), last.order)
		resp.NextPage = next.encode()
	}
	if in.since != 0 && more {
		resp.Token = in.req.Since
	} else if sync := in.token(tokenSync); in.wantsToken() {
		sync.at, sync.number = resp.At, next.rights
		resp.Token = sync.encode()
	}
	return next.listing
}

// readListing reads all conversations of the user, and orders those that the request selects.
func (in *inbox) readListing(ctx context.Context, at proto.Timestamp) (*listing, error) {
	rightsChanged, since := in.rightsChanged(), in.since
	if rightsChanged {
		since = 0
	}
	all, err := in.readAll(ctx, at, since)
	if err != nil {
		return nil, err
	}
	l := &listing{joined: make([][]byte, 0, len(all))}
	if in.news = rightsChanged; in.since == 0 {
		l.items = make([]item, 0, len(all))
	}
	for _, e := range all {
		v := e.GetConversation()
		if v == nil || !in.Sees(v.Stream) { // (I2)
			continue
		}
		l.joined, l.unread, l.bytes = append(l.joined, v.Stream), l.unread+v.Unread, l.bytes+itemBytes+len(v.Stream)
		if in.since == 0 {
			l.items = append(l.items, item{v.Stream, in.orderOf(v.Head, nil), v.Head.LastVersion, v})
		} else if rightsChanged || mvcc.ChangedSince(e, in.since) {
			in.news = in.news || mvcc.ChangedBetween(e, in.since, at)
			l.items = append(l.items, item{stream: v.Stream, value: cmp.Or(in.withPreviews[string(v.Stream)], v)})
		}
	}
	if in.req.Badges {
		if err := in.countBadges(ctx, l, all); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(l.items, item.compare)
	return l, nil
}

// orderOf returns a conversation's place in a list, the greatest first. badge may be nil.
func (in *inbox) orderOf(h *vipkvpb.HeadResponse, badge *vipkvpb.Badge) uint64 {
	if !in.byTime {
		return h.LastVersion
	}
	return mvcc.InboxOrder(h, badge.GetPreview())
}

// readAll returns the user's entries, ordered by name. The caller is going to select those that have changed after since.
func (in *inbox) readAll(ctx context.Context, at, since proto.Timestamp) ([]*internalpb.InboxEntry, error) {
	if in.copy != nil {
		all, reads, err := in.copy.Read(ctx, previewingStore{in, since}, at)
		in.reads += reads
		return all, err
	}
	names, all, ok := in.Router.CachedInbox(ctx, in.Tenant, in.req.User, in.Sees, in.Memory)
	havePreviews := false // the cache has none
	if !ok {
		var err error
		if names, all, havePreviews, err = in.readIndex(ctx, since); err != nil {
			return nil, err
		}
	}
	in.reads += len(names)
	if in.previewed = in.previewsAtOnce(len(names), since); in.previewed {
		for i, e := range all {
			if v := e.GetConversation(); !havePreviews && v != nil && in.lacksPreview(v) && mvcc.ChangedSince(e, since) {
				all[i] = nil
			}
		}
		if err := in.readMissingAndLeft(ctx, names, all, in.wanted(since)); err != nil {
			return nil, err
		}
		in.previewed = !slices.Contains(all, nil) // otherwise they did not fit
	}
	if err := in.readMissingAndLeft(ctx, names, all, previews{}); err != nil {
		return nil, err
	}
	in.checkLeft(names, all)
	return all, nil
}

// previewsAtOnce reports whether to read the previews together with the heads of n conversations, which saves a second call to
// each node. That is wasteful if the page shows only a small part of them.
func (in *inbox) previewsAtOnce(n int, since proto.Timestamp) bool {
	return n > 0 && n <= in.previewsStreamsMax(since)
}

// previewsStreamsMax returns the greatest number of conversations for which previewsAtOnce holds.
func (in *inbox) previewsStreamsMax(since proto.Timestamp) int {
	switch {
	case !in.req.LastRecords && !in.req.Annotations:
		return 0
	case since == 0:
		return previewedPages * in.limit
	case len(in.req.Page) == 0 && in.ClusterVersion.Open(version.Scale):
		return math.MaxInt32
	}
	return 0
}

func (in *inbox) lacksPreview(v *vipkvpb.Conversation) bool {
	return in.req.LastRecords && !v.Left || in.req.Annotations && v.Head.GetAnnotated()
}

func (in *inbox) maxBytes() int {
	return min(cmp.Or(int(in.req.MaxBytes), mvcc.MaxPageBytes), mvcc.MaxPageBytes-envelopeBytes)
}

// readMissing reads those entries of the named streams that are nil in all. along is that of Service.entries.
func (in *inbox) readMissing(ctx context.Context, names [][]byte, all []*internalpb.InboxEntry, with previews, along ...*listRead) error {
	first := slices.Index(all, nil)
	if first < 0 && len(along) == 0 {
		return nil
	}
	missing := make([][]byte, 0, len(names)-max(first, 0))
	for i, name := range names {
		if all[i] == nil {
			missing = append(missing, name)
		}
	}
	read, err := in.entries(ctx, in.req.User, missing, with, along...)
	for i := 0; i < len(all) && err == nil; i++ {
		if all[i] == nil {
			all[i], read = read[0], read[1:]
		}
	}
	return err
}

// fill adds the conversations after a place to resp, as many as fit. It returns the last one that it has dealt with, and
// whether there are more.
func (in *inbox) fill(ctx context.Context, l *listing, passed item, resp *vipkvpb.InboxResponse) (last item, more bool, err error) {
	rest := l.after(passed, in.limit+1)
	if in.since != 0 {
		if rest, err = in.withLeft(ctx, l, passed, rest); err != nil {
			return last, false, err
		}
	}
	maxBytes := in.maxBytes()
	page, err := in.complete(ctx, fitting(rest[:min(len(rest), in.limit)], maxBytes))
	if err == nil && in.req.Badges {
		page, err = in.withBadges(ctx, page)
	}
	if err != nil {
		return last, false, err
	}
	page = fitting(page, maxBytes)
	resp.Conversations = make([]*vipkvpb.Conversation, 0, len(page))
	for _, last = range page {
		if last.value != nil {
			resp.Conversations = append(resp.Conversations, last.value)
		}
	}
	if in.since == 0 && (in.req.LastRecords || in.req.Annotations) {
		slices.SortFunc(resp.Conversations, func(a, b *vipkvpb.Conversation) int {
			return item{stream: a.Stream, order: in.orderOf(a.Head, a.Badge)}.compare(item{stream: b.Stream, order: in.orderOf(b.Head, b.Badge)})
		})
	}
	return last, len(page) < len(rest), nil
}

// fitting returns the first items that fit into maxBytes, and at least one.
func fitting(page []item, maxBytes int) []item {
	for i, it := range page {
		if maxBytes -= mvcc.ConversationBytes(it.value); maxBytes < 0 && i > 0 {
			return page[:i]
		}
	}
	return page
}

// complete reads what the first items of a page lack: their values, or their previews. An item has no value afterwards if
// the user has been removed, or if it has moved to the front since its listing was kept. The next sync reports both.
func (in *inbox) complete(ctx context.Context, page []item) ([]item, error) {
	lacks := func(it item) bool {
		return it.value == nil || !in.previewed && in.lacksPreview(it.value) && in.withPreviews[string(it.stream)] == nil
	}
	var names [][]byte
	for _, it := range page {
		if lacks(it) {
			names = append(names, it.stream)
		}
	}
	if len(names) == 0 {
		return page, nil
	}
	entries, err := in.entries(ctx, in.req.User, names, in.wanted(0))
	if err != nil {
		return nil, err
	}
	for i, it := range page {
		if !lacks(it) {
			continue
		}
		if entries[0] == nil {
			return page[:i], nil
		}
		v := entries[0].Conversation
		if it.value == nil {
			if in.reads++; in.since == 0 && v.GetHead().GetLastVersion() != it.lastVersion {
				v = nil
			}
		}
		page[i].value, entries = v, entries[1:]
	}
	return page, nil
}
