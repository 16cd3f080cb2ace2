package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/pipe"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestOnlyALateOrRepeatedAttemptIsDescribed(t *testing.T) {
	now := time.Now()
	c := &Client{opts: Options{World: &World{Now: func() time.Time { return now }}}}
	op := call{request: &vipkvpb.PutRequest{RequestId: &vipkvpb.RequestId{Id: []byte("0123456701234567")}}}
	state := &callState{called: now}
	if info := c.describeAttempt(op, state); info != (pipe.Info{}) || CallID(state.identify(errClosed)) != "" {
		t.Errorf("a first attempt has %v", info)
	}
	now = now.Add(time.Second)
	if info := c.describeAttempt(op, state); info.Attempt != "3031323334353637;retries=0;elapsed=1000" {
		t.Errorf("after a wait: %v", info)
	}
	state.noteSent(op, context.DeadlineExceeded)
	if err := state.identify(errClosed); CallID(err) != "3031323334353637" || !errors.Is(err, errClosed) || err.Error() != errClosed.Error() {
		t.Errorf("without an answer: %v with the id %q", err, CallID(err))
	}
}

func TestCallIDAddsNoWrapper(t *testing.T) {
	causes := func(err error) []error {
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			return joined.Unwrap()
		}
		return []error{errors.Unwrap(err)}
	}
	for _, maybeDone := range []bool{false, true} {
		state := &callState{id: 1, attempts: 1, maybeDone: maybeDone, lastErr: status.Error(codes.Unavailable, "down")}
		plain := new(Client).finalError(t.Context(), call{name: "put"}, state, false)
		err := state.identify(plain)
		if CallID(err) == "" || err.Error() != plain.Error() || status.Code(err) != status.Code(plain) || !slices.Equal(causes(err), causes(plain)) {
			t.Errorf("%v has the id %q and the causes %v", err, CallID(err), causes(err))
		}
	}
}
