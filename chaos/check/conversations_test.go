package check_test

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// The steps of conversationStory.
const (
	adaJoins = iota
	bobJoins
	adaSends
	bobSends
	adaMarks
	adaEdits
	bobRecalls
	adaReacts
	bobSyncs
	adaLists
	bobLeaves
	bobIsDenied
	bobResends
	listMembers
	bobSyncsAgain
	readLog
	bobReturns
	bobLists
)

// conversationStory returns a correct history of operations that do not overlap.
func conversationStory() []history.Op {
	records := []history.Message{
		{Seq: 1, Version: 10, ID: "a", Text: "a"},
		{Seq: 2, Version: 50, Sender: "ada", ID: "m1", Text: "hello"},
		{Seq: 3, Version: 60, Sender: "bob", ID: "m1", Recalled: true, Reactions: []history.Reaction{{User: "ada", Text: "+1", Version: 65}}},
	}
	ada := history.View{Conversation: "room", Last: 3, First: 1, User: "ada", Data: "a", Version: 10, Cursor: 3}
	bob := history.View{Conversation: "room", Last: 3, First: 2, User: "bob", Data: "b", Version: 20, Cursor: 3, Messages: slices.Clone(records[1:])}
	ops := []history.Op{
		adaJoins:      {Kind: history.Join, User: "ada", Arg: "a", With: history.PartAppend, Seq: 1, Version: 10},
		bobJoins:      {Kind: history.Join, User: "bob", Arg: "b", Version: 20},
		adaSends:      {Kind: history.Send, User: "ada", Expect: "m1", Arg: "helo", Seq: 2, Version: 30},
		bobSends:      {Kind: history.Send, User: "bob", Expect: "m1", Arg: "oops", Seq: 3, Version: 40},
		adaMarks:      {Kind: history.MarkRead, User: "ada", Seq: 3, Result: "3"},
		adaEdits:      {Kind: history.Edit, User: "ada", Seq: 2, Arg: "hello", Base: 30, Version: 50},
		bobRecalls:    {Kind: history.Recall, User: "bob", Seq: 3},
		adaReacts:     {Kind: history.React, User: "ada", Seq: 3, Arg: "+1", Version: 65},
		bobSyncs:      {Kind: history.Sync, With: history.PartRead, User: "bob", Views: []history.View{bob}},
		adaLists:      {Kind: history.List, User: "ada", Views: []history.View{ada}},
		bobLeaves:     {Kind: history.Leave, User: "bob", Version: 70},
		bobIsDenied:   {Kind: history.Send, User: "bob", Expect: "m2", Arg: "bye", Result: history.NotMember},
		bobResends:    {Kind: history.Send, User: "bob", Expect: "m1", Arg: "oops", Seq: 3},
		listMembers:   {Kind: history.Members, Views: []history.View{ada}},
		bobSyncsAgain: {Kind: history.Sync, User: "bob"},
		readLog:       {Kind: history.Log, Views: []history.View{{Conversation: "room", Last: 3, First: 1, Messages: records}}},
		bobReturns:    {Kind: history.Join, User: "bob", Arg: "c", Version: 80},
		bobLists: {Kind: history.List, User: "bob",
			Views: []history.View{{Conversation: "room", Last: 3, First: 4, User: "bob", Data: "c", Version: 80}}},
	}
	for i := range ops {
		ops[i].Key, ops[i].Type, ops[i].Invoke, ops[i].Return = "room", history.OK, int64(10*i), int64(10*i+5)
	}
	return ops
}

