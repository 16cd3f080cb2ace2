package conversation

import (
	"bytes"
	"context"
	"errors"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/gateway/route"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Repetition repeats an EraseUser from an earlier time, or from another copy of the tenant. It erases the memberships, records
// and annotations from before that time. It keeps newer ones, because the user may have come back.
type Repetition struct {
	User             string
	Before           uint64 // a timestamp
	OriginalBeforeMs int64  // imported records with an earlier original time are erased too (gate version.Corrections)
	ClusterVersion   version.Source
	Remove           Remover
}

// The streams with newer data stay in the user's lists. So a repetition cannot work until these are empty, as EraseUser does.
// It makes these passes instead.
const (
	passJoined   = iota // ends the older memberships, which moves them to the other list, and erases in the other streams
	passLeft            // erases in the streams that were left
	passRejoined        // erases in the streams that have escaped both passes, because the user has joined them meanwhile
	passes
)

// repeater carries out a Repetition.
type repeater struct {
	*Service
	Repetition
	at        *internalpb.ErasureProgress
	stepsLeft int
	resp      *vipkvpb.EraseUserResponse
}

func (s *Service) newRepeater(ctx context.Context, of Repetition) (*repeater, error) {
	now, err := s.now(ctx)
	return &repeater{Service: s, Repetition: of, at: &internalpb.ErasureProgress{Began: uint64(now)}, resp: &vipkvpb.EraseUserResponse{}}, err
}

// RepeatErasure carries out a whole repetition. It can be repeated. spared is true if the user keeps newer data.
func (s *Service) RepeatErasure(ctx context.Context, of Repetition) (records uint64, spared bool, err error) {
	r, err := s.newRepeater(ctx, of)
	for err == nil && r.at.Pass < passes {
		err = r.advance(ctx)
	}
	return r.resp.Records, r.resp.Spared, err
}

// EraseUserBefore carries out Conversations.EraseUserBefore. The gate version.Corrections must be open. before is the
// bound for versions that follows from the request's position, and from its time if that is trusted.
func (s *Service) EraseUserBefore(
	ctx context.Context, req *vipkvpb.EraseUserBeforeRequest, before uint64, remove Remover,
) (*vipkvpb.EraseUserResponse, error) {
	if err := mvcc.ValidUser("user", req.User); err != nil {
		return nil, err
	}
	r, err := s.newRepeater(ctx, Repetition{User: req.User, Before: before, ClusterVersion: version.Fixed(version.Corrections), Remove: remove})
	if req.TrustTime {
		r.OriginalBeforeMs = proto.Timestamp(req.Before).Physical()
	}
	if err == nil {
		err = r.checkTime(req)
	}
	t := token{kind: tokenRepeat, user: hashOf(req.User), at: before}
	if err == nil && len(req.ResumeToken) > 0 {
		err = r.resume(t, req.ResumeToken)
	}
	if err == nil {
		err = r.advance(ctx)
	}
	if err != nil || r.at.Pass >= passes {
		r.resp.At, r.resp.Position = req.Before, req.Position
		return r.resp, err
	}
	t.stream, err = gproto.Marshal(r.at)
	r.resp.ResumeToken = t.encode()
	return r.resp, err
}

// beforeMin is above any count of milliseconds or microseconds since 1970, and below the timestamps from 1972 on.
const beforeMin = 1e16

// checkTime refuses a bound in the future, because restores would later erase what the user writes until then.
func (r *repeater) checkTime(req *vipkvpb.EraseUserBeforeRequest) error {
	switch now := proto.Timestamp(r.at.Began); {
	case req.Before < beforeMin:
		return rpcerr.Invalid("before", "must be a timestamp: the milliseconds since 1970, times 262144")
	case r.Before > uint64(now):
		return rpcerr.Invalid("before", "lies in the future; the cluster's time is "+input.FormatTime(time.UnixMilli(now.Physical())))
	}
	return nil
}

// resume takes the progress from an encoded token, which must belong to the same erasure as like.
func (r *repeater) resume(like token, encoded []byte) error {
	t, err := like.decode("resume_token", encoded)
	if err == nil && (t.at != like.at || gproto.Unmarshal(t.stream, r.at) != nil) {
		return rpcerr.Invalid("resume_token", "belongs to an erasure with another time")
	}
	return err
}

// advance takes up to eraseStepsMax steps.
func (r *repeater) advance(ctx context.Context) error {
	for r.stepsLeft = eraseStepsMax; r.stepsLeft > 0 && r.at.Pass < passes; {
		req := &internalpb.IndexRequest{User: r.User, Left: r.at.Pass == passLeft, From: r.at.Entry.GetStream(), Limit: uint32(r.stepsLeft)}
		if r.at.Pass == passRejoined {
			req.Since = r.at.Began
		}
		entries, err := r.list(ctx, req, nil)
		for i := 0; err == nil && i < len(entries) && r.stepsLeft > 0; i++ {
			err = r.visit(ctx, entries[i])
		}
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			r.at.Pass++
			r.moveTo(nil)
		}
	}
	return nil
}

