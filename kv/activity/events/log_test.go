package events

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/event"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// lossyStream recognises client ids, and loses the answer to each first append.
type lossyStream struct {
	Stream
	mu     sync.Mutex
	open   bool
	ids    map[string]bool
	events []*vipkvpb.ClusterEvent
}

func (s *lossyStream) Available() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

func (s *lossyStream) Append(_ context.Context, req *vipkvpb.AppendRequest, _ time.Duration) (*vipkvpb.AppendResponse, error) {
	if s.ids[req.Records[0].ClientId] {
		return &vipkvpb.AppendResponse{Duplicate: true}, nil
	}
	for _, r := range req.Records {
		e := &vipkvpb.ClusterEvent{}
		if err := gproto.Unmarshal(r.Body, e); err != nil {
			return nil, err
		}
		s.ids[r.ClientId], s.events = true, append(s.events, e)
	}
	return nil, errors.New("the answer was lost")
}

func TestFullBufferKeepsAlarmsAndCountsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{Node: 1, NowMs: func() int64 { return 1 }, Logger: slog.New(slog.DiscardHandler),
			Registerer: prometheus.NewRegistry()})
		for range bufferMax + 7 {
			l.Record(event.Event{Kind: event.Split, Text: "\xff" + strings.Repeat("é", textBytesMax)})
		}
		l.Record(event.Event{Kind: event.Alarm})
		s := &lossyStream{ids: map[string]bool{}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		time.AfterFunc(time.Minute, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.open = true
		})
		if err := l.Run(ctx, s); err != nil || len(s.events) != bufferMax+2 {
			t.Fatalf("%d events were stored: %v", len(s.events), err)
		}
		if !slices.ContainsFunc(s.events, func(e *vipkvpb.ClusterEvent) bool { return e.Kind == "alarm" }) {
			t.Error("the alarm was dropped")
		}
		if last := s.events[len(s.events)-1]; !strings.HasPrefix(last.Text, "dropped 7 events") {
			t.Errorf("the last event is %v", last)
		}
	})
}
