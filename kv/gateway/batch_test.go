package gateway

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// batchTo returns a batch without a request id, with a record for each of the streams, which are single letters.
func batchTo(letters string) *vipkvpb.BatchAppendRequest {
	r := &vipkvpb.BatchAppendRequest{}
	for _, s := range strings.Split(letters, "") {
		r.Appends = append(r.Appends, &vipkvpb.AppendRequest{Stream: []byte(s), Records: []*vipkvpb.Record{{}}})
	}
	return r
}

func (s *oneStore) checkBatch(r *vipkvpb.BatchAppendRequest, want string) {
	s.t.Helper()
	resp, err := s.BatchAppend(s.ctx, r)
	var got []string
	for _, o := range resp.GetOutcomes() {
		text := fmt.Sprint(o.Appended.GetFirstSeq())
		if o.Error != nil {
			text = strings.TrimPrefix(fmt.Sprintf("%T", o.Error.Kind), "*vipkvpb.ErrorDetail_")
		}
		got = append(got, text)
	}
	if err != nil || strings.Join(got, " ") != want {
		s.t.Errorf("outcomes %v, want %s: %v", got, want, err)
	}
}

func TestBatchAppend(t *testing.T) {
	beforeC := keys.StreamPrefix(storeTenant, []byte("c"))
	// loseAnswer loses the answer to the next command, and calls then.
	loseAnswer := func(s *oneStore, then func()) {
		s.around = func(_ *mvcc.Command, run func() error) error {
			s.around, _ = nil, run()
			then()
			return rpcerr.Ambiguous("lost")
		}
	}
	expecting := func() *vipkvpb.BatchAppendRequest {
		r := batchTo("abcd")
		r.Appends[1].ExpectLastSeq, r.Appends[2].ExpectLastSeq = new(uint64(0)), new(uint64(9))
		return r
	}
	for name, story := range map[string]func(s *oneStore){
		"each append fails by itself, also after a split": func(s *oneStore) {
			s.split(beforeC)
			s.checkBatch(expecting(), "2 StreamConflict StreamConflict 2")
			s.checkBatch(batchTo("dcba"), "3 2 2 3")
		},
		"after a lost answer only permanent refusals count": func(s *oneStore) {
			loseAnswer(s, func() {})
			r := expecting()
			r.Appends[1].ExpectEpoch = make([]byte, 16)
			s.checkBatch(r, "2 StreamConflict Ambiguous 2")
			loseAnswer(s, func() {})
			s.checkBatch(expecting(), "3 Ambiguous Ambiguous 3") // b passes for empty if it is deleted
		},
		"a lost answer and a split double nothing": func(s *oneStore) {
			loseAnswer(s, func() { s.split(beforeC) })
			s.checkBatch(batchTo("ad"), "Ambiguous Ambiguous")
			s.checkBatch(batchTo("ad"), "3 3")
		},
		"a range without a leader does not hold up others": func(s *oneStore) {
			s.split(beforeC)
			s.engine.SetLeads(proto.RangeID(s.engine.RangeOf(nil).RangeId), false)
			s.checkBatch(batchTo("abcd"), "Throttled Throttled 2 2")
		},
		"nor does a locked stream": func(s *oneStore) {
			s.abandon(keys.StreamHead(storeTenant, []byte("a")), true, &vipkvpb.CommitRequest{Appends: batchTo("a").Appends})
			hurried := batchTo("ab")
			hurried.TimeoutMs = 100
			s.checkBatch(hurried, "Ambiguous 2")
			s.checkBatch(batchTo("ab"), "3 3")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newOneStore(t)
				s.checkBatch(batchTo("abcd"), "1 1 1 1")
				story(s)
			})
		})
	}
}

// A small batch that repeats the client ids of large records must not make the node decrypt them all.
func TestBatchDecryptsFewConflictingRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newOneStore(t), batchTo("abc")
		for _, a := range r.Appends {
			a.Records[0].ClientId = "id"
			large := []*vipkvpb.Record{{ClientId: "id", Body: make([]byte, 1<<20)}}
			_, err := s.Append(s.ctx, &vipkvpb.AppendRequest{Stream: a.Stream, Records: large})
			if err != nil {
				t.Fatal(err)
			}
		}
		s.checkBatch(r, "StreamConflict Throttled Throttled")
	})
}

// Each stream has the intent of another failed coordinator. The batch had time for the recovery of only a few of them.
func TestBatchAppendOutlastsManyFailedCoordinators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 2*batchWaitsMax + 1
		s, r := newOneStore(t), batchTo(strings.Repeat("s", streams))
		for i, a := range r.Appends {
			a.Stream = fmt.Append(nil, i)
			s.abandon(keys.StreamHead(storeTenant, a.Stream), false, &vipkvpb.CommitRequest{Appends: r.Appends[i : i+1]})
		}
		s.checkBatch(r, "1"+strings.Repeat(" 1", streams-1))
	})
}
