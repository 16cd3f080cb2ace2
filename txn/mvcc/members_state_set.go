package mvcc

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/memberstate"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the commands with which a member changes its own state.

// rowStateRequest begins the row that recognises the retries of one SetState, because a state keeps no old versions. A hash
// of the request id and the user follows. It lasts like a receipt, but is none, so that appends need not pass over it.
const rowStateRequest = 'S'

func validSetState(r *vipkvpb.SetStateRequest) error {
	if r.Muted == nil && r.UnreadFrom == nil && len(r.Hide) == 0 && r.Data == nil {
		return rpcerr.Invalid("request", "changes nothing; set muted, unread_from, hide or data")
	}
	return cmp.Or(validStream(r.Stream), ValidUser("user", r.User), validRequestID(r.RequestId),
		memberstate.CheckRanges("hide", r.Hide), memberstate.CheckData("data", r.Data))
}

// initStateWrite makes the command a write to one member's state, which may have to replace the head.
func (c *Command) initStateWrite(r gproto.Message, id **vipkvpb.RequestId, stream []byte, user string) {
	c.initWrite(r, id, c.headKey(stream))
	c.Window, c.Cache, c.ReadsMembers = keys.StreamPrefix(c.Tenant, stream), CacheStreams, true
	c.Price += statePrice + 3*len(stream) + len(user)
}

func (c *Command) setState(r *vipkvpb.SetStateRequest) error {
	c.initStateWrite(r, &r.RequestId, r.Stream, r.User)
	c.AddsData, c.Price = len(r.Data) > 0 || len(r.Hide) > 0, c.Price+versionOverhead+len(r.Data)+2*seqBytes*len(r.Hide)
	c.run = func(e *eval) (gproto.Message, error) { return e.setState(r) }
	return validSetState(r)
}

func (e *eval) setState(r *vipkvpb.SetStateRequest) (*vipkvpb.SetStateResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	if earlier, err := a.noteStateRequest(r); err != nil || earlier != 0 { // whatever has happened since (I11)
		return &vipkvpb.SetStateResponse{Version: uint64(earlier), Duplicate: true}, err
	}
	if _, err := a.requireMember(a.keys, r.User); err != nil {
		return nil, err
	}
	row, readSeq, err := a.editState(r.User)
	if isDamage(err) && row.version != 0 && r.IfVersion == nil { // an empty state replaces it
		err = nil
	}
	switch {
	case err != nil:
		return nil, err
	case r.IfVersion != nil && *r.IfVersion != row.value.Version:
		return nil, &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: row.value.Version}}
	case slices.ContainsFunc(r.Hide, func(s *vipkvpb.SeqRange) bool { return s.First > a.h.last }):
		return nil, a.conflict("a range to hide begins above the stream's last sequence number")
	}
	memberstate.Set(row.value, r, readSeq, a.h.last, a.h.floor)
	if n := len(row.value.Hidden); n > memberstate.MaxRanges {
		return nil, rpcerr.TooLarge("number of separate ranges that the member has hidden", n, memberstate.MaxRanges)
	}
	if row.value.Version = uint64(e.Now); len(r.Hide) > 0 && row.value.HiddenSince == 0 {
		row.value.HiddenSince = uint64(e.Now)
	}
	return &vipkvpb.SetStateResponse{Version: uint64(e.Now)}, a.saveState(&row)
}

// noteStateRequest returns the version that an earlier attempt of a SetState has written. If there is none, it writes the row
// that later attempts will find.
func (a *appender) noteStateRequest(r *vipkvpb.SetStateRequest) (earlier proto.Timestamp, err error) {
	if err := a.checkIssued(r.RequestId); err != nil || r.RequestId == nil {
		return 0, err
	}
	name, digest := sha256.Sum256(slices.Concat(r.RequestId.Id, []byte(r.User))), digestOfSetState(r)
	key := a.keys.row(rowStateRequest, name[:receiptHashBytes]...)
	stored, earlier, _, err := a.row(key)
	switch {
	case err != nil:
	case earlier == 0:
		a.writeUntilSafePoint(key, digest) // an error of the command discards it
	case !bytes.Equal(stored, digest):
		err = errReused()
	}
	return earlier, err
}

// digestOfSetState is stored without an envelope. It covers the random request id, which no row has, so it cannot confirm a
// guess of the state.
func digestOfSetState(r *vipkvpb.SetStateRequest) []byte {
	d := newDigester('S')
	d.bytes(r.RequestId.Id)
	optional := func(present bool, value []byte) {
		if present {
			value = append([]byte{1}, value...)
		} else {
			value = nil
		}
		d.bytes(value)
	}
	optional(r.Muted != nil, nil)
	optional(r.GetMuted(), nil)
	optional(r.UnreadFrom != nil, encodeSeq(r.GetUnreadFrom()))
	optional(r.IfVersion != nil, encodeSeq(r.GetIfVersion()))
	optional(r.Data != nil, r.Data)
	for _, s := range r.Hide {
		d.number(s.First)
		d.number(s.Last)
	}
	return d.sum()
}

// saveState writes a row that its own member has changed, and the head if the row's size changes.
func (a *appender) saveState(row *stateRow) error {
	stored, growth, err := a.sealState(row)
	if total := int(a.h.stateBytes) + growth; err == nil && growth > 0 && total > MaxStateBytes {
		err = rpcerr.TooLarge("stored size of the members' private states", total, MaxStateBytes)
	}
	if err == nil {
		err = a.replaceState(&a.h, row, stored, a.Now)
	}
	if err != nil || growth == 0 {
		return err
	}
	return a.replaceHead()
}

func (c *Command) markThreadRead(r *vipkvpb.MarkThreadReadRequest) error {
	c.initStateWrite(r, nil, r.Stream, r.User)
	c.run = func(e *eval) (gproto.Message, error) { return &vipkvpb.MarkThreadReadResponse{}, e.markThreadRead(r) }
	return cmp.Or(validStream(r.Stream), ValidUser("user", r.User))
}

func (e *eval) markThreadRead(r *vipkvpb.MarkThreadReadRequest) error {
	a, err := e.newAppender(r.Stream)
	if err == nil {
		_, err = a.requireMember(a.keys, r.User)
	}
	if err != nil {
		return err
	}
	row, _, err := a.editState(r.User)
	if err != nil || !memberstate.ReadThread(row.value, r.Root, r.Seq) {
		return err
	}
	return a.saveState(&row)
}

// endMark ends a member's mark as unread, if a MarkRead up to seq covers it. A cursor that moves needs no such write.
func (a *appender) endMark(user string, seq uint64) error {
	if a.h.stateBytes == 0 {
		return nil
	}
	row, _, err := a.editState(user)
	if from := row.value.UnreadFrom; err != nil || from == 0 || seq < from {
		return err
	}
	row.value.UnreadFrom, row.value.MarkedAtSeq = 0, 0
	return a.saveState(&row)
}

// markedUnread reports whether a member has marked the conversation as unread.
func (a *appender) markedUnread(user string) (bool, error) {
	if a.h.stateBytes == 0 {
		return false, nil
	}
	row, _, err := a.editState(user)
	return row.value.UnreadFrom != 0, err
}
