package mvcc

import (
	"cmp"
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has Send and MarkRead, the two commands that move a read cursor.

func appendOfSend(r *vipkvpb.SendRequest, records []*vipkvpb.Record) *vipkvpb.AppendRequest {
	return &vipkvpb.AppendRequest{Stream: r.Stream, RequestId: r.RequestId, Records: records}
}

func (c *Command) send(r *vipkvpb.SendRequest) error {
	err := ValidUser("user", r.User)
	records := []*vipkvpb.Record{{ClientId: r.ClientId, Body: r.Body, ClientIdMs: r.ClientIdMs}}
	if add := appendOfSend(r, records); err == nil && r.RememberMs == 0 {
		err = c.append(add)
	} else if err == nil {
		err = c.appendRemembered(&vipkvpb.AppendRememberedRequest{Append: add, RememberMs: r.RememberMs})
	}
	c.Written, c.RequestID, c.ReadsMembers = r, &r.RequestId, true
	c.Price += len(r.Stream) + 2*len(r.User) + versionOverhead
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
	a.sender = r.User
	var sent *vipkvpb.AppendResponse
	if r.RememberMs == 0 {
		sent, err = a.appendOnce(add)
	} else {
		sent, err = a.appendRemembered(add, r.RememberMs)
	}
	if _, conflict := errors.AsType[*rpcerr.StreamConflictError](err); conflict { // it describes the head
		_, stranger := a.requireMember(a.keys, r.User)
		err = cmp.Or(stranger, err)
	}
	if err != nil {
		return nil, err
	}
	resp := &vipkvpb.SendResponse{Seq: sent.FirstSeq, Epoch: sent.Epoch, Version: sent.Version, Duplicate: sent.Duplicate}
	if sent.Duplicate {
		return resp, nil
	}
	c, err := a.readCursor(a.keys, r.User)
	if err != nil {
		return nil, err
	}
	return resp, a.moveCursor(c, resp.Seq)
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

// markRead leaves the head alone, so the stream's window stays valid.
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
	}
	return &vipkvpb.MarkReadResponse{ReadSeq: m.ReadSeq, Unread: unread(&a.h, m)}, err
}
