package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Conversations is the part of a Store for streams with members.
type Conversations interface {
	SetMembers(ctx context.Context, stream string, m client.MemberChanges) (client.MembersChanged, error)
	MembersPage(ctx context.Context, stream string, o client.MembersOptions) (client.MembersPage, error)
	Send(ctx context.Context, stream, user string, r client.Record, o client.SendOptions) (client.Sent, error)
	MarkRead(ctx context.Context, stream, user string, seq uint64, o client.MarkReadOptions) (client.Marked, error)
	Edit(ctx context.Context, stream, user string, r client.Record) (version uint64, err error)
	Recall(ctx context.Context, stream, user string, seq uint64) (version uint64, err error)
	Annotate(ctx context.Context, stream, user string, seq uint64, value []byte, o client.AnnotateOptions) (client.Annotated, error)
	InboxPage(ctx context.Context, user string, o client.InboxOptions) (client.InboxPage, error)
	Sync(ctx context.Context, user string, state *client.SyncState, o client.SyncOptions) iter.Seq2[client.Update, error]
}

// execConversation executes an operation whose kind is OnConversation.
func execConversation(ctx context.Context, s Store, op *history.Op) (err error) {
	switch op.Kind {
	case history.Join, history.Leave:
		err = execSetMembers(ctx, s, op)
	case history.Send:
		err = execSend(ctx, s, op)
	case history.MarkRead:
		var marked client.Marked
		marked, err = s.MarkRead(ctx, op.Key, op.User, op.Seq, client.MarkReadOptions{})
		op.Result = strconv.FormatUint(marked.ReadSeq, 10)
	case history.Edit:
		op.Version, err = s.Edit(ctx, op.Key, op.User, client.Record{Seq: op.Seq, Version: op.Base, Body: addCanary(op, op.Arg)})
	case history.Recall:
		_, err = s.Recall(ctx, op.Key, op.User, op.Seq) // the version may be that of an earlier recall
	case history.React:
		err = execReact(ctx, s, op)
	case history.Members:
		return execMembers(ctx, s, op)
	case history.Log:
		return execLog(ctx, s, op)
	case history.List:
		return execList(ctx, s, op)
	case history.Sync:
		return execSync(ctx, s, op)
	}
	if outcome, _ := Outcome(err); outcome == history.Fail && errors.As(err, new(*rpcerr.NotMemberError)) {
		op.Result, err = history.NotMember, nil
	}
	return err
}

func execSetMembers(ctx context.Context, s Store, op *history.Op) error {
	changes := client.MemberChanges{Remove: []string{op.User}}
	if op.Kind == history.Join {
		changes = client.MemberChanges{Set: []client.Member{{User: op.User, Data: addCanary(op, op.Arg)}}}
	}
	if op.With == history.PartAppend {
		changes.Record = &client.Record{ClientID: op.Arg, Body: addCanary(op, op.Arg)}
	}
	done, err := s.SetMembers(ctx, op.Key, changes)
	op.Version, op.Seq = done.Version, done.Seq
	return err
}

// execSend resends the message under the same client id while the outcome is unknown.
func execSend(ctx context.Context, s Store, op *history.Op) (unknown error) {
	for range appendAttempts {
		sent, err := s.Send(ctx, op.Key, op.User, client.Record{ClientID: op.Expect, Body: addCanary(op, op.Arg)}, client.SendOptions{})
		switch outcome, _ := Outcome(err); outcome {
		case history.OK:
			if op.Seq = sent.Seq; !sent.Duplicate {
				op.Version = sent.Version
			}
			return nil
		case history.Fail:
			return cmp.Or(unknown, err) // an earlier attempt may still take effect
		}
		unknown = err
	}
	return unknown
}

func execReact(ctx context.Context, s Store, op *history.Op) error {
	var value []byte
	if op.Arg != "" {
		value = addCanary(op, op.Arg)
	}
	done, err := s.Annotate(ctx, op.Key, op.User, op.Seq, value, client.AnnotateOptions{})
	op.Version = done.Version
	return err
}

