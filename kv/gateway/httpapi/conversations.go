package httpapi

import (
	"math"
	"net/http"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// conversationPaths returns the routes for the calls that a user's token may make. The name of a conversation may have
// slashes, so it comes last in each path.
func conversationPaths() []path {
	return []path{
		{"/v1/inbox", map[string]route{http.MethodGet: newRoute(vipkvpb.Conversations_Inbox_FullMethodName, decodeInbox, encodeInbox)}},
		{"/v1/messages/", map[string]route{
			http.MethodGet:    newRoute(vipkvpb.Conversations_History_FullMethodName, decodeHistory, encodeHistory),
			http.MethodPost:   newRoute(vipkvpb.Conversations_Send_FullMethodName, decodeSend, encodeSend),
			http.MethodPut:    newRoute(vipkvpb.Conversations_Amend_FullMethodName, decodeEdit, encodeAmend),
			http.MethodDelete: newRoute(vipkvpb.Conversations_Amend_FullMethodName, decodeRecall, encodeAmend),
		}},
		{"/v1/annotations/", map[string]route{
			http.MethodPut:    newRoute(vipkvpb.Conversations_Annotate_FullMethodName, decodeAnnotate, encodeWritten[*vipkvpb.AnnotateResponse]),
			http.MethodDelete: newRoute(vipkvpb.Conversations_Annotate_FullMethodName, decodeAnnotationTarget, encodeWritten[*vipkvpb.AnnotateResponse]),
		}},
		{"/v1/members/", map[string]route{
			http.MethodGet: newRoute(vipkvpb.Conversations_Members_FullMethodName, decodeMembers, encodeMembers)}},
		{"/v1/cursors/", map[string]route{
			http.MethodPut: newRoute(vipkvpb.Conversations_MarkRead_FullMethodName, decodeMarkRead, encodeMarkRead)}},
		{"/v1/states/", map[string]route{
			http.MethodPut: newRoute(vipkvpb.Conversations_SetState_FullMethodName, decodeSetState, encodeWritten[*vipkvpb.SetStateResponse])}},
		{"/v1/notices/", map[string]route{
			http.MethodDelete: newRoute(vipkvpb.Conversations_MarkThreadRead_FullMethodName, decodeMarkThreadRead, encodeMarkThreadRead)}},
	}
}

// member is a member of a conversation; see item for its data.
type member struct {
	User       string  `json:"user"`
	FirstSeq   uint64  `json:"firstSeq,string,omitempty"`
	ReadSeq    *uint64 `json:"readSeq,string,omitempty"` // nil in a change that does not know it
	ReadOnly   bool    `json:"readOnly,omitempty"`
	Data       *string `json:"data,omitempty"`
	DataBase64 []byte  `json:"dataBase64,omitempty"`

	State *memberState `json:"state,omitempty"`
}

func memberOf(in *vipkvpb.Member, withCursor bool) *member {
	if in == nil {
		return nil
	}
	out := &member{User: in.User, FirstSeq: in.FirstSeq, ReadOnly: in.ReadOnly, State: stateOf(in.State)}
	if withCursor {
		out.ReadSeq = &in.ReadSeq
	}
	if len(in.Data) > 0 {
		out.Data, out.DataBase64 = textOrBytes(in.Data)
	}
	return out
}

// conversationHead is the head of a stream that has members.
type conversationHead struct {
	LastSeq     uint64 `json:"lastSeq,string"`
	FloorSeq    uint64 `json:"floorSeq,string"`
	Epoch       string `json:"epoch"`
	MemberCount uint32 `json:"memberCount"`
}

func headOf(in *vipkvpb.HeadResponse) conversationHead {
	return conversationHead{in.GetLastSeq(), in.GetFloorSeq(), encodeToken(in.GetEpoch()), in.GetMembers()}
}

func decodeSend(x *exchange, r *vipkvpb.SendRequest) (err error) {
	o := &x.options
	r.Stream, r.User, r.ClientId, r.RememberMs = []byte(x.name), o.unicode("user"), o.unicode("clientId"), o.millis("remember")
	r.RequestId, r.Options = o.requestID(), o.sendOptions()
	r.Body, err = x.readValue()
	return err
}

func encodeSend(x *exchange, r *vipkvpb.SendResponse) ([]byte, error) {
	x.version = r.Version
	return encodeAppend(x, &vipkvpb.AppendResponse{FirstSeq: r.Seq, Epoch: r.Epoch, Version: r.Version, Duplicate: r.Duplicate})
}

func decodeEdit(x *exchange, r *vipkvpb.AmendRequest) (err error) {
	decodeAmend(x, r)
	if r.IfVersion = x.options.ifVersion(); r.IfVersion == 0 {
		x.options.refuse(ifMatch, "must be the version of the message, in quotes")
	}
	r.Body, err = x.readValue()
	return err
}

func decodeRecall(x *exchange, r *vipkvpb.AmendRequest) error {
	decodeAmend(x, r)
	r.Redact = true
	return nil
}

func decodeAmend(x *exchange, r *vipkvpb.AmendRequest) {
	o := &x.options
	if r.Stream, r.User, r.Seq, r.RequestId = []byte(x.name), o.unicode("user"), o.number("seq", 64), o.requestID(); r.Seq == 0 {
		o.refuse("seq", "must be the number of a message")
	}
	r.ExpectEpoch = o.token("epoch")
}

func encodeAmend(x *exchange, r *vipkvpb.AmendResponse) ([]byte, error) {
	x.version = r.Version
	return marshalLine(struct {
		Version   uint64 `json:"version,string"`
		Duplicate bool   `json:"duplicate"`
	}{r.Version, r.Duplicate})
}

func decodeHistory(x *exchange, r *vipkvpb.HistoryRequest) error {
	o := &x.options
	r.Stream, r.User, r.AfterSeq, r.BeforeSeq = []byte(x.name), o.unicode("user"), o.number("after", 64), o.number("before", 64)
	r.Limit, r.Reverse, r.ChangedAfter = uint32(o.number("limit", 32)), o.flag("reverse"), o.number("changedAfter", 64)
	r.Annotations, r.ExpectEpoch = o.flag("annotations"), o.token("epoch")
	r.Badge, r.Filter, r.Replies = o.flag("badge"), o.historyFilter(), o.flag("replies")
	return nil
}

func encodeHistory(_ *exchange, r *vipkvpb.HistoryResponse) ([]byte, error) {
	return marshalLine(struct {
		Records []*record `json:"records"`
		conversationHead
		Member     *member     `json:"member"`
		More       bool        `json:"more"`
		ResumeSeq  uint64      `json:"resumeSeq,string,omitempty"`
		Annotation *annotation `json:"annotation,omitempty"`
		Badge      *badge      `json:"badge,omitempty"`
		Threads    []thread    `json:"threads,omitempty"`
	}{recordsOf(r.Records), headOf(r.Head), memberOf(r.Member, true), r.More, r.ResumeSeq, annotationOf(r.Annotation), badgeOf(r.Badge),
		threadsOf(r.Threads)})
}

func decodeMarkRead(x *exchange, r *vipkvpb.MarkReadRequest) error {
	o := &x.options
	if r.Stream, r.User, r.Seq, r.Epoch = []byte(x.name), o.unicode("user"), o.number("seq", 64), o.token("epoch"); !o.query.Has("seq") {
		r.Seq = math.MaxUint64
	}
	return nil
}

func encodeMarkRead(_ *exchange, r *vipkvpb.MarkReadResponse) ([]byte, error) {
	return marshalLine(struct {
		ReadSeq uint64 `json:"readSeq,string"`
		Unread  uint64 `json:"unread,string"`
	}{r.ReadSeq, r.Unread})
}

func decodeMembers(x *exchange, r *vipkvpb.MembersRequest) error {
	o := &x.options
	r.Stream, r.User, r.Limit = []byte(x.name), o.unicode("user"), uint32(o.number("limit", 32))
	r.After, r.States = o.checkUnicode("resumeToken", string(o.token("resumeToken"))), o.flag("states")
	return nil
}

func encodeMembers(_ *exchange, r *vipkvpb.MembersResponse) ([]byte, error) {
	members := make([]*member, len(r.Members))
	for i, in := range r.Members {
		members[i] = memberOf(in, true)
	}
	return marshalLine(struct {
		Members []*member `json:"members"`
		conversationHead
		ResumeToken string `json:"resumeToken,omitempty"`
	}{members, headOf(r.Head), encodeToken([]byte(r.NextAfter))})
}

func decodeInbox(x *exchange, r *vipkvpb.InboxRequest) error {
	o := &x.options
	r.User, r.Limit, r.LastRecords, r.Page = o.unicode("user"), uint32(o.number("limit", 32)), o.flag("lastRecords"), o.token("resumeToken")
	r.Sync, r.Since, r.WaitMs = o.flag("sync"), o.token("since"), uint32(min(o.millis("wait"), math.MaxUint32))
	r.Annotations, r.Badges = o.flag("annotations"), o.flag("badges")
	if r.WaitMs > 0 && len(r.Since) == 0 { // a client would poll without a pause
		o.refuse("wait", "needs since, which is the token of an answer with sync")
	}
	return nil
}

// conversation is an entry of an inbox. One that the user has left has only its name and Left.
type conversation struct {
	Stream       *string `json:"stream,omitempty"`
	StreamBase64 []byte  `json:"streamBase64,omitempty"`
	Left         bool    `json:"left,omitempty"`
	Unread       *uint64 `json:"unread,string,omitempty"`
	*conversationHead
	Member     *member     `json:"member,omitempty"`
	LastRecord *record     `json:"lastRecord,omitempty"`
	Annotation *annotation `json:"annotation,omitempty"`
	Badge      *badge      `json:"badge,omitempty"`
}

// badge is a conversation's count and preview without redacted, quiet and hidden records, and its numbers of notices.
type badge struct {
	Count    uint32  `json:"count"`
	Preview  *record `json:"preview,omitempty"`
	Mentions uint32  `json:"mentions,omitempty"`
	Replies  uint32  `json:"replies,omitempty"`
}

func badgeOf(in *vipkvpb.Badge) *badge {
	if in == nil {
		return nil
	}
	out := &badge{Count: in.Count, Mentions: in.Mentions, Replies: in.Replies}
	if in.Preview != nil {
		out.Preview = recordOf(in.Preview, true)
	}
	return out
}

func encodeInbox(_ *exchange, r *vipkvpb.InboxResponse) ([]byte, error) {
	list := make([]conversation, len(r.Conversations))
	for i, in := range r.Conversations {
		out := &list[i]
		if out.Stream, out.StreamBase64 = textOrBytes(in.Stream); in.Left {
			out.Left = true
			continue
		}
		out.Unread, out.conversationHead, out.Member = &in.Unread, new(headOf(in.Head)), memberOf(in.Member, true)
		out.Badge = badgeOf(in.Badge)
		if out.Annotation = annotationOf(in.Annotation); in.LastRecord != nil {
			out.LastRecord = recordOf(in.LastRecord, true)
		}
	}
	var totalBadge *uint32
	if r.WithBadges {
		totalBadge = &r.TotalBadge
	}
	return marshalLine(struct {
		Conversations []conversation `json:"conversations"`
		Total         uint32         `json:"total"`
		TotalUnread   uint64         `json:"totalUnread,string"`
		TotalBadge    *uint32        `json:"totalBadge,omitempty"`
		TotalMentions uint32         `json:"totalMentions,omitempty"`
		TotalReplies  uint32         `json:"totalReplies,omitempty"`
		ResumeToken   string         `json:"resumeToken,omitempty"`
		Token         string         `json:"token,omitempty"`
		At            uint64         `json:"at,string,omitempty"`
		SinceAt       uint64         `json:"sinceAt,string,omitempty"`
	}{list, r.Total, r.TotalUnread, totalBadge, r.TotalMentions, r.TotalReplies, encodeToken(r.NextPage), encodeToken(r.Token), r.At, r.SinceAt})
}
