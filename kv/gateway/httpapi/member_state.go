package httpapi

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the routes and the answers for the private states of members.

// decodeSetState takes a body that is not empty as the state's data.
func decodeSetState(x *exchange, r *vipkvpb.SetStateRequest) error {
	o := &x.options
	r.Stream, r.User, r.ExpectEpoch, r.RequestId = []byte(x.name), o.unicode("user"), o.token("epoch"), o.requestID()
	if muted := o.flag("muted"); o.query.Has("muted") {
		r.Muted = &muted
	}
	if from := o.number("unreadFrom", 64); o.query.Has("unreadFrom") {
		r.UnreadFrom = &from
	}
	for _, text := range o.unicodeList("hide") {
		r.Hide = append(r.Hide, o.seqRange("hide", text))
	}
	if version, absent := o.ifVersion(), o.ifAbsent(); absent && version != 0 {
		o.refuse(ifMatch, "cannot be combined with If-None-Match")
	} else if absent || version != 0 {
		r.IfVersion = &version
	}
	data, err := x.readValue()
	switch clears := o.flag("clearData"); {
	case clears && len(data) > 0:
		o.refuse("clearData", "cannot be combined with a body")
	case clears:
		r.Data = []byte{}
	case len(data) > 0:
		r.Data = data
	}
	return err
}

// seqRange parses "7" or "7-9".
func (o *options) seqRange(name, text string) *vipkvpb.SeqRange {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 64)
	last, lastErr := strconv.ParseUint(to, 10, 64)
	if firstErr != nil || lastErr != nil {
		o.refuse(name, fmt.Sprintf("%.64q is neither the number of a message nor a range such as 7-9", text))
	}
	return &vipkvpb.SeqRange{First: first, Last: last}
}

func decodeMarkThreadRead(x *exchange, r *vipkvpb.MarkThreadReadRequest) error {
	o := &x.options
	r.Stream, r.User, r.Root, r.ExpectEpoch = []byte(x.name), o.unicode("user"), o.number("thread", 64), o.token("epoch")
	if o.query.Has("thread") && r.Root == 0 { // a missing number must not mark all threads
		o.refuse("thread", "must be the number of a message; leave it out for all threads")
	}
	if r.Seq = o.number("seq", 64); !o.query.Has("seq") {
		r.Seq = math.MaxUint64
	}
	return nil
}

func encodeMarkThreadRead(*exchange, *vipkvpb.MarkThreadReadResponse) ([]byte, error) {
	return marshalLine(struct{}{})
}

// memberState is the private state of a member; see item for its data.
type memberState struct {
	Muted       bool       `json:"muted,omitempty"`
	UnreadFrom  uint64     `json:"unreadFrom,string,omitempty"`
	Hidden      []seqRange `json:"hidden,omitempty"`
	Data        *string    `json:"data,omitempty"`
	DataBase64  []byte     `json:"dataBase64,omitempty"`
	Version     uint64     `json:"version,string,omitempty"`
	Notices     []notice   `json:"notices,omitempty"`
	Changed     uint64     `json:"changed,string"`
	HiddenSince uint64     `json:"hiddenSince,string,omitempty"`
}

type seqRange struct {
	First uint64 `json:"first,string"`
	Last  uint64 `json:"last,string"`
}

type notice struct {
	Seq     uint64 `json:"seq,string"`
	Root    uint64 `json:"root,string,omitempty"`
	Mention bool   `json:"mention,omitempty"`
}

func stateOf(in *vipkvpb.MemberState) *memberState {
	if in == nil {
		return nil
	}
	out := &memberState{Muted: in.Muted, UnreadFrom: in.UnreadFrom, Version: in.Version, Changed: in.Changed, HiddenSince: in.HiddenSince}
	if len(in.Data) > 0 {
		out.Data, out.DataBase64 = textOrBytes(in.Data)
	}
	for _, r := range in.Hidden {
		out.Hidden = append(out.Hidden, seqRange{r.First, r.Last})
	}
	for _, n := range in.Notices {
		out.Notices = append(out.Notices, notice{n.Seq, n.Root, n.Mention})
	}
	return out
}
