package mvcc

import (
	"cmp"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has Send and MarkRead, the two commands that move a read cursor.

// recordsOfSend returns the one record of a send, without its sender.
func recordsOfSend(r *vipkvpb.SendRequest) []*vipkvpb.Record {
	return []*vipkvpb.Record{{ClientId: r.ClientId, Body: r.Body, ClientIdMs: r.ClientIdMs,
		Labels: label.Set(r.Options.GetLabels()), Quiet: r.Options.GetQuiet()}}
}

// appendOfSend returns the append of a send. records is the result of recordsOfSend.
func appendOfSend(r *vipkvpb.SendRequest, records []*vipkvpb.Record) *vipkvpb.AppendRequest {
	add := &vipkvpb.AppendRequest{Stream: r.Stream, RequestId: r.RequestId, Records: records}
	if o := r.Options; o != nil {
		add.ExpectLastSeq, add.ExpectEpoch = o.ExpectLastSeq, o.ExpectEpoch
	}
	return add
}

// validSend checks what a send has beside its append.
func validSend(r *vipkvpb.SendRequest) error {
	return cmp.Or(ValidUser("user", r.User), label.Check("options.labels", r.Options.GetLabels()...), validNotices(r.Options))
}

func (c *Command) send(r *vipkvpb.SendRequest) error {
	err, records := validSend(r), recordsOfSend(r)
	if add := appendOfSend(r, records); err == nil && r.RememberMs == 0 {
		err = c.append(add)
	} else if err == nil {
		err = c.appendRemembered(&vipkvpb.AppendRememberedRequest{Append: add, RememberMs: r.RememberMs})
	}
	c.Written, c.RequestID, c.ReadsMembers = r, &r.RequestId, true
	c.Price += len(r.Stream) + 2*len(r.User) + versionOverhead + priceNotices(r.Stream, r.Options)
	c.run = func(e *eval) (gproto.Message, error) { return e.send(r, appendOfSend(r, records)) } // r may get its id later
	return err
}

// send looks for a duplicate before it checks the membership (checkMaySend). Otherwise a retry after a removal would deny
// a record that is stored.
func (e *eval) send(r *vipkvpb.SendRequest, add *vipkvpb.AppendRequest) (*vipkvpb.SendResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	a.asSender(r)
	var sent *vipkvpb.AppendResponse
	if r.RememberMs == 0 {
		sent, err = a.appendOnce(add)
	} else {
		sent, err = a.appendRemembered(add, r.RememberMs)
	}
	if err != nil {
		return nil, a.hideFromStranger(err)
	}
	resp := &vipkvpb.SendResponse{Seq: sent.FirstSeq, Epoch: sent.Epoch, Version: sent.Version, Duplicate: sent.Duplicate}
	if sent.Duplicate {
		return resp, nil
	}
	return resp, a.moveSenderCursor(r.User)
}

// asSender makes the appender check, prepare and publish the record of a send.
func (a *appender) asSender(r *vipkvpb.SendRequest) {
	a.sender, a.options = r.User, r.Options
}

// cursorStays reports whether the next record must leave its sender's cursor alone.
func (a *appender) cursorStays() (bool, error) {
	if !a.options.GetKeepCursor() && !a.options.GetQuiet() {
		return false, nil
	}
	m, err := a.requireMember(a.keys, a.sender)
	if err != nil {
		return false, err
	}
	c, err := a.readCursor(a.keys, a.sender)
	if err != nil || unread(&a.h, &vipkvpb.Member{FirstSeq: m.FirstSeq, ReadSeq: c.seq}) > 0 {
		return true, err
	}
	return a.markedUnread(a.sender)
}

// moveSenderCursor raises the cursor of a user to the record that publish has just written, unless that says otherwise.
func (a *appender) moveSenderCursor(user string) error {
	if a.leftCursor {
		return nil
	}
	c, err := a.readCursor(a.keys, user)
	if err != nil {
		return err
	}
	return a.moveCursor(c, a.h.last)
}

// checkMaySend fails unless a.sender is a member who may write. A plain append passes.
func (a *appender) checkMaySend() error {
	if a.sender == "" {
		return nil
	}
	m, err := a.requireMember(a.keys, a.sender)
	if m.GetReadOnly() {
		return rpcerr.ReadOnly()
	}
	return err
}

func (c *Command) markRead(r *vipkvpb.MarkReadRequest) error {
	if n := len(r.Epoch); n != 0 && n != epochBytes {
		return rpcerr.Invalid("epoch", "must be 16 bytes")
	}
	c.initWrite(r, nil, c.headKey(r.Stream))
	c.Price += len(r.Stream) + len(r.User)
	c.Cache, c.ReadsMembers = CacheStreams, true
	c.run = func(e *eval) (gproto.Message, error) { return e.markRead(r) }
	return cmp.Or(validStream(r.Stream), ValidUser("user", r.User))
}

// markRead leaves the head alone, so the stream's window stays valid. Only the end of a mark as unread may replace it.
func (e *eval) markRead(r *vipkvpb.MarkReadRequest) (*vipkvpb.MarkReadResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	m, err := a.requireMember(a.keys, r.User)
	if err != nil {
		return nil, err
	}
	if len(r.Epoch) != 0 && string(r.Epoch) != string(a.h.epoch[:]) {
		return nil, a.conflict("epoch is not the stream's epoch")
	}
	c, err := a.readCursor(a.keys, r.User)
	if m.ReadSeq = max(c.seq, min(r.Seq, a.h.last)); err == nil && m.ReadSeq > c.seq {
		err = a.moveCursor(c, m.ReadSeq)
	} else if err == nil {
		err = a.endMark(r.User, r.Seq)
	}
	return &vipkvpb.MarkReadResponse{ReadSeq: m.ReadSeq, Unread: unread(&a.h, m)}, err
}
