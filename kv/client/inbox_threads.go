package client

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// ApplyThreads applies the update to a device's copy of the threads of u.Stream, which needs the option Replies. byRoot must not be
// nil. It is exact for the roots that the device has got from updates. When the device loads older records with HistoryPage, it
// must store the page's Thread for each of them.
func (u Update) ApplyThreads(byRoot map[uint64]Thread) {
	if u.Left || u.Reset {
		clear(byRoot)
	}
	maps.DeleteFunc(byRoot, func(root uint64, _ Thread) bool { return root < u.Head.FloorSeq })
	for _, t := range u.Threads {
		byRoot[t.Root] = t
	}
	for _, r := range u.Records { // a reply that arrives live comes without its thread
		root := r.Root()
		if root < max(u.Head.FloorSeq, u.Member.FirstSeq, 1) || r.State == RecordRedacted {
			continue
		}
		if t := byRoot[root]; r.Seq > t.LastReplySeq && cmp.Or(r.AppendedVersion, r.Version) > t.Version {
			t.Root, t.Replies, t.LastReplySeq, t.LastReplyTime = root, t.Replies+1, r.Seq, r.Time()
			byRoot[root] = t
		}
	}
}

// countedThreadsMax bounds follower.counted.
const countedThreadsMax = 1000

// recount returns the thread of a reply that a device cannot count itself, and otherwise nothing. It never gets a reply that is hidden
// already. After a redaction it cannot just subtract one, because it may never have counted the reply, and does not know the reply before.
func (f *follower) recount(ctx context.Context, c *Change, private MemberState) ([]Thread, error) {
	root := recordRef{c.Stream, c.Record.Root()}
	needed := c.Kind == ChangeRedact || c.Kind == ChangeAppend && private.Hides(c.Record.Seq) && !private.Hides(root.seq)
	if !f.o.Replies || !needed || root.seq == 0 || c.Version <= f.counted[root] {
		return nil, nil
	}
	page, err := f.c.HistoryPage(ctx, c.Stream, f.user,
		HistoryOptions{After: c.Record.Seq - 1, Before: c.Record.Seq + 1, ChangedAfter: 1, Replies: true})
	if _, removed := errors.AsType[*rpcerr.NotMemberError](err); removed { // the removal follows
		return nil, nil
	}
	if f.counted == nil || len(f.counted) >= countedThreadsMax {
		f.counted = map[recordRef]uint64{}
	}
	f.counted[root] = page.Thread(root.seq).Version
	return page.Threads, err
}
