package authz

import (
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file decides who may call the service Conversations. Whether a user is a member is decided by the stream's range.

func (p *Policy) compileMember(role *vipkvpb.Role) {
	allow, deny := prefixesOf(role.GetAllow(), member), prefixesOf(role.GetDeny(), member)
	p.hasMember = len(allow) > 0
	for _, a := range []vipkvpb.Action{read, appendTo, amend} {
		p.asMember[a] = newIntervals(allow, slices.Concat(deny, prefixesOf(role.GetDeny(), a)))
	}
}

// WithSubject returns p for a caller whose token has the claim "sub".
func (p Principal) WithSubject(subject string) Principal {
	p.subject = subject
	return p
}

// OnlyFor is WithSubject for a token that acts for no other user, whatever its role allows.
func (p Principal) OnlyFor(user string) Principal {
	p.subject, p.subjectOnly = user, true
	return p
}

// User returns the only user for whom the principal may act in conversations: the subject of its token, if its role
// allows the action member or after OnlyFor. It returns "" for a back end, which may name any user.
func (p Principal) User() string {
	if p.policy == nil || !p.policy.hasMember && !p.subjectOnly {
		return ""
	}
	return p.subject
}

// SeesConversation reports whether an inbox may show a stream to the principal (I6).
func (p Principal) SeesConversation(name []byte) bool {
	c := checker{policy: p.policy, user: p.User()}
	return p.policy == nil || c.asMember(read, name) || p.policy.permitted[read].contains(name)
}

func (c *checker) conversationRequest(request any) {
	switch r := request.(type) {
	case *vipkvpb.SetMembersRequest: // a caller cannot give members more than it has itself
		for _, a := range []vipkvpb.Action{read, appendTo, amend} {
			c.stream(a, r.GetStream())
		}
		if len(r.GetRemove()) > 0 {
			c.stream(remove, r.Stream)
		}
	case *vipkvpb.SetMembersIfRequest:
		c.conversationRequest(r.Change)
	case *vipkvpb.ImportRequest: // it speaks for any sender
		for _, a := range []vipkvpb.Action{read, appendTo, amend} {
			c.stream(a, r.Append.GetStream())
		}
		for _, record := range r.Append.GetRecords() {
			c.actOnlyFor(record.GetSender())
		}
	case *vipkvpb.MembersRequest:
		if c.conversation(r.User, r.Stream, read); r.States && c.user != "" {
			c.refuse("list the members' private states with a user's token; only a back end may")
		}
	case *vipkvpb.HistoryRequest:
		c.conversation(r.User, r.Stream, read)
	case *vipkvpb.SendRequest:
		c.conversation(r.User, r.Stream, appendTo)
		if o := r.Options; o != nil && (o.ExpectLastSeq != nil || len(o.ExpectEpoch) > 0) { // it has a condition
			c.conversation(r.User, r.Stream, read)
		}
	case *vipkvpb.MarkReadRequest:
		c.readerWrites(r.User, r.Stream)
	case *vipkvpb.MarkThreadReadRequest:
		c.readerWrites(r.User, r.Stream)
	case *vipkvpb.SetStateRequest:
		c.readerWrites(r.User, r.Stream)
	case *vipkvpb.AmendRequest:
		if c.conversation(r.User, r.Stream, amend); !r.Redact || len(r.ExpectEpoch) > 0 { // it has a condition
			c.conversation(r.User, r.Stream, read)
		}
	case *vipkvpb.AnnotateRequest:
		c.annotate(r)
	case *vipkvpb.InboxRequest: // see Principal.SeesConversation
		if c.actFor(r.User); !c.isMember() && len(c.policy.permitted[read]) == 0 {
			c.refuse("read an inbox, because it may read no stream%s", c.subjectHint())
		}
	case *vipkvpb.EraseUserRequest:
		c.erase(r.User)
	case *vipkvpb.EraseUserBeforeRequest:
		c.erase(r.User)
	default:
		c.refuse("make this call, which needs a credential without a role")
	}
}

// readerWrites checks a write to a user's cursor or private state, which a member may make wherever it may read.
func (c *checker) readerWrites(user string, name []byte) {
	if c.conversation(user, name, read); !c.asMember(read, name) {
		c.stream(appendTo, name)
	}
}

func (c *checker) erase(user string) {
	for _, a := range []vipkvpb.Action{read, amend, remove} {
		c.span(a, "streams", nil, nil)
	}
	c.actOnlyFor(user)
}

func (c *checker) annotate(r *vipkvpb.AnnotateRequest) {
	switch {
	case c.user != "" && r.Seq == 0:
		c.refuse("annotate the conversation itself with a user's token; only a back end may")
	case c.user != "" && r.Imported:
		c.refuse("import an annotation with a user's token; only a back end may")
	case r.Imported:
		c.conversationRequest(&vipkvpb.ImportRequest{Append: &vipkvpb.AppendRequest{Stream: r.Stream}})
	case c.user == "" && r.User == "":
		c.conversation("", r.Stream, amend)
	default:
		c.conversation(r.User, r.Stream, appendTo)
	}
	if r.IfVersion != nil || len(r.ExpectEpoch) > 0 {
		c.conversation(r.User, r.Stream, read)
	}
}

// conversation checks an action on a stream on behalf of a user.
func (c *checker) conversation(user string, name []byte, a vipkvpb.Action) {
	if c.actFor(user); c.refused != "" || c.asMember(a, name) {
		return
	}
	if c.stream(a, name); c.refused != "" {
		c.refused += c.subjectHint()
	}
}

func (c *checker) actFor(user string) {
	if c.user != "" && user != "" && user != c.user {
		c.refuse("act for the user %s, because the token is for %s", quote([]byte(user)), quote([]byte(c.user)))
	}
}

// actOnlyFor is actFor for the calls that the action member does not cover.
func (c *checker) actOnlyFor(user string) {
	if c.userOnly {
		c.actFor(user)
	}
}

// isMember reports whether the caller can use the action member.
func (c *checker) isMember() bool { return c.user != "" && c.policy.hasMember }

func (c *checker) asMember(a vipkvpb.Action, name []byte) bool {
	return c.user != "" && c.policy.asMember[a].contains(name)
}

// subjectHint explains a refusal if the caller cannot use the role's action member.
func (c *checker) subjectHint() string {
	if c.policy.hasMember && c.user == "" {
		return `; the action member needs a token with the claim "sub"`
	}
	return ""
}
