package main

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Annotations are encrypted, reach all members, and change no unread count. The chat has three kinds:
//
//	a member's, on a message           reactions, separated by spaces
//	the application's, on a message    {"notices": [...]}: what has happened after that message
//	the application's, on the room     {"title": "..."}

// noticesMax is how many notices a message keeps, so that they fit into 4 KiB.
const noticesMax = 50

// appValue holds the fields of the application's annotations.
type appValue struct {
	Title   string   `json:"title"`
	Notices []string `json:"notices"`
}

func appValueOf(value []byte) (v appValue) {
	_ = json.Unmarshal(value, &v) // it may be absent, or another program's
	return v
}

// withField sets one field of a JSON object, and keeps those of other programs.
func withField(value []byte, name string, content any) []byte {
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) != nil || object == nil {
		object = map[string]json.RawMessage{}
	}
	object[name], _ = json.Marshal(content) // strings cannot fail
	value, _ = json.Marshal(object)
	return value
}

// annotation is a message's annotation as the page gets it.
type annotation struct {
	Seq   uint64   `json:"seq"`
	User  string   `json:"user"`
	Items []string `json:"items,omitempty"` // the user's reactions, or without a user the notices
}

func annotationsOf(stored []client.Annotation) (all []annotation) {
	for _, a := range stored {
		if a.User != "" {
			all = append(all, annotation{a.Seq, a.User, strings.Fields(string(a.Value))})
		} else if a.Seq != 0 {
			all = append(all, annotation{a.Seq, "", appValueOf(a.Value).Notices})
		}
	}
	return all
}

// noticesIn returns the texts that may have aliases.
func noticesIn(messages []message, annotations []annotation) (texts []*string) {
	for i, m := range messages {
		if texts = append(texts, noticesIn(nil, m.Annotations)...); m.Notice {
			texts = append(texts, &messages[i].Text)
		}
	}
	for _, a := range annotations {
		for i := 0; a.User == "" && i < len(a.Items); i++ {
			texts = append(texts, &a.Items[i])
		}
	}
	return texts
}

// annotate applies a change to one annotation, and begins again if another change of it comes in between.
func (r rooms) annotate(ctx context.Context, owner, room string, seq uint64, change func(old []byte) []byte) error {
	for {
		o := client.ReadOptions{Reverse: true, Limit: 1, Annotations: true}
		if seq != 0 {
			o.Before = seq + 1
		}
		page, err := r.c.Read(ctx, room, o)
		if err != nil {
			return err
		}
		var old client.Annotation
		if seq == 0 {
			old = page.Annotation
		} else if len(page.Records) == 0 || page.Records[0].Seq != seq {
			return errNoSuchMessage
		} else if i := slices.IndexFunc(page.Records[0].Annotations, func(a client.Annotation) bool { return a.User == owner }); i >= 0 {
			old = page.Records[0].Annotations[i]
		}
		_, err = r.c.Annotate(ctx, room, owner, seq, change(old.Value), client.AnnotateOptions{IfVersion: &old.Version})
		if !is[*rpcerr.ConditionFailedError](err) {
			return err
		}
	}
}

// react adds or removes one of a user's reactions. Each user has a value of their own, so users never conflict.
func (r rooms) react(ctx context.Context, user, room string, seq uint64, reaction string, on bool) error {
	if err := r.checkMember(ctx, user, room); err != nil {
		return err
	}
	err := r.annotate(ctx, user, room, seq, func(old []byte) []byte {
		return []byte(strings.Join(toggle(strings.Fields(string(old)), reaction, on), " "))
	})
	if is[*rpcerr.TooLargeError](err) {
		return refusal("This message has too many reactions.")
	}
	return err
}

// announce shows a notice after a room's newest message. It follows the change that it tells of, so a crash in between
// loses the notice. The text names users by their aliases.
func (r rooms) announce(ctx context.Context, room, text string) error {
	var newest uint64
	for record, err := range r.c.Records(ctx, room, client.ReadOptions{Reverse: true, Limit: pageMessages}) {
		if err != nil {
			return err
		} else if !isReply(record) {
			newest = record.Seq
			break
		}
	}
	if newest == 0 { // the messages have expired
		return nil
	}
	err := r.annotate(ctx, "", room, newest, func(old []byte) []byte {
		notices := append(appValueOf(old).Notices, text)
		return withField(old, "notices", notices[max(0, len(notices)-noticesMax):])
	})
	if errors.Is(err, errNoSuchMessage) || is[*rpcerr.BelowFloorError](err) || is[*rpcerr.TooLargeError](err) {
		return nil // the message has expired, or has no room
	}
	return err
}

// rename lets a member change the title of a private room.
func (r rooms) rename(ctx context.Context, user, room, title string) error {
	if err := r.checkMember(ctx, user, room); err != nil {
		return err
	}
	if !strings.HasPrefix(room, privatePrefix) {
		return refusal("Only a private room can be renamed.")
	}
	var before string
	err := r.annotate(ctx, "", room, 0, func(old []byte) []byte {
		before = appValueOf(old).Title
		return withField(old, "title", title)
	})
	if err != nil || before == title {
		return err
	}
	return r.announce(ctx, room, r.alias(user)+" renamed the room.")
}
