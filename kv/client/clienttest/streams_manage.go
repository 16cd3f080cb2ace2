package clienttest

import (
	"bytes"
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The states of a record that was amended.
const (
	replaced = vipkvpb.RecordState_RECORD_REPLACED
	redacted = vipkvpb.RecordState_RECORD_REDACTED
)

// DeleteStream deletes a stream. The numbers of a new stream with its name always continue after the old ones.
func (n *streamsServer) DeleteStream(
	ctx context.Context, r *vipkvpb.DeleteStreamRequest,
) (res *vipkvpb.DeleteStreamResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		res, _, err = once(s, t, r, func() (*vipkvpb.DeleteStreamResponse, error) {
			st := t.streams[string(r.Stream)]
			if st == nil {
				return &vipkvpb.DeleteStreamResponse{}, nil
			}
			if len(r.ExpectEpoch) > 0 && !bytes.Equal(r.ExpectEpoch, st.epoch) {
				return nil, t.conflict(&vipkvpb.AppendRequest{Stream: r.Stream}, "the epoch is not the expected one")
			}
			if len(st.members) > 0 {
				return nil, t.conflict(&vipkvpb.AppendRequest{Stream: r.Stream}, "the stream has members")
			}
			t.deletedRecords[string(r.Stream)], st.floor = len(st.records), uint64(len(st.records))+1
			delete(t.streams, string(r.Stream))
			t.changes.add(st, &vipkvpb.Change{Kind: kindDeleteStream, Key: r.Stream, Version: s.nextTimestamp(), FloorSeq: st.floor})
			return &vipkvpb.DeleteStreamResponse{Version: s.version}, nil
		})
		return err
	})
	return res, err
}

// Retain only stores the retention, because the fake lets nothing expire.
func (n *streamsServer) Retain(ctx context.Context, r *vipkvpb.RetainRequest) (res *vipkvpb.RetainResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		res, _, err = once(s, t, r, func() (*vipkvpb.RetainResponse, error) {
			if r.KeepMs != 0 && r.KeepMs < 60_000 {
				return nil, rpcerr.Invalid("keep_ms", "must be between a minute and 100 years, or 0 for no limit")
			}
			st := t.streams[string(r.Stream)]
			if st == nil {
				return nil, status.Error(codes.NotFound, "the stream does not exist")
			}
			st.keepMs, st.keepSet = r.KeepMs, true
			t.changes.add(st, &vipkvpb.Change{Kind: kindRetain, Key: r.Stream, Version: s.nextTimestamp(), KeepMs: r.KeepMs})
			return &vipkvpb.RetainResponse{}, nil
		})
		return err
	})
	return res, err
}

func (n *streamsServer) Replace(ctx context.Context, r *vipkvpb.ReplaceRequest) (res *vipkvpb.ReplaceResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.ReplaceResponse, error) {
			rec, err := t.streams[string(r.Stream)].readable(r.Seq)
			if err != nil {
				return nil, err
			}
			version, err := t.replace(s, r.Stream, rec, r.Body, r.IfVersion)
			return &vipkvpb.ReplaceResponse{Version: version}, err
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func (n *streamsServer) Redact(ctx context.Context, r *vipkvpb.RedactRequest) (*vipkvpb.RedactResponse, error) {
	res := &vipkvpb.RedactResponse{}
	return res, n.asTenant(ctx, func(s *store, t *tenant) error {
		rec, err := t.streams[string(r.Stream)].readable(r.Seq)
		if err == nil {
			res.Version = t.redact(s, r.Stream, rec)
		}
		return err
	})
}

// readable returns a record that is not below the floor. The stream may be nil.
func (s *stream) readable(seq uint64) (*vipkvpb.Record, error) {
	switch h := s.head(); {
	case seq == 0:
		return nil, rpcerr.Invalid("seq", "must be positive")
	case seq > h.LastSeq:
		return nil, status.Errorf(codes.NotFound, "there is no record %d", seq)
	case seq < h.FloorSeq:
		return nil, belowFloor(h.FloorSeq)
	}
	return s.records[seq-1], nil
}

func belowFloor(floor uint64) error {
	return &rpcerr.BelowFloorError{BelowFloor: &vipkvpb.BelowFloor{FloorSeq: floor}}
}

// replace gives a record a new body, and returns its new version.
func (t *tenant) replace(s *store, name []byte, old *vipkvpb.Record, body []byte, ifVersion uint64) (uint64, error) {
	switch {
	case old.State == redacted:
		return 0, &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Reason: "the record was redacted"}}
	case old.Version != ifVersion:
		return 0, conditionFailed(0, old.Version)
	}
	return t.amend(s, name, old, &vipkvpb.Record{ClientId: old.ClientId, Sender: old.Sender, State: replaced, Body: body}), nil
}

// redact removes a record's body unless that is done already, and returns its version.
func (t *tenant) redact(s *store, name []byte, old *vipkvpb.Record) uint64 {
	if old.State == redacted {
		return old.Version
	}
	return t.amend(s, name, old, &vipkvpb.Record{ClientId: old.ClientId, Sender: old.Sender, State: redacted})
}

// amend completes rec, stores it as the new version of a record, and returns its timestamp. The old one may be part of an
// answer in flight, so it stays as it is.
func (t *tenant) amend(s *store, name []byte, old, rec *vipkvpb.Record) uint64 {
	st, kind := t.streams[string(name)], kindReplace
	rec.Seq, rec.Version, rec.AppendedVersion, rec.TimeMs = old.Seq, s.nextTimestamp(), appendedAt(old), old.TimeMs
	if st.records[rec.Seq-1], st.changedAt = rec, rec.Version; st.byID[idOf(old)] == old {
		delete(st.byID, idOf(old))
		st.byID[idOf(rec)] = rec
	}
	if rec.State == redacted {
		kind = kindRedact
	}
	t.changes.add(st, &vipkvpb.Change{Kind: kind, Key: name, Version: rec.Version, Record: rec})
	return rec.Version
}

// appendedAt returns the timestamp of a record's append.
func appendedAt(rec *vipkvpb.Record) uint64 { return cmp.Or(rec.AppendedVersion, rec.Version) }
