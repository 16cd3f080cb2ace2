package clienttest

import (
	"bytes"
	"cmp"
	"context"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	clientIDBytesMax = 256
	bodyBytesMax     = 1 << 20
	pageItemsMax     = 10_000
)

func (n *conversationsServer) Send(ctx context.Context, r *vipkvpb.SendRequest) (res *vipkvpb.SendResponse, err error) {
	err = n.asUser(ctx, r.User, func(s *store, t *tenant, user string) (err error) {
		record := &vipkvpb.Record{ClientId: r.ClientId, Body: r.Body}
		if r.RememberMs != 0 {
			err = checkRemembered(r.RememberMs, record)
		}
		err = cmp.Or(err, checkSize("client id", len(r.ClientId), clientIDBytesMax), checkSize("body", len(r.Body), bodyBytesMax))
		if err != nil {
			return err
		}
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.SendResponse, error) {
			return t.send(s, &vipkvpb.AppendRequest{Stream: r.Stream, Records: []*vipkvpb.Record{record}}, user)
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

// send appends the only record of r for a user.
func (t *tenant) send(s *store, r *vipkvpb.AppendRequest, user string) (*vipkvpb.SendResponse, error) {
	st := t.streams[string(r.Stream)]
	if known := st.find(user, r.Records[0].ClientId); known != nil {
		if st.contradicts(known, r.Records[0].Body) {
			return nil, t.conflict(r, "the user has sent this client id with another body")
		}
		return &vipkvpb.SendResponse{Seq: known.Seq, Epoch: st.epoch, Version: appendedAt(known), Duplicate: true}, nil
	}
	switch _, m, err := t.membership(r.Stream, user); {
	case err != nil:
		return nil, err
	case m.set.ReadOnly:
		return nil, rpcerr.ReadOnly()
	}
	appended := t.append(r, user, s.nextTimestamp())
	t.moveCursor(r.Stream, user, appended.FirstSeq, appended.Version)
	return &vipkvpb.SendResponse{Seq: appended.FirstSeq, Epoch: appended.Epoch, Version: appended.Version}, nil
}

func (t *tenant) moveCursor(name []byte, user string, seq, version uint64) {
	st := t.streams[string(name)]
	st.members[user].cursor, st.members[user].cursorAt = seq, version
	t.changes.add(st, &vipkvpb.Change{Kind: kindCursor, Key: name, Version: version, Member: &vipkvpb.Member{User: user, ReadSeq: seq}})
}

func (n *conversationsServer) MarkRead(ctx context.Context, r *vipkvpb.MarkReadRequest) (*vipkvpb.MarkReadResponse, error) {
	res := &vipkvpb.MarkReadResponse{}
	return res, n.asUser(ctx, r.User, func(s *store, t *tenant, user string) error {
		st, m, err := t.membership(r.Stream, user)
		if err != nil {
			return err
		}
		if len(r.Epoch) > 0 && !bytes.Equal(r.Epoch, st.epoch) {
			return t.conflict(&vipkvpb.AppendRequest{Stream: r.Stream}, "the epoch is not the expected one")
		}
		if seq := min(r.Seq, uint64(len(st.records))); seq > m.cursor {
			t.moveCursor(r.Stream, user, seq, s.nextTimestamp())
		}
		res.ReadSeq, res.Unread = m.cursor, m.unread(st)
		return nil
	})
}

func (n *conversationsServer) History(ctx context.Context, r *vipkvpb.HistoryRequest) (*vipkvpb.HistoryResponse, error) {
	res := &vipkvpb.HistoryResponse{}
	return res, n.asUser(ctx, r.User, func(_ *store, t *tenant, user string) error {
		if r.Reverse && r.ChangedAfter != 0 {
			return rpcerr.Invalid("changed_after", "cannot be combined with reverse")
		}
		st, m, err := t.membership(r.Stream, user)
		if err := cmp.Or(checkSize("limit", int(r.Limit), pageItemsMax), err); err != nil {
			return err
		}
		res.Head, res.Member = st.head(), m.message()
		res.Records, res.More = st.page(&vipkvpb.ReadRequest{AfterSeq: max(r.AfterSeq, m.set.FirstSeq-1), BeforeSeq: r.BeforeSeq,
			Reverse: r.Reverse, Limit: r.Limit, MaxBytes: r.MaxBytes}, r.ChangedAfter)
		if res.More {
			res.ResumeSeq = res.Records[len(res.Records)-1].Seq
		}
		return nil
	})
}

func (n *conversationsServer) Amend(ctx context.Context, r *vipkvpb.AmendRequest) (res *vipkvpb.AmendResponse, err error) {
	err = n.asUser(ctx, r.User, func(s *store, t *tenant, user string) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.AmendResponse, error) {
			rec, err := t.ownRecord(r, user)
			if err != nil {
				return nil, err
			}
			if r.Redact {
				return &vipkvpb.AmendResponse{Version: t.redact(s, r.Stream, rec)}, nil
			}
			version, err := t.replace(s, r.Stream, rec, r.Body, r.IfVersion)
			return &vipkvpb.AmendResponse{Version: version}, err
		})
		if dup {
			res.Duplicate = !r.Redact
		}
		return err
	})
	return res, err
}

// ownRecord returns the record that r amends, if the user may do that.
func (t *tenant) ownRecord(r *vipkvpb.AmendRequest, user string) (*vipkvpb.Record, error) {
	st, m, err := t.membership(r.Stream, user)
	switch {
	case r.Seq == 0:
		return nil, rpcerr.Invalid("seq", "must be positive")
	case r.Redact == (r.IfVersion != 0) || r.Redact && len(r.Body) > 0:
		return nil, rpcerr.Invalid("if_version", "is required to replace a record, and a redaction has neither it nor a body")
	case err != nil:
		return nil, err
	case m.set.ReadOnly && !r.Redact:
		return nil, rpcerr.ReadOnly()
	case r.Seq < m.set.FirstSeq:
		return nil, belowFloor(max(m.set.FirstSeq, st.floor))
	}
	rec, err := st.readable(r.Seq)
	if err == nil && rec.Sender != user {
		return nil, rpcerr.NotSender()
	}
	return rec, err
}
