package importer

import (
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/label"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file decides what the store gets of a message, both by an append and through the loader (I11).

// record returns the record of a message, with its reactions. The way of writing gives it a number and a version.
func (m *message) record() *vipkvpb.Record {
	r := &vipkvpb.Record{ClientId: m.clientID, Body: m.body, Sender: m.sender, TimeMs: m.timeMs}
	if m.thread.rootSeq != 0 {
		r.Labels, r.Quiet = label.Set([]string{label.Thread(m.thread.rootSeq)}), !m.thread.broadcast
	}
	if len(m.reactions) > 0 {
		r.Annotations = new(vipkvpb.AnnotationSet)
	}
	for _, reaction := range m.reactions {
		r.Annotations.Items = append(r.Annotations.Items, &vipkvpb.Annotation{User: reaction.user, Value: []byte(reaction.value)})
	}
	return r
}

// forAppend converts a record for package client. An append takes no annotations; see storeReactions.
func forAppend(r *vipkvpb.Record) client.Record {
	converted := client.Record{ClientID: r.ClientId, Body: r.Body, Sender: r.Sender, Labels: r.Labels.GetItems(), Quiet: r.Quiet}
	if r.TimeMs != 0 {
		converted.OriginalTime = time.UnixMilli(r.TimeMs)
	}
	return converted
}