func execMembers(ctx context.Context, s Store, op *history.Op) error {
	for o := (&client.MembersOptions{Limit: circleUsers - 1}); o != nil; {
		page, err := s.MembersPage(ctx, op.Key, *o)
		if err != nil {
			op.Views = nil
			return err
		}
		for _, m := range page.Members {
			op.Views = append(op.Views, viewOf(op, client.Conversation{Stream: op.Key, Head: page.Head, Member: m}))
		}
		o = page.Next
	}
	return nil
}

// execLog begins with the latest page, because only such a read makes the leader cache it.
func execLog(ctx context.Context, s Store, op *history.Op) error {
	latest, err := s.Read(ctx, op.Key, client.ReadOptions{Reverse: true, Limit: 100})
	records := latest.Records
	if slices.Reverse(records); err == nil && latest.More {
		records, err = ReadStream(ctx, s, op.Key)
	}
	if err != nil {
		return err
	}
	v := history.View{Conversation: op.Key, First: 1}
	for _, r := range records {
		v.Messages, v.Last = append(v.Messages, messageOf(op, r)), r.Seq
	}
	op.Views = []history.View{v}
	return nil
}

// execList reads one page, which has room for all conversations of a user.
func execList(ctx context.Context, s Store, op *history.Op) error {
	page, err := s.InboxPage(ctx, op.User, client.InboxOptions{LastRecords: true})
	for _, c := range page.Conversations {
		v := viewOf(op, c)
		if c.LastRecord != nil {
			v.Messages = []history.Message{messageOf(op, *c.LastRecord)}
		}
		op.Views = append(op.Views, v)
	}
	return err
}

func execSync(ctx context.Context, s Store, op *history.Op) (failure error) {
	var state client.SyncState
	if err := json.Unmarshal([]byte(cmp.Or(op.Device, "{}")), &state); err != nil {
		return fmt.Errorf("the position of the device: %w", err)
	}
	op.Views = slices.Clone(op.Views) // the history has the copy of the previous sync
	o := client.SyncOptions{Wait: time.Duration(op.WaitMs) * time.Millisecond, Annotations: op.With == history.PartRead}
	for u, err := range s.Sync(ctx, op.User, &state, o) {
		if failure = err; err == nil {
			applyUpdate(op, u)
		}
	}
	position, err := json.Marshal(state)
	op.Device = string(position)
	return cmp.Or(failure, err)
}

// applyUpdate changes the copy in op.Views as client.Update describes.
func applyUpdate(op *history.Op, u client.Update) {
	next := viewOf(op, u.Conversation)
	if i := slices.IndexFunc(op.Views, func(v history.View) bool { return v.Conversation == u.Stream }); i >= 0 {
		if !u.Reset {
			next.Messages = slices.Clone(op.Views[i].Messages)
		}
		op.Views = slices.Delete(op.Views, i, i+1)
	}
	if u.Left {
		return
	}
	for _, r := range u.Records {
		i, found := slices.BinarySearchFunc(next.Messages, r.Seq, func(m history.Message, seq uint64) int { return cmp.Compare(m.Seq, seq) })
		if !found {
			next.Messages = slices.Insert(next.Messages, i, history.Message{})
		}
		m := messageOf(op, r)
		m.Reactions = next.Messages[i].Reactions
		next.Messages[i] = m
	}
	for _, set := range u.AnnotationSets {
		if i := slices.IndexFunc(next.Messages, func(m history.Message) bool { return m.Seq == set.Seq }); i >= 0 {
			next.Messages[i].Reactions = reactionsOf(op, set)
		}
	}
	op.Views = append(op.Views, next)
}

func reactionsOf(op *history.Op, set client.AnnotationSet) (all []history.Reaction) {
	for _, a := range set.Annotations {
		all = append(all, history.Reaction{User: a.User, Text: stripCanary(op, a.Value), Version: a.Version})
	}
	return all
}

func viewOf(op *history.Op, c client.Conversation) history.View {
	m := c.Member
	return history.View{Conversation: c.Stream, Last: c.Head.LastSeq, First: m.FirstSeq,
		User: m.User, Data: stripCanary(op, m.Data), Version: m.Version, Cursor: m.ReadSeq, Unread: c.Unread}
}

func messageOf(op *history.Op, r client.Record) history.Message {
	return history.Message{Seq: r.Seq, Version: r.Version, Sender: r.Sender, ID: r.ClientID, Text: stripCanary(op, r.Body),
		Recalled: r.State == client.RecordRedacted}
}
