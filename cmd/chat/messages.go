package main

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

const pageMessages = 50

const errNoSuchMessage = refusal("There is no such message.")

// body is what a record holds.
type body struct {
	User   string `json:"user,omitempty"` // the author of a record that has no sender, such as the assistant
	Text   string `json:"text"`
	Notice bool   `json:"notice,omitempty"` // the text tells of an event, and has no author
}

func (b body) record() client.Record {
	encoded, _ := json.Marshal(b) // strings cannot fail
	return client.Record{Body: encoded}
}

func notice(text string) *client.Record { return new(body{Text: text, Notice: true}.record()) }

// message is a record as the page gets it.
type message struct {
	body
	Seq      uint64    `json:"seq"`
	ID       string    `json:"id"`
	Version  uint64    `json:"version,string"` // too large for a number in JavaScript
	Time     time.Time `json:"time"`
	Edited   bool      `json:"edited"`
	Recalled bool      `json:"recalled"`

	Root        uint64 `json:"root,omitempty"`     // of its thread
	Quiet       bool   `json:"quiet,omitempty"`    // with Root: it shows only in its thread
	SentVersion uint64 `json:"sentVersion,string"` // Version before any edit

	Annotations []annotation `json:"annotations,omitempty"` // only in the history; an update has them apart
	Thread      *thread      `json:"thread,omitempty"`      // likewise
}

func messageOf(r client.Record) message {
	m := message{Seq: r.Seq, ID: r.ClientID, Version: r.Version, Time: r.Time(), Annotations: annotationsOf(r.Annotations),
		Edited: r.State == client.RecordReplaced, Recalled: r.State == client.RecordRedacted,
		Root: r.Root(), Quiet: r.Quiet, SentVersion: cmp.Or(r.AppendedVersion, r.Version)}
	if json.Unmarshal(r.Body, &m.body) != nil || m.Text == "" { // it was recalled, or written by another program
		m.body = body{Text: string(r.Body)}
	}
	if r.Sender != "" { // the cluster vouches for the sender, but not for the body
		m.body = body{User: r.Sender, Text: m.Text}
	}
	if !m.Notice {
		m.User = cmp.Or(m.User, "?")
	}
	return m
}

func messagesOf(records []client.Record) []message {
	messages := make([]message, len(records))
	for i, r := range records {
		messages[i] = messageOf(r)
	}
	return messages
}

// send stores a member's message. The browser chooses its id, and repeats the call until it gets an answer. The stream
// recognises the id for a day, so the message is stored once. If root is not 0, the message is a reply in that thread.
func (r rooms) send(ctx context.Context, user, room, id, text string, root uint64) (err error) {
	record, o := body{Text: text}.record(), client.SendOptions{Remember: 24 * time.Hour}
	record.ClientID = id
	var notify client.Notify
	if notify.Mentioned, err = r.mentioned(ctx, user, room, text); err != nil {
		return err
	}
	if root != 0 {
		record.Labels, record.Quiet = []string{client.ThreadLabel(root)}, true
		if notify.Followers, err = r.followers(ctx, user, room, root); err != nil {
			return err
		}
	}
	if len(notify.Mentioned)+len(notify.Followers) > 0 {
		o.Notify = &notify
	}
	_, err = r.c.Send(ctx, room, user, record, o)
	return err
}

// history returns a page of a room's messages before a number. If before is 0, it returns the last page.
func (r rooms) history(ctx context.Context, user, room string, before uint64) ([]message, error) {
	return r.page(ctx, user, room, client.HistoryOptions{Before: before, Reverse: true, Filter: client.HistoryFilter{HideReplies: true}})
}

// later returns the first page of a room's messages after a number, and from a time on. Either may be zero.
func (r rooms) later(ctx context.Context, user, room string, after uint64, since time.Time) ([]message, error) {
	return r.page(ctx, user, room, client.HistoryOptions{After: after, Filter: client.HistoryFilter{HideReplies: true, Since: since}})
}

// page returns the first pageMessages messages that o selects, ordered by number. It returns fewer only if there are no more.
func (r rooms) page(ctx context.Context, user, room string, o client.HistoryOptions) ([]message, error) {
	messages := []message{}
	o.Annotations, o.Replies = true, o.Filter.Label == ""
	for next := &o; next != nil && len(messages) < pageMessages; { // a call with a filter may end early
		next.Limit = pageMessages - len(messages)
		page, err := r.c.HistoryPage(ctx, room, user, *next)
		if err != nil {
			return nil, err
		}
		for _, m := range messagesOf(page.Records) {
			if t := page.Thread(m.Seq); t.Version != 0 || t.AtLeast {
				m.Thread = new(threadOf(t))
			}
			messages = append(messages, m)
		}
		next = page.Next
	}
	if o.Reverse {
		slices.Reverse(messages)
	}
	return messages, r.resolve(ctx, noticesIn(messages, nil)...)
}

// markRead records that a user has read a room up to a message. The cursor never goes back, whichever window comes last.
func (r rooms) markRead(ctx context.Context, user, room string, seq uint64) error {
	_, err := r.c.MarkRead(ctx, room, user, seq, client.MarkReadOptions{})
	return err
}

// record returns one record that a member may see.
func (r rooms) record(ctx context.Context, user, room string, seq uint64) (client.Record, error) {
	page, err := r.c.HistoryPage(ctx, room, user, client.HistoryOptions{After: seq - 1, Limit: 1})
	if err != nil {
		return client.Record{}, err
	}
	if len(page.Records) == 0 || page.Records[0].Seq != seq {
		return client.Record{}, errNoSuchMessage
	}
	return page.Records[0], nil
}

// edit replaces the text of a user's own message. It fails with *rpcerr.ConditionFailedError if another edit comes in
// between.
func (r rooms) edit(ctx context.Context, user, room string, seq uint64, text string) error {
	record, err := r.record(ctx, user, room, seq)
	switch {
	case err != nil:
		return err
	case record.State == client.RecordRedacted:
		return refusal("The message was recalled.")
	case isLegacyOf(user, record):
		record.Body = body{User: user, Text: text}.record().Body
		_, err = r.c.Replace(ctx, room, record)
	default:
		record.Body = body{Text: text}.record().Body
		_, err = r.c.Edit(ctx, room, user, record)
	}
	return err
}

// recall removes the text of a user's own message for good.
func (r rooms) recall(ctx context.Context, user, room string, seq uint64) error {
	record, err := r.record(ctx, user, room, seq)
	switch {
	case err != nil, record.State == client.RecordRedacted:
		return err
	case isLegacyOf(user, record):
		_, err = r.c.Redact(ctx, room, seq)
	default:
		_, err = r.c.Recall(ctx, room, user, seq)
	}
	return err
}
