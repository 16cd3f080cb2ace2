package export

import (
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/memberstate"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// privateRow is a member's private state in its row.
type privateRow struct {
	Muted       bool        `json:"muted,omitempty"`
	UnreadFrom  count       `json:"unread_from,omitempty"`
	Hidden      []rangeRow  `json:"hidden,omitempty"`
	Value       *string     `json:"value,omitempty"`
	ValueBase64 []byte      `json:"value_base64,omitempty"`
	Version     uint64      `json:"version,omitempty,string"`
	Notices     []noticeRow `json:"notices,omitempty"`
}

type rangeRow struct {
	First count `json:"first"`
	Last  count `json:"last"`
}

type noticeRow struct {
	Seq     count `json:"seq"`
	Root    count `json:"root,omitempty"`
	Mention bool  `json:"mention,omitempty"`
}

// stateUpTo returns a state as far as it concerns the records up to last, or nil if the member has none.
func stateUpTo(in client.MemberState, last uint64) *vipkvpb.MemberState {
	if in.Changed == 0 {
		return nil
	}
	s := &vipkvpb.MemberState{Muted: in.Muted, UnreadFrom: in.UnreadFrom, Data: in.Data, Version: in.Version}
	for _, r := range in.Hidden {
		s.Hidden = append(s.Hidden, &vipkvpb.SeqRange{First: r.First, Last: r.Last})
	}
	for _, n := range in.Notices {
		s.Notices = append(s.Notices, &vipkvpb.Notice{Seq: n.Seq, Root: n.Root, Mention: n.Mention})
	}
	memberstate.Clip(s, last)
	return s
}

func privateRowOf(s *vipkvpb.MemberState) *privateRow {
	if s == nil {
		return nil
	}
	p := &privateRow{Muted: s.Muted, UnreadFrom: count(s.UnreadFrom), Version: s.Version}
	if len(s.Data) > 0 {
		p.Value, p.ValueBase64 = encode(s.Data)
	}
	for _, r := range s.Hidden {
		p.Hidden = append(p.Hidden, rangeRow{count(r.First), count(r.Last)})
	}
	for _, n := range s.Notices {
		p.Notices = append(p.Notices, noticeRow{count(n.Seq), count(n.Root), n.Mention})
	}
	return p
}

// state is the inverse of privateRowOf, for a stream that ends with the record last. p may be nil.
func (p *privateRow) state(last count) (s *vipkvpb.MemberState, err error) {
	if p == nil {
		return nil, nil
	}
	s = &vipkvpb.MemberState{Muted: p.Muted, UnreadFrom: uint64(p.UnreadFrom), Version: p.Version}
	if p.Value != nil || p.ValueBase64 != nil {
		if s.Data, err = decode("value", p.Value, p.ValueBase64); err != nil {
			return nil, fmt.Errorf("private: %w", err)
		}
	}
	greatest := p.UnreadFrom
	for _, r := range p.Hidden {
		s.Hidden, greatest = append(s.Hidden, &vipkvpb.SeqRange{First: uint64(r.First), Last: uint64(r.Last)}), max(greatest, r.Last)
	}
	for _, n := range p.Notices {
		notice := &vipkvpb.Notice{Seq: uint64(n.Seq), Root: uint64(n.Root), Mention: n.Mention}
		s.Notices, greatest = append(s.Notices, notice), max(greatest, n.Seq)
	}
	if greatest > last {
		return nil, fmt.Errorf("private: it names record %d, but the stream ends with %d", greatest, last)
	}
	return s, memberstate.Check("private", s)
}
