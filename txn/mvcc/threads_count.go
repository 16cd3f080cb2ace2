package mvcc

import (
	"cmp"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file counts the replies to records (HistoryResponse.threads).

func (c *Command) replies(r *internalpb.RepliesRequest) error {
	c.run = func(e *eval) (gproto.Message, error) { return e.replies(r) }
	return c.initSearch(r.Search)
}

func (e *eval) replies(r *internalpb.RepliesRequest) (*internalpb.RepliesResponse, error) {
	s, err := e.newSearch(r.Search)
	if err != nil {
		return nil, err
	}
	threads := make([]*vipkvpb.Thread, len(r.Roots))
	err = s.run(func(v *visited) error {
		labels, err := s.labels(v)
		i, wanted := slices.BinarySearch(r.Roots, labels.root())
		if err != nil || !wanted {
			return err
		}
		if threads[i] == nil {
			threads[i] = &vipkvpb.Thread{Root: r.Roots[i]}
		}
		one := vipkvpb.Thread{Version: uint64(v.version.ts)}
		if v.state != recordRedacted {
			one.Replies, one.LastReplySeq, one.LastReplyMs = 1, v.seq, cmp.Or(v.timeMs, v.appended.Physical())
		}
		AddReplies(threads[i], &one)
		return nil
	}, func() (bool, error) { return true, nil })
	threads = slices.DeleteFunc(threads, func(t *vipkvpb.Thread) bool { return t == nil })
	return &internalpb.RepliesResponse{Spans: s.remaining(), Work: s.work, Threads: threads}, err
}

// AddReplies adds a count of other replies in the same thread to sum.
func AddReplies(sum, part *vipkvpb.Thread) {
	sum.Replies, sum.Version = sum.Replies+part.Replies, max(sum.Version, part.Version)
	if part.LastReplySeq > sum.LastReplySeq {
		sum.LastReplySeq, sum.LastReplyMs = part.LastReplySeq, part.LastReplyMs
	}
}
