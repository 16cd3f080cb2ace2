package importer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// titleBytesMax is the store's limit for the annotation of a conversation.
const titleBytesMax = 4 << 10

// title returns the annotation of a chat's conversation, or nil if it would be empty. cut is true if a text was shortened.
func (e chatEntry) title() (value []byte, cut bool) {
	t := struct {
		Title   string `json:"title,omitempty"`
		Topic   string `json:"topic,omitempty"`
		Purpose string `json:"purpose,omitempty"`
	}{e.Name, e.Topic, e.Purpose}
	for ; t.Title+t.Topic+t.Purpose != ""; cut = true {
		var b bytes.Buffer
		encoder := json.NewEncoder(&b)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(t) // strings do not fail
		if value = bytes.TrimSpace(b.Bytes()); len(value) <= titleBytesMax {
			return value, cut
		}
		longest := &t.Title
		for _, text := range []*string{&t.Topic, &t.Purpose} {
			if len(*text) > len(*longest) {
				longest = text
			}
		}
		*longest = strings.ToValidUTF8((*longest)[:min(len(*longest), titleBytesMax)*9/10], "")
	}
	return nil, false
}

// addTitle gives the chat's title to the message that ends it. A chat that is named after users gets none, because no
// erasure would reach it.
func (c *chat) addTitle(line int, end *message) {
	if c.namedAfterUsers {
		return
	}
	var cut bool
	if end.title, cut = c.origin.title(); cut {
		c.r.warn(line, fmt.Sprintf("the title, topic and purpose are cut to the %d bytes of an annotation", titleBytesMax))
	}
	end.formerTitle, _ = c.former.title()
}

// setTitle writes the annotation of the conversation, unless the application has changed or deleted it.
func (s *stream) setTitle(ctx context.Context, end message, st *importState) error {
	if end.title == nil {
		return nil
	}
	var present client.Annotation
	var err error
	if s.cl != nil && s.lastSeq > 0 {
		var page client.ReadPage
		page, err = s.cl.Read(ctx, s.name, client.ReadOptions{Reverse: true, Limit: 1, Annotations: true})
		present = page.Annotation
		st.titled = st.titled || len(present.Value) > 0 || page.Head.AnnotationDeleted != 0
	}
	if err == nil && st.titled && len(present.Value) == 0 {
		return nil
	}
	if bytes.Equal(present.Value, end.title) || len(present.Value) > 0 && !bytes.Equal(present.Value, end.formerTitle) {
		return nil
	}
	if err == nil && !s.cfg.DryRun {
		_, err = s.cl.Annotate(ctx, s.name, "", 0, end.title, client.AnnotateOptions{IfVersion: &present.Version})
	}
	switch _, changed := errors.AsType[*rpcerr.ConditionFailedError](err); {
	case err == nil:
		s.annotations++
		st.titled = true
	case isDenied(err):
		s.shared.warn(end, "the saved credential needs the action amend to store the conversation's title, which is left out")
	case !changed:
		return s.wrapError(fmt.Errorf("store the title: %w", err))
	}
	return nil
}
