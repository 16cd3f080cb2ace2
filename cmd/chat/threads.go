package main

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/kv/client"
)

// A reply is a quiet message with the label of its thread. So it stays out of the room's badge and preview, and is otherwise
// delivered, edited, recalled and erased like any message. The cluster counts the replies to each message.

// thread is a client.Thread as the page gets it.
type thread struct {
	Root    uint64 `json:"root"`
	Replies int    `json:"replies"`
	AtLeast bool   `json:"atLeast,omitempty"`
	Version uint64 `json:"version,string"` // Replies lacks the replies that were sent after it
}

func threadOf(t client.Thread) thread { return thread{t.Root, t.Replies, t.AtLeast, t.Version} }

// isReply reports whether a record shows only in its thread.
func isReply(r client.Record) bool { return r.Quiet && r.Root() != 0 }

// thread returns the first message of a thread, if the user may see it, and a page of the replies before a number.
func (r rooms) thread(ctx context.Context, user, room string, root, before uint64) ([]message, error) {
	first, err := r.page(ctx, user, room, client.HistoryOptions{After: root - 1, Before: root + 1})
	if err != nil {
		return nil, err
	}
	replies, err := r.page(ctx, user, room, client.HistoryOptions{Before: before, Reverse: true,
		Filter: client.HistoryFilter{Label: client.ThreadLabel(root)}})
	return append(first, replies...), err
}

// followers returns those who hear of a reply: the author of the thread's first message, and those of its newest replies.
func (r rooms) followers(ctx context.Context, user, room string, root uint64) (names []string, err error) {
	messages, err := r.thread(ctx, user, room, root, 0)
	if err != nil {
		return nil, err
	} else if len(messages) == 0 {
		return nil, errNoSuchMessage
	} else if messages[0].Seq == root && messages[0].Root != 0 {
		return nil, refusal("A reply cannot have a thread of its own.")
	}
	for _, m := range messages {
		if validName.MatchString(m.User) && m.User != user && m.User != assistantName && !slices.Contains(names, m.User) {
			names = append(names, m.User)
		}
	}
	return names[:min(len(names), notifiedMax)], nil
}