func TestCorruptedConversations(t *testing.T) {
	type ops = []history.Op
	unknown := func(o *history.Op) { o.Type, o.Version = history.Info, 0 }
	stored := func(h ops, version uint64) { // bob's second message
		h[bobIsDenied].Result, h[bobIsDenied].Seq, h[bobIsDenied].Version = "", 4, version
	}
	for _, c := range []struct {
		name, want string // want "": no anomaly
		change     func(ops)
	}{
		{"unchanged", "", func(ops) {}},
		{"all writes have unknown outcomes", "", func(h ops) {
			for i := range h {
				if h[i].Writes() {
					unknown(&h[i])
				}
			}
		}},
		{"a send after a removal", "not-a-member", func(h ops) { stored(h, 75) }},
		{"a send that overlaps a removal, with a later version", "not-a-member", func(h ops) {
			stored(h, 75)
			h[bobIsDenied].Invoke = h[bobLeaves].Invoke
		}},
		{"a send after a removal that only a denial has shown", "not-a-member", func(h ops) {
			unknown(&h[bobLeaves])
			h[bobResends].Expect, h[bobResends].Seq = "m3", 4
		}},
		{"a send without a join", "not-a-member", func(h ops) { h[bobJoins].Type = history.Fail }},
		{"a removed member is listed", "not-a-member", func(h ops) { h[listMembers].Views = append(h[listMembers].Views, h[bobSyncs].Views...) }},
		{"a device keeps a conversation", "not-a-member", func(h ops) { h[bobSyncsAgain].Views = h[bobSyncs].Views }},
		{"a member is denied", "lost-member", func(h ops) { h[adaMarks].Result = history.NotMember }},
		{"an inbox lacks a conversation", "lost-member", func(h ops) { h[adaLists].Views = nil }},
		{"a device lacks a conversation", "lost-member", func(h ops) { h[bobSyncs].Views = nil }},
		{"a member is not listed", "lost-member", func(h ops) { h[listMembers].Views = nil }},
		{"a member has other data", "phantom-member", func(h ops) { h[adaLists].Views[0].Data = "b" }},
		{"a mark is lost", "cursor-went-back", func(h ops) { h[listMembers].Views[0].Cursor = 2 }},
		{"a mark has no effect", "cursor-went-back", func(h ops) { h[adaMarks].Result = "2" }},
		{"a send leaves the cursor", "cursor-went-back", func(h ops) { h[bobSyncs].Views[0].Cursor = 0 }},
		{"a cursor rises by itself", "phantom-cursor", func(h ops) { h[adaMarks].Seq = 1 }},
		{"a cursor outlives a removal", "phantom-cursor", func(h ops) { h[bobLists].Views[0].Cursor = 3 }},
		{"a cursor is no number", "malformed", func(h ops) { h[adaMarks].Result = "x" }},
		{"a wrong count", "wrong-unread", func(h ops) { h[bobLists].Views[0].Unread = 3 }},
		{"a resend is denied", "denied-duplicate", func(h ops) { h[bobResends].Result = history.NotMember }},
		{"a resend is stored", "duplicate-record", func(h ops) { h[bobResends].Seq = 4 }},
		{"the ids of two users collide", "diverging-reads", func(h ops) { h[bobSends].Seq = 2 }},
		{"a record has another sender", "phantom-record", func(h ops) { h[readLog].Views[0].Messages[1].Sender = "" }},
		{"a refused send is stored", "phantom-record", func(h ops) { h[adaSends].Type = history.Fail }},
		{"a record is lost", "lost-record", func(h ops) { h[readLog].Views[0].Messages = h[readLog].Views[0].Messages[:2] }},
		{"an inbox is behind", "lost-record", func(h ops) { h[adaLists].Views[0].Last = 2 }},
		{"a device misses the last message", "lost-record", func(h ops) { h[bobSyncs].Views[0].Messages = h[bobSyncs].Views[0].Messages[:1] }},
		{"a device misses an earlier message", "hole", func(h ops) { h[bobSyncs].Views[0].Messages = h[bobSyncs].Views[0].Messages[1:] }},
		{"a device has a message from before the join", "hole", func(h ops) { h[bobSyncs].Views[0].Messages = h[readLog].Views[0].Messages }},
		{"a device misses an edit", "stale-record", func(h ops) {
			h[bobSyncs].Views[0].Messages[0] = history.Message{Seq: 2, Version: 30, Sender: "ada", ID: "m1", Text: "helo"}
		}},
		{"a device misses a recall", "stale-record", func(h ops) {
			h[bobSyncs].Views[0].Messages[1] = history.Message{Seq: 3, Version: 40, Sender: "bob", ID: "m1", Text: "oops"}
		}},
		{"a device misses a reaction", "stale-reaction", func(h ops) { h[bobSyncs].Views[0].Messages[1].Reactions = nil }},
		{"a device keeps a deleted reaction", "stale-reaction", func(h ops) { h[adaReacts].Arg, h[adaReacts].Version = "", 66 }},
		{"a refused reaction is stored", "phantom-reaction", func(h ops) { h[adaReacts].Type = history.Fail }},
		{"a text changes", "wrong-text", func(h ops) { h[readLog].Views[0].Messages[0].Text = "b" }},
		{"a refused recall takes effect", "wrong-text", func(h ops) { h[bobRecalls].Type = history.Fail }},
	} {
		h := conversationStory()
		c.change(h)
		v := check.NewConversations().Check(h)
		found := slices.ContainsFunc(v.Anomalies, func(a check.Anomaly) bool { return a.Name == c.want })
		if c.want == "" && v.Outcome != check.Pass || c.want != "" && !found {
			t.Errorf("%s: want %q, got %v", c.name, c.want, v.Err())
		}
	}
}
