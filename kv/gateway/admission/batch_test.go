package admission

import (
	"context"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTheMonitorGetsTheOutcomesOfABatch(t *testing.T) {
	last := &lastCall{}
	c := newControl(func(c *Config) { c.Monitor = last })
	call := Call{Method: vipkvpb.Streams_BatchAppend_FullMethodName, Credential: "tenant 1"}
	err := c.Do(t.Context(), call, func(_ context.Context, s *Share) error {
		s.Answered(&vipkvpb.BatchAppendResponse{Outcomes: []*vipkvpb.AppendOutcome{{}, {}}})
		return nil
	})
	if err != nil || len(last.Appends) != 2 {
		t.Errorf("the monitor got %d outcomes: %v", len(last.Appends), err)
	}
}
