package client

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ThreadLabel returns the label that makes a record a reply to the record root. A reply is usually Quiet. Sending it fails with
// *rpcerr.StreamConflictError if the conversation has no such record yet.
func ThreadLabel(root uint64) string { return label.Thread(root) }

// Root returns the number of the record to which r replies, or 0 if r is no reply.
func (r Record) Root() uint64 { return label.RootOf(r.Labels) }

// HistoryFilter selects the records that meet all of its conditions. The zero value selects all.
//
// The times and a ThreadLabel lead directly to their records. For the other conditions, each page reads up to 100,000 records, and
// costs a unit for each 100 of them. With HistoryOptions.ChangedAfter, redacted records are returned whatever Label and Sender say,
// because they may have lost both.
type HistoryFilter struct {
	Label  string // the record has this label
	Sender string
	// Since and Until, if not zero, select the records with Since <= Record.Time() < Until.
	Since, Until time.Time
	HideReplies  bool // leave out the quiet records that belong to a thread
}

// message returns nil for the zero filter.
func (f HistoryFilter) message() *vipkvpb.HistoryFilter {
	if f == (HistoryFilter{}) {
		return nil
	}
	bound := func(t time.Time) int64 {
		if t.IsZero() {
			return 0
		}
		return max(1, t.Add(time.Millisecond-1).UnixMilli()) // no record is older than 1 ms
	}
	return &vipkvpb.HistoryFilter{Label: f.Label, Sender: f.Sender, SinceMs: bound(f.Since), BeforeMs: bound(f.Until),
		HideReplies: f.HideReplies}
}

// Thread counts the replies to a record.
type Thread struct {
	Root    uint64
	Replies int // without those that were recalled, redacted or erased
	// The number and the Time of the newest counted reply; zero if there is none.
	LastReplySeq  uint64
	LastReplyTime time.Time
	// Version is the greatest version of the replies, including the redacted ones. A watch's changes up to it are counted already.
	Version uint64
	// AtLeast is true if there may be more replies, because the call has read 200,000 records for its threads.
	AtLeast bool
}

// Thread returns the thread of one of the page's records. It has no replies unless the page was read with HistoryOptions.Replies.
func (p HistoryPage) Thread(root uint64) Thread {
	if i, ok := slices.BinarySearchFunc(p.Threads, root, func(t Thread, root uint64) int { return cmp.Compare(t.Root, root) }); ok {
		return p.Threads[i]
	}
	return Thread{Root: root}
}

func threadsOf(messages []*vipkvpb.Thread) (threads []Thread) {
	for _, m := range messages {
		t := Thread{Root: m.Root, Replies: int(m.Replies), LastReplySeq: m.LastReplySeq, Version: m.Version, AtLeast: m.AtLeast}
		if m.LastReplySeq != 0 {
			t.LastReplyTime = time.UnixMilli(m.LastReplyMs)
		}
		threads = append(threads, t)
	}
	return threads
}

func errNoFilters() error {
	return status.Error(codes.FailedPrecondition, "a node's release is too old for filters and threads: upgrade all nodes")
}
