package chat

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// natsGet is a request for a batch of direct gets, which any replica may answer. The client library has no call for it.
type natsGet struct {
	From    uint64   `json:"seq,omitempty"`
	Subject string   `json:"next_by_subj,omitempty"`
	Batch   int      `json:"batch,omitempty"`
	Last    []string `json:"multi_last,omitempty"` // the last message of each matching subject
}

// get passes the messages of a batch to f.
func (s *natsShard) get(ctx context.Context, stream string, request natsGet, f func(*nats.Msg) error) error {
	ctx, cancel := context.WithTimeout(ctx, natsTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	token := strconv.FormatUint(s.inbox.requests.Add(1), 36)
	answer := &natsAnswer{done: make(chan struct{})}
	s.inbox.answers.Store(token, answer)
	defer s.inbox.answers.Delete(token)
	if err := s.js.Conn().PublishRequest("$JS.API.DIRECT.GET."+stream, s.inbox.prefix+token, body); err != nil {
		return err
	}
	select {
	case <-answer.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	for i := 0; i < len(answer.messages) && answer.err == nil; i++ {
		answer.err = f(answer.messages[i])
	}
	return answer.err
}

// natsInbox receives the answers to direct gets on one subscription, which saves a subscription for each request.
type natsInbox struct {
	prefix   string
	requests atomic.Uint64
	answers  sync.Map // from the last token of the reply subject to *natsAnswer
}

// natsAnswer belongs to the subscription's goroutine until done is closed.
type natsAnswer struct {
	messages []*nats.Msg
	err      error
	done     chan struct{}
}

func (in *natsInbox) receive(m *nats.Msg) {
	token := m.Subject[len(in.prefix):]
	waiting, ok := in.answers.Load(token)
	if !ok {
		return
	}
	answer := waiting.(*natsAnswer)
	switch status := m.Header.Get("Status"); status {
	case "":
		answer.messages = append(answer.messages, m)
		return
	case "204", "404": // the end of the batch; no message
	default:
		answer.err = fmt.Errorf("direct get: status %s %s", status, m.Header.Get("Description"))
	}
	in.answers.Delete(token)
	close(answer.done)
}
