package lifecycle

import (
	"context"
	"time"

	"google.golang.org/grpc/metadata"
	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// answered is a write with a request id that has succeeded.
type answered struct {
	exchange
	tenant   *tenant
	client   *client.Client // the tenant's at that time
	step     int
	issuedMs int64 // the time in the request id
}

// remember keeps the call that has just succeeded for a retry, if it has a request id.
func (s *sequence) remember(t *tenant) {
	e := s.wire.lastExchange()
	request := e.request
	if r, ok := request.(*vipkvpb.AppendRememberedRequest); ok {
		request = r.Append
	}
	if r, ok := request.(interface{ GetRequestId() *vipkvpb.RequestId }); ok && r.GetRequestId() != nil {
		s.answered = append(s.answered, answered{e, t, t.client, s.result.Steps, reqid.ID(r.GetRequestId().Id).Millis()})
	}
}

// retry sends earlier writes again, as a client does that has lost their answers. Within the retry window, each gets
// its recorded answer, whatever has happened since. Later it may be refused. It never has a second effect.
func (s *sequence) retry() (recorded bool) {
	t, now := s.drawActive(), s.now()
	writes := filter(s.answered, func(a answered) bool {
		return a.tenant == t && a.client == t.client && a.issuedMs >= millis(t.since)
	})
	young := filter(writes, func(a answered) bool { return a.issuedMs > millis(minus(now, retryWindow)) })
	if len(writes) == 0 {
		return false
	}
	for _, a := range append(young[max(len(young)-12, 0):], pick(s, writes...)) {
		s.logf("%v %s of step %d", t, a.method, a.step)
		response, err := s.resend(a.exchange)
		allowed := []refusal{accepted}
		if a.issuedMs < millis(minus(s.now(), retryWindow-time.Second)) {
			allowed = append(allowed, outsideWindow, notFound)
		}
		if batch, ok := response.(*vipkvpb.BatchAppendResponse); ok && err == nil {
			for _, o := range batch.Outcomes {
				if o.Error.GetRequestOutsideWindow() != nil {
					err = &rpcerr.RequestOutsideWindowError{RequestOutsideWindow: o.Error.GetRequestOutsideWindow()}
				}
			}
		}
		if !s.expect(err, allowed...) {
			continue
		}
		if got, want := essence(response), essence(a.response); !pb.Equal(got, want) {
			s.failf("the retry is answered {%v}, but the first attempt {%v}", got, want)
		}
		recorded = true
	}
	s.compare(t)
	return recorded
}

// resend repeats a call until its answer is final.
func (s *sequence) resend(e exchange) (response pb.Message, err error) {
	s.await(patience, "an answer", func() error {
		ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(s.ctx, e.header), spread)
		defer cancel()
		response = e.response.ProtoReflect().New().Interface()
		if err = rpcerr.Decode(s.wire.route(e.conn).Invoke(ctx, e.method, e.request, response)); err != nil && rpcerr.RetryOf(err) != rpcerr.Final {
			return err
		}
		batch, _ := response.(*vipkvpb.BatchAppendResponse)
		for _, o := range batch.GetOutcomes() {
			if o.Error.GetThrottled() != nil {
				return unless(false, o.Error)
			}
		}
		return nil
	})
	return response, err
}

// essence returns an answer without the parts that may differ for a duplicate: the flag that says so, and the versions
// of appends.
func essence(response pb.Message) pb.Message {
	response = pb.Clone(response)
	if m := response.ProtoReflect(); m.Descriptor().Fields().ByName("duplicate") != nil {
		m.Clear(m.Descriptor().Fields().ByName("duplicate"))
	}
	var appends []*vipkvpb.AppendResponse
	switch r := response.(type) {
	case *vipkvpb.AppendResponse:
		appends = append(appends, r)
	case *vipkvpb.SendResponse:
		r.Version = 0
	case *vipkvpb.CommitResponse:
		if appends = r.Appended; len(appends)+len(r.Sent) > 0 {
			r.Version = 0
		}
		for _, sent := range r.Sent {
			sent.Version, sent.Duplicate = 0, false
		}
		for _, changed := range r.MembersChanged {
			changed.Duplicate = false
		}
	case *vipkvpb.BatchAppendResponse:
		for _, o := range r.Outcomes {
			if o.Appended != nil {
				appends = append(appends, o.Appended)
			}
		}
	}
	for _, a := range appends {
		a.Version, a.Duplicate = 0, false
	}
	return response
}

// message is an append with client ids that has succeeded.
type message struct {
	tenant   *tenant
	append   client.Append
	remember time.Duration
	got      client.Appended
}

// sendAgain appends an earlier message once more, with a new request id. Its stream recognises the client ids for ten
// minutes, or for as long as it was told to remember them.
func (s *sequence) sendAgain() bool {
	now := s.now()
	m := pick(s, filter(s.messages, func(m message) bool {
		st, _ := m.tenant.stream(m.append.Stream)
		return m.tenant.phase == active && st.epoch == string(m.got.Epoch) && m.got.Version > minus(now, max(m.remember, 9*time.Minute))
	})...)
	if m.tenant == nil {
		return false
	}
	s.logf("%v %s from record %d, remembered for %v", m.tenant, m.append.Stream, m.got.FirstSeq, m.remember)
	got, err := m.tenant.client.Append(s.ctx, m.append.Stream, m.append.Records, client.AppendOptions{Remember: m.remember})
	s.must(err)
	equal(s, "whether it is a duplicate", got.Duplicate, true)
	equal(s, "its numbers", window{got.FirstSeq, got.LastSeq}, window{m.got.FirstSeq, m.got.LastSeq})
	return true
}
