package history

import (
	"fmt"
	"strings"
)

// The kinds of operations on conversations, which are streams with members. Key is the conversation, and User is the
// member. If the store answers that the user is no member, the outcome is OK and Result is NotMember.
const (
	// Join adds a member or replaces its data with Arg, which is unique. If With is PartAppend, it also appends a
	// record without a sender, whose id and text are Arg.
	Join  Kind = "join"
	Leave Kind = "leave" // removes a member; With and Arg as for Join
	// Send sends the text Arg under the client id Expect. Seq is the record's number. Version is 0 for a duplicate.
	Send     Kind = "send"
	MarkRead Kind = "mark-read" // raises the member's cursor to at least Seq; Result is the cursor, decimal
	Edit     Kind = "edit"      // replaces the text of record Seq with Arg, if the record's version is Base
	Recall   Kind = "recall"    // redacts record Seq
	React    Kind = "react"     // sets the member's annotation on record Seq to Arg, which is unique, or deletes it if Arg is empty
	Members  Kind = "members"   // Views has an entry for each member
	Log      Kind = "log"       // Views has one entry, without a user, with all records of the conversation
	List     Kind = "list"      // Views has an entry for each conversation in the user's inbox
	// Sync brings a device of the user up to date, and waits for up to WaitMs if nothing has changed. Views is the device's
	// copy of its conversations, and Device is its position. A sync changes both, even if it fails.
	// If With is PartRead, the device also keeps reactions.
	Sync Kind = "sync"
)

// NotMember is the Result of an operation that was denied because its user is no member of the conversation.
const NotMember = "not a member"

// View is a conversation as an operation saw it, with the membership of one user.
type View struct {
	Conversation string `json:"conversation"`
	Last         uint64 `json:"last"`  // the number of the last record
	First        uint64 `json:"first"` // the number of the first record that the user may see

	User    string `json:"user,omitempty"`
	Data    string `json:"data,omitempty"`    // the Arg of the Join that has set the member
	Version uint64 `json:"version,omitempty"` // of that Join
	Cursor  uint64 `json:"cursor,omitempty"`
	Unread  uint64 `json:"unread,omitempty"` // only for List and Sync

	Messages []Message `json:"messages,omitempty"` // only for Log and Sync; ordered by number
}

// Message is a record of a conversation.
type Message struct {
	Seq      uint64 `json:"seq"`
	Version  uint64 `json:"version"`
	Sender   string `json:"sender,omitempty"`
	ID       string `json:"id"` // unique among the records of its sender
	Text     string `json:"text,omitempty"`
	Recalled bool   `json:"recalled,omitempty"`

	Reactions []Reaction `json:"reactions,omitempty"` // only for Sync
}

// Reaction is a member's annotation on a record.
type Reaction struct {
	User    string `json:"user"`
	Text    string `json:"text"`
	Version uint64 `json:"version"`
}

// OnConversation reports whether k is one of the kinds of operations on conversations.
func (k Kind) OnConversation() bool {
	switch k {
	case Join, Leave, Send, MarkRead, Edit, Recall, React, Members, Log, List, Sync:
		return true
	}
	return false
}

func (o *Op) conversationRequest() string {
	switch o.Kind {
	case Join:
		return fmt.Sprintf("made %s a member of %s with the data %q", o.User, o.Key, o.Arg)
	case Leave:
		return fmt.Sprintf("removed %s from %s", o.User, o.Key)
	case Send:
		return fmt.Sprintf("sent %q to %s as message %s of %s", o.Arg, o.Key, o.Expect, o.User)
	case MarkRead:
		return fmt.Sprintf("marked %s as read by %s up to record %d", o.Key, o.User, o.Seq)
	case Edit:
		return fmt.Sprintf("changed record %d of %s to %q for %s", o.Seq, o.Key, o.Arg, o.User)
	case Recall:
		return fmt.Sprintf("recalled record %d of %s for %s", o.Seq, o.Key, o.User)
	case React:
		return fmt.Sprintf("set the reaction of %s to record %d of %s to %q", o.User, o.Seq, o.Key, o.Arg)
	case Members:
		return "listed the members of " + o.Key
	case List:
		return "listed the inbox of " + o.User
	case Sync:
		return "synced a device of " + o.User
	}
	return "read " + o.Key
}

func (o *Op) conversationResponse() string {
	switch {
	case o.Result == NotMember:
		return NotMember
	case o.Kind == Send:
		return fmt.Sprintf("acknowledged as record %d", o.Seq)
	case o.Kind == MarkRead:
		return "the cursor is " + o.Result
	case o.Writes():
		return "acknowledged"
	}
	views := make([]string, len(o.Views))
	for i, v := range o.Views {
		views[i] = fmt.Sprintf("%s with the records %d to %d", v.Conversation, v.First, v.Last)
		if v.User != "" {
			views[i] += fmt.Sprintf(" for %s (version %d, cursor %d)", v.User, v.Version, v.Cursor)
		}
	}
	return "saw [" + strings.Join(views, "; ") + "]"
}
