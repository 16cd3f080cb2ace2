package clienttest

import (
	"cmp"
	"context"
	"math"

	vipkv "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (n *conversationsServer) Import(ctx context.Context, req *vipkvpb.ImportRequest) (res *vipkvpb.AppendResponse, err error) {
	r := cmp.Or(req.Append, &vipkvpb.AppendRequest{})
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.AppendResponse, error) { return t.importRecords(s, r) })
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func (t *tenant) importRecords(s *store, r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	before := int64(0)
	for _, rec := range r.Records {
		if cmp.Or(rec.TimeMs, math.MaxInt64) < before {
			return nil, rpcerr.Invalid("records.time_ms", "must be positive, and not before that of the previous record")
		}
		if before = cmp.Or(rec.TimeMs, math.MaxInt64); rec.Sender != "" {
			if err := checkUser("records.sender", rec.Sender); err != nil {
				return nil, err
			}
		}
	}
	if dup, err := t.checkRecords(r, (*vipkvpb.Record).GetSender); err != nil || dup != nil {
		return dup, err
	}
	st, version := t.streams[string(r.Stream)], s.nextTimestamp()
	for _, rec := range r.Records {
		if rec.TimeMs > vipkv.Timestamp(version).Physical() {
			return nil, t.conflict(r, "the time of a record lies in the future")
		}
	}
	if h, first := st.head(), r.Records[0].TimeMs; first != 0 && h.FloorSeq <= h.LastSeq && first < timeMs(st.records[h.LastSeq-1]) {
		return nil, t.conflict(r, "the first record is older than the stream's newest one")
	}
	res := t.store(r, version, func(given, stored *vipkvpb.Record) { stored.Sender, stored.TimeMs = given.Sender, given.TimeMs })
	st = t.streams[string(r.Stream)]
	for _, rec := range r.Records {
		if st.originalTimes = st.originalTimes || rec.TimeMs != 0; rec.Sender == "" || st.members[rec.Sender] != nil {
			continue
		}
		if t.left[rec.Sender] == nil {
			t.left[rec.Sender] = map[string]uint64{}
		}
		t.left[rec.Sender][string(r.Stream)] = version
	}
	return res, nil
}

// timeMs returns the time by which Seek goes.
func timeMs(rec *vipkvpb.Record) int64 {
	return cmp.Or(rec.TimeMs, vipkv.Timestamp(appendedAt(rec)).Physical())
}
