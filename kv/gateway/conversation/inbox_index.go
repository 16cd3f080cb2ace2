package conversation

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file has both ends of an inbox's call to the node that leads the user's index. That node adds the other parts of the
// inbox that it leads, so it needs no second call.

// ledStreamsMax bounds the conversations that it adds. The other nodes are asked only after its answer, so beyond this
// number a second call is quicker.
const ledStreamsMax = 256

// readIndex returns the joined streams that the caller sees, each with its entry or nil. It may also set inbox.left.
func (in *inbox) readIndex(
	ctx context.Context, since proto.Timestamp,
) (names [][]byte, entries []*internalpb.InboxEntry, havePreviews bool, err error) {
	joined := joinedRead(in.req.User, 0)
	first := &internalpb.IndexRequest{User: in.req.User, Led: in.ledRequest(since)}
	if joined.first, err = send[*internalpb.IndexResponse](ctx, in.Service, first); err != nil {
		return nil, nil, false, err
	}
	if names, err = in.finishJoined(ctx, joined); err != nil {
		return nil, nil, false, err
	}
	led := joined.first.Led
	if led.GetHasLeft() {
		in.left = &internalpb.IndexResponse{Entries: led.Left, Next: led.LeftNext}
	}
	entries = make([]*internalpb.InboxEntry, len(names))
	for i, at := range led.GetPlaces() {
		if entries[at] = led.Entries[i]; entries[at].Conversation != nil {
			entries[at].Conversation.Stream = names[at]
		}
	}
	seen := 0
	for i, name := range names {
		if in.Sees(name) {
			names[seen], entries[seen] = name, entries[i]
			seen++
		}
	}
	return names[:seen], entries[:seen], led.GetPreviews(), nil
}

// ledRequest returns what the node of the index is to add, or nil while it may be too old.
func (in *inbox) ledRequest(since proto.Timestamp) *internalpb.LedInboxRequest {
	if !in.ClusterVersion.Open(version.Scale) {
		return nil
	}
	r := &internalpb.LedInboxRequest{PreviewsStreamsMax: uint32(in.previewsStreamsMax(since)), Records: in.req.LastRecords,
		Annotations: in.req.Annotations, PreviewBytes: uint32(in.maxBytes()), PreviewsSince: uint64(since)}
	if in.lacksLeft() {
		r.LeftSince, r.LeftLimit = uint64(in.since), uint32(in.limit+1)
	}
	return r
}

// LedInbox answers r.Led, after this node has read the joined streams for r. It leaves out what fails or takes until the end
// of ctx. The other node then reads that itself, and reports the errors.
func (s *Service) LedInbox(ctx context.Context, r *internalpb.IndexRequest, joined *internalpb.IndexResponse) *internalpb.LedInbox {
	if len(joined.Next) > 0 { // the left streams must be read after all joined ones
		return nil
	}
	var (
		names  [][]byte
		places []uint64
		tail   []byte
	)
	for i, e := range joined.Entries {
		if tail = append(keys.AppendStreamPrefix(tail[:0], s.Tenant, e.Stream), keys.PartTail); s.Router.Leads(tail) {
			if len(names) == ledStreamsMax {
				return nil
			}
			names, places = append(names, e.Stream), append(places, uint64(i))
		}
	}
	led := &internalpb.LedInbox{Previews: len(joined.Entries) <= int(r.Led.PreviewsStreamsMax)}
	if len(names) > 0 {
		var with previews
		if led.Previews {
			share := int(r.Led.PreviewBytes) * len(names) / len(joined.Entries)
			with = previews{r.Led.Records, r.Led.Annotations, share, proto.Timestamp(r.Led.PreviewsSince)}
		}
		entries, _ := s.entries(ctx, r.User, names, with)
		led.Places, led.Entries = places[:0], entries[:0]
		for i, e := range entries {
			if e == nil {
				continue
			}
			if led.Places, led.Entries = append(led.Places, places[i]), append(led.Entries, e); e.Conversation != nil {
				e.Conversation.Stream = nil
			}
		}
	}
	if r.Led.LeftSince != 0 && s.Router.Leads(keys.Index(s.Tenant, keys.Left.Entry(r.User, nil))) {
		if left, err := send[*internalpb.IndexResponse](ctx, s, leftRequest(r.User, nil, r.Led.LeftSince, r.Led.LeftLimit)); err == nil {
			led.HasLeft, led.Left, led.LeftNext = true, left.Entries, left.Next
		}
	}
	return led
}
