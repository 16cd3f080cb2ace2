package rpcerr_test

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestProvesNoEffect(t *testing.T) {
	failed := func(index uint32) error {
		return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{Index: index}}
	}
	conflict := &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{LastSeq: 5}}
	expect := func(seq uint64) *vipkvpb.AppendRequest { return &vipkvpb.AppendRequest{ExpectLastSeq: &seq} }
	conditions := &vipkvpb.CommitRequest{Conditions: []*vipkvpb.Condition{{Version: 3}, {Version: 0}}}
	spans := &vipkvpb.CommitRequest{Unchanged: []*vipkvpb.Unchanged{{}}}
	members := &vipkvpb.CommitRequest{Unchanged: spans.Unchanged, MemberChanges: []*vipkvpb.SetMembersRequest{{}},
		MemberConditions: []*vipkvpb.ConversationCondition{{}, {Version: 3}}}
	for name, c := range map[string]struct {
		err     error
		request any
		want    bool
	}{
		"a member may be removed":             {failed(1), members, false},
		"a member's version never returns":    {failed(2), members, true},
		"an inbox may get room":               {rpcerr.TooLarge("inbox", 2, 1), &vipkvpb.CommitRequest{MemberChanges: members.MemberChanges}, false},
		"a version never returns":             {failed(0), conditions, true},
		"a record's version never returns":    {failed(0), &vipkvpb.ReplaceRequest{IfVersion: 3}, true},
		"a key that exists may be deleted":    {failed(1), conditions, false},
		"the index of no condition":           {failed(2), conditions, false},
		"a stream beyond the expected number": {conflict, expect(4), true},
		"a stream before the expected number": {conflict, expect(6), false},
		"no expected number":                  {conflict, &vipkvpb.AppendRequest{}, true},
		"too large":                           {rpcerr.TooLarge("value", 2, 1), &vipkvpb.PutRequest{}, true},
		"spans may get smaller":               {rpcerr.TooLarge("keys", 2, 1), spans, false},
		"an error outside the table":          {errors.New("?"), &vipkvpb.TruncateRequest{}, false},
		"a kind of write without a case":      {errors.New("?"), struct{}{}, false},
	} {
		if got := rpcerr.ProvesNoEffect(c.err, c.request); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A deletion empties a stream and ends its client ids, so a delayed attempt may succeed after a conflict.
func TestConflictThatADeletionEnds(t *testing.T) {
	conflict := &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{LastSeq: 5}}
	for _, r := range []*vipkvpb.AppendRequest{
		{ExpectLastSeq: new(uint64(0))},
		{Records: []*vipkvpb.Record{{ClientId: "a", ClientIdMs: 1}}},
	} {
		if rpcerr.ProvesNoEffect(conflict, r) {
			t.Errorf("%v: the conflict counts as permanent", r)
		}
		if r.ExpectEpoch = []byte("epoch"); !rpcerr.ProvesNoEffect(conflict, r) {
			t.Errorf("%v: the conflict counts as temporary", r)
		}
	}
}

// A write with a timestamp in the future was reported as refused, although a delayed attempt could still take effect.
func TestFutureTimestampCountsAsPermanentRefusal(t *testing.T) {
	err := rpcerr.Invalid("at", "lies in the future")
	for _, request := range []any{&vipkvpb.DeleteRangeRequest{}, &vipkvpb.SetBarrierRequest{}} {
		if rpcerr.ProvesNoEffect(err, request) {
			t.Errorf("%T: the refusal counts as permanent", request)
		}
	}
}

// A conflict proves that a Commit had no effect if it proves the same for the append to its stream.
func TestStreamConflictOfACommit(t *testing.T) {
	r := &vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{
		{Stream: []byte("passed"), ExpectLastSeq: new(uint64(3))},
		{Stream: []byte("may grow"), ExpectLastSeq: new(uint64(7))}}}
	for stream, want := range map[string]bool{"passed": true, "may grow": false, "unknown": false} {
		err := &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Stream: []byte(stream), LastSeq: 5}}
		if got := rpcerr.ProvesNoEffect(err, r); got != want {
			t.Errorf("%s: %v", stream, got)
		}
	}
}
