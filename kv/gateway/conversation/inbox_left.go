package conversation

import (
	"bytes"
	"context"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file finds the conversations that a sync reports as left.

// withLeft adds the conversations after a place that the user has left: all of them, or more than a page holds.
func (in *inbox) withLeft(ctx context.Context, l *listing, passed item, rest []item) ([]item, error) {
	r := in.leftRead(passed.stream)
	if len(passed.stream) == 0 {
		r.first = in.left
	}
	left, err := in.finishList(ctx, r, func(name []byte) bool {
		_, member := slices.BinarySearchFunc(l.joined, name, bytes.Compare)
		return !member && in.Sees(name)
	})
	in.news = in.news || len(left) > 0
	for _, e := range left {
		rest = append(rest, item{stream: e.Stream, value: &vipkvpb.Conversation{Stream: e.Stream, Left: true}})
	}
	slices.SortFunc(rest, item.compare)
	return rest, err
}

// leftRead asks for the streams after a name that the user has left since the token.
func (in *inbox) leftRead(after []byte) listRead {
	return listRead{request: leftRequest(in.req.User, after, uint64(in.since), uint32(in.limit+1))}
}

func leftRequest(user string, after []byte, since uint64, limit uint32) *internalpb.IndexRequest {
	return &internalpb.IndexRequest{User: user, Left: true, Since: since, Limit: limit, From: append(bytes.Clone(after), 0)}
}

// lacksLeft reports whether the call needs the first page of the left streams, and does not have it yet.
func (in *inbox) lacksLeft() bool { return in.since != 0 && len(in.req.Page) == 0 && in.left == nil }

// readMissingAndLeft is readMissing whose calls also get inbox.left, if that is lacking.
func (in *inbox) readMissingAndLeft(ctx context.Context, names [][]byte, all []*internalpb.InboxEntry, with previews) error {
	if !in.lacksLeft() || !slices.Contains(all, nil) {
		return in.readMissing(ctx, names, all, with)
	}
	left := in.leftRead(nil)
	err := in.readMissing(ctx, names, all, with, &left)
	in.left = left.first
	return err
}

// checkLeft discards inbox.left if it was read before a removal that an entry shows. The answer's total would otherwise lack a
// conversation that the answer does not report as left.
func (in *inbox) checkLeft(streams [][]byte, all []*internalpb.InboxEntry) {
	byName := func(e *internalpb.IndexEntry, name []byte) int { return bytes.Compare(e.Stream, name) }
	for i, e := range all {
		if e.Conversation != nil {
			continue
		}
		if _, listed := slices.BinarySearchFunc(in.left.GetEntries(), streams[i], byName); !listed {
			in.left = nil
		}
	}
}
