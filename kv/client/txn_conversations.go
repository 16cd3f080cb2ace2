package client

import (
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Send is a member's message in a Transaction. Its fields are the arguments of Tx.Send. Options.RequestID must be zero.
type Send struct {
	Stream, User string
	Record       Record
	Options      SendOptions
	Conditions   []MemberCondition // may be empty
}

// SetMembers is a change of members in a Transaction. Its fields are the arguments of Tx.SetMembers.
// Changes.RequestID must be zero.
type SetMembers struct {
	Stream     string
	Changes    MemberChanges
	Conditions []MemberCondition
}

// Send adds a member's message to the transaction. The commit checks it like Client.Send, and fails as a whole with the same
// errors, such as *rpcerr.NotMemberError. Written.Sent has the outcome of each call, in their order. If another request has
// sent the record's ClientID, the commit fails as Client.Commit describes.
//
// A transaction can send one message to each conversation, and cannot also append to it. Its sends can notify 256 users in all.
// It needs a back end's credential, so user must not be empty. Set o.KeepCursor if the user may not have seen the earlier
// messages. Conditions are as for Tx.SetMembers: pass one if the right to send depends on a member's Data.
func (tx *Tx) Send(stream, user string, r Record, o SendOptions, conditions ...MemberCondition) {
	tx.Sends = append(tx.Sends, Send{stream, user, r, o, slices.Clone(conditions)})
}

// SetMembers adds a change of members to the transaction, like Client.SetMembersIf. The conditions are optional, and a false one
// has the effect that Txn describes. Written.MembersChanged has the outcome of each call, in their order.
//
// A transaction can change each conversation once, and 1,000 users in all. If it also sends to the conversation, the members
// change first, whatever the order of the calls. m must then have no Record: the message takes its place.
func (tx *Tx) SetMembers(stream string, m MemberChanges, conditions ...MemberCondition) {
	tx.MemberChanges = append(tx.MemberChanges, SetMembers{stream, m, slices.Clone(conditions)})
}

// addConversations adds the sends and changes of members of t to req.
func (c *Client) addConversations(t *Transaction, req *vipkvpb.CommitRequest) {
	own := func(id RequestID) *vipkvpb.RequestId { // the cluster refuses it, and says why
		if id == (RequestID{}) {
			return nil
		}
		return requestID(id)
	}
	for _, s := range t.Sends {
		send := c.sendRequest(s.Stream, s.User, s.Record, s.Options)
		send.RequestId = own(s.Options.RequestID)
		req.Sends = append(req.Sends, send)
	}
	for _, m := range t.MemberChanges {
		change := m.Changes.message(m.Stream)
		change.RequestId = own(m.Changes.RequestID)
		req.MemberChanges = append(req.MemberChanges, change)
	}
	req.MemberConditions = t.memberConditions()
}

// memberConditions returns the conditions of the sends, and then those of the changes of members.
func (t *Transaction) memberConditions() (all []*vipkvpb.ConversationCondition) {
	add := func(stream string, conditions []MemberCondition) {
		for _, c := range conditions {
			all = append(all, &vipkvpb.ConversationCondition{Stream: []byte(stream), User: c.User, Version: c.Version})
		}
	}
	for _, s := range t.Sends {
		add(s.Stream, s.Conditions)
	}
	for _, m := range t.MemberChanges {
		add(m.Stream, m.Conditions)
	}
	return all
}

// addConversations adds the outcomes of a commit's sends and changes of members.
func (w *Written) addConversations(res *vipkvpb.CommitResponse) {
	for _, s := range res.Sent {
		w.Sent = append(w.Sent, Sent{Seq: s.Seq, Epoch: s.Epoch, Version: s.Version, Duplicate: s.Duplicate})
	}
	for _, m := range res.MembersChanged {
		w.MembersChanged = append(w.MembersChanged, MembersChanged{Version: m.Version, Seq: m.Seq, Duplicate: m.Duplicate})
	}
}
