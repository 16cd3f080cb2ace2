package pipe

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fed is a stream that gets its messages from a channel.
type fed struct {
	*fake
	messages chan *vipkvpb.Calls
}

func (f fed) Recv() (*vipkvpb.Calls, error) {
	if m, ok := <-f.messages; ok {
		return m, nil
	}
	return nil, io.EOF
}

// A call with a timeout of 1 s follows the pipe's first message. The server may pause from 10 s to 14 s.
func TestCallsExpireDuringAPause(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		gap, arrival time.Duration
		pauses, runs bool
	}{
		"sent early in the pause":       {11 * s, 14 * s, true, false},
		"read a little after the pause": {11 * s, 15 * s, true, false},
		"sent late in the pause":        {14*s - s/2, 14 * s, true, true},
		"the client sends no gap":       {0, 14 * s, true, true},
		"the client's clock stopped":    {s, 14 * s, false, true},
		"the same, long after a pause":  {s, 30 * s, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ran := false
			server := NewServer(func(context.Context, *Request) (Response, error) { ran = true; return Response{}, nil })
			defer server.Drain()
			stream := fed{&fake{ctx: t.Context()}, make(chan *vipkvpb.Calls)}
			go func() {
				defer close(stream.messages)
				stream.messages <- &vipkvpb.Calls{}
				if <-time.After(10 * s); c.pauses {
					synctest.Wait()
					server.pauses.pulse.Reset(4 * s)
				}
				<-time.After(c.arrival - 10*s)
				stream.messages <- &vipkvpb.Calls{GapNs: uint64(c.gap), Calls: []*vipkvpb.Call{{Id: 1, Method: "m", TimeoutMs: 1000}}}
			}()
			if err := server.Connect(stream); err != nil || ran != c.runs {
				t.Errorf("%s: the call has run: %v; error: %v", name, ran, err)
			}
		})
	}
}
