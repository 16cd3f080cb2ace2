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
			t.deletedRecords[string(r.Stream)] = len(st.records)
			delete(t.streams, string(r.Stream))
			return &vipkvpb.DeleteStreamResponse{Version: s.nextTimestamp()}, nil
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
			st := t.streams[string(r.Stream)]
			rec, err := st.readable(r.Seq)
			switch {
			case err != nil:
				return nil, err
			case rec.State == vipkvpb.RecordState_RECORD_REDACTED:
				return nil, &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Reason: "the record was redacted"}}
			case rec.Version != r.IfVersion:
				return nil, conditionFailed(0, rec.Version)
			}
			return &vipkvpb.ReplaceResponse{Version: st.amend(s, rec, vipkvpb.RecordState_RECORD_REPLACED, r.Body)}, nil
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
		st := t.streams[string(r.Stream)]
		rec, err := st.readable(r.Seq)
		if res.Version = rec.GetVersion(); err == nil && rec.State != vipkvpb.RecordState_RECORD_REDACTED {
			res.Version = st.amend(s, rec, vipkvpb.RecordState_RECORD_REDACTED, nil)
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
		return nil, &rpcerr.BelowFloorError{BelowFloor: &vipkvpb.BelowFloor{FloorSeq: h.FloorSeq}}
	}
	return s.records[seq-1], nil
}

// amend stores a new version of a record, and returns its timestamp. The old one may be part of an answer in flight, so
// it stays as it is.
func (s *stream) amend(clock *store, old *vipkvpb.Record, state vipkvpb.RecordState, body []byte) uint64 {
	rec := &vipkvpb.Record{Seq: old.Seq, ClientId: old.ClientId, Body: body, State: state, Version: clock.nextTimestamp(),
		AppendedVersion: appendedAt(old)}
	if s.records[rec.Seq-1] = rec; s.byID[rec.ClientId] == old {
		s.byID[rec.ClientId] = rec
	}
	return rec.Version
}

// appendedAt returns the timestamp of a record's append.
func appendedAt(rec *vipkvpb.Record) uint64 { return cmp.Or(rec.AppendedVersion, rec.Version) }
