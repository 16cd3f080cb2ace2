package httpapi

import (
	"time"

	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the parameters and the answers for labels, filters and threads.

// threadLabel returns the label for the parameter thread, or "" if that is absent.
func (o *options) threadLabel() string {
	root := o.number("thread", 63)
	if root != 0 {
		return label.Thread(root)
	}
	if o.query.Has("thread") {
		o.refuse("thread", "must be the number of a message")
	}
	return ""
}

// sendOptions returns nil if the request has none of their parameters.
func (o *options) sendOptions() *vipkvpb.SendOptions {
	if len(o.query) == 0 {
		return nil
	}
	s := &vipkvpb.SendOptions{Labels: o.unicodeList("label"), Quiet: o.flag("quiet"), KeepCursor: o.flag("keepCursor"),
		ExpectEpoch: o.token("epoch"), Notify: o.unicodeList("notify"), Followers: o.unicodeList("follower")}
	if thread := o.threadLabel(); thread != "" {
		s.Labels = append(s.Labels, thread)
	}
	if last := o.number("expectLastSeq", 64); o.query.Has("expectLastSeq") {
		s.ExpectLastSeq = &last
	}
	if s.SizeVT() == 0 {
		return nil
	}
	return s
}

// historyFilter returns nil if the request has none of its parameters.
func (o *options) historyFilter() *vipkvpb.HistoryFilter {
	if len(o.query) == 0 {
		return nil
	}
	bound := func(name string) int64 {
		if at := o.time(name); !at.IsZero() {
			return max(1, at.Add(time.Millisecond-1).UnixMilli()) // no record is older than 1 ms
		}
		return 0
	}
	f := &vipkvpb.HistoryFilter{Label: o.unicode("label"), Sender: o.unicode("sender"), SinceMs: bound("since"),
		BeforeMs: bound("until"), HideReplies: o.flag("hideReplies")}
	if thread := o.threadLabel(); thread != "" && f.Label != "" {
		o.refuse("thread", "cannot be combined with label")
	} else if thread != "" {
		f.Label = thread
	}
	if f.BeforeMs != 0 && f.BeforeMs < f.SinceMs {
		o.refuse("until", "is before since")
	}
	if f.SizeVT() == 0 {
		return nil
	}
	return f
}

// thread counts the replies to a message.
type thread struct {
	Root         uint64 `json:"root,string"`
	Replies      uint32 `json:"replies"`
	LastReplySeq uint64 `json:"lastReplySeq,string,omitempty"`
	LastReplyMs  int64  `json:"lastReplyMs,string,omitempty"`
	Version      uint64 `json:"version,string"`
	AtLeast      bool   `json:"atLeast,omitempty"`
}

func threadsOf(list []*vipkvpb.Thread) (threads []thread) {
	for _, t := range list {
		threads = append(threads, thread{t.Root, t.Replies, t.LastReplySeq, t.LastReplyMs, t.Version, t.AtLeast})
	}
	return threads
}