func (r *repeater) moveTo(entry *internalpb.IndexEntry) {
	r.at = &internalpb.ErasureProgress{Began: r.at.Began, Pass: r.at.Pass, Entry: entry}
}

func (r *repeater) movePast(stream []byte) {
	r.moveTo(&internalpb.IndexEntry{Stream: append(bytes.Clone(stream), 0)})
}

// visit works on one stream, and moves past it unless the steps are used up before that.
func (r *repeater) visit(ctx context.Context, entry *internalpb.IndexEntry) error {
	if !gproto.Equal(r.at.Entry, entry) { // with another version, the user may have written behind the last step
		r.moveTo(entry)
	}
	if r.at.Pass == passLeft {
		return r.eraseStream(ctx, entry)
	}
	found, err := r.entries(ctx, r.User, [][]byte{entry.Stream}, previews{})
	if err != nil {
		return err
	}
	m := found[0].GetConversation().GetMember()
	if m == nil || m.Version >= r.Before {
		r.at.Kept = r.at.Kept || m != nil
		return r.eraseStream(ctx, entry)
	}
	var unchanged []*vipkvpb.MemberCondition
	if r.ClusterVersion.Open(version.Users) {
		unchanged = append(unchanged, &vipkvpb.MemberCondition{User: r.User, Version: m.Version})
	}
	r.stepsLeft--
	r.movePast(entry.Stream)
	_, err = r.Remove(ctx, &vipkvpb.SetMembersRequest{Stream: entry.Stream, Remove: []string{r.User}}, unchanged...)
	if _, changed := errors.AsType[*rpcerr.ConditionFailedError](err); changed {
		return nil // the user has just left or joined again, so a later pass finds the stream
	}
	return err
}

// eraseStream erases the user's older data in a stream. If there is no newer data, it then deletes the entry (I3).
func (r *repeater) eraseStream(ctx context.Context, entry *internalpb.IndexEntry) error {
	p := mvcc.NewErasePlan(r.Tenant, &internalpb.EraseSenderRequest{Stream: entry.Stream, User: r.User, FromSeq: max(r.at.NextSeq, 1),
		ErasedAt: r.Before, Repeated: r.ClusterVersion.Open(version.Corrections), OriginalBeforeMs: r.OriginalBeforeMs}, r.stepsLeft)
	err := r.Router.Run(ctx, p, route.AllowAll)
	total, stepsLeft := p.Response()
	r.stepsLeft, r.resp.Records = stepsLeft, r.resp.Records+total.Records
	r.at.NextSeq, r.at.Kept, r.at.Erased = total.NextSeq, r.at.Kept || total.Kept, r.at.Erased || total.Records > 0
	if err != nil || total.NextSeq != 0 {
		return err
	}
	if r.at.Kept {
		r.resp.Spared = true
	} else {
		_, err = send[*internalpb.Empty](ctx, r.Service, &internalpb.DropIndexRequest{User: r.User, Left: r.at.Pass == passLeft, Entry: entry})
	}
	if r.at.Erased || !r.at.Kept {
		r.resp.Conversations++
	}
	r.movePast(entry.Stream)
	return err
}
