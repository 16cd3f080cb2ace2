package monitor

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	// copiesPerNode is how many other nodes copy a node's steps.
	copiesPerNode = 2
	// copiesMax leaves room for the copies of nodes that have left (I1).
	copiesMax = 2 * copiesPerNode
	// copyTimeout bounds one call of History.
	copyTimeout = 2 * time.Second
	// recoverAttempts is how often a node that has started asks for its past, once a second and then once a step.
	recoverAttempts = 24
)

// copies holds the histories of other nodes.
type copies struct {
	mu     sync.Mutex
	byNode map[uint64]*history
}

// newest returns the start of the newest step of each copy.
func (c *copies) newest() map[uint64]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	starts := map[uint64]int64{}
	for id, h := range c.byNode {
		starts[id] = h.newestMs()
	}
	return starts
}

// put stores a copy. If there are too many, it drops the one that has ended first.
func (c *copies) put(node uint64, h *history) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byNode == nil {
		c.byNode = map[uint64]*history{}
	}
	if c.byNode[node] = h; len(c.byNode) > copiesMax {
		oldest := node
		for id, other := range c.byNode {
			if other.newestMs() < c.byNode[oldest].newestMs() {
				oldest = id
			}
		}
		delete(c.byNode, oldest)
	}
}

// historyOf returns the copy of a node's history, which may be empty, or this node's own history for 0.
func (m *Monitor) historyOf(node uint64) *history {
	if node == 0 {
		return &m.history
	}
	m.copies.mu.Lock()
	defer m.copies.mu.Unlock()
	if h := m.copies.byNode[node]; h != nil {
		return h
	}
	return &history{values: m.history.values}
}

// History implements internalpb.FiguresServer.
func (m *Monitor) History(_ context.Context, req *internalpb.HistoryRequest) (*internalpb.HistoryResponse, error) {
	return m.historyOf(req.CopyOf).export(req.AfterMs), nil
}

// KeepCopies copies the new steps of the next members after each step, until ctx ends. It also fetches this node's own
// past from the previous members.
func (s *Server) KeepCopies(ctx context.Context) error {
	startMs := s.Local.cfg.NowMs()
	for attempt, recovered := 0, false; ; attempt++ {
		recovered = recovered || attempt >= recoverAttempts || s.recoverPast(ctx, startMs)
		pause := time.Duration(stepMs-(s.Local.cfg.NowMs()-settleMs)%stepMs) * time.Millisecond
		if !recovered && attempt < recoverAttempts/2 {
			pause = time.Second
		}
		if (wait.Real{}).Sleep(ctx, pause) != nil {
			return nil
		}
		s.copySteps(ctx)
	}
}

// neighbours returns the members that follow this node in the ring of ids, or those that precede it.
func (s *Server) neighbours(following bool) []proto.NodeID {
	ids := slices.Sorted(maps.Keys(s.Others()))
	at, _ := slices.BinarySearch(ids, s.Local.cfg.Node)
	if ids = slices.Concat(ids[at:], ids[:at]); !following {
		slices.Reverse(ids)
	}
	return ids[:min(len(ids), copiesPerNode)]
}

func (s *Server) askHistory(ctx context.Context, id proto.NodeID, req *internalpb.HistoryRequest) (*internalpb.HistoryResponse, error) {
	connect := s.Others()[id]
	if connect == nil {
		return nil, status.Errorf(codes.NotFound, "node %d has left", id)
	}
	conn, err := connect()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	return internalpb.NewFiguresClient(conn).History(ctx, req)
}

// copySteps extends the copies. What it cannot get now, it asks for again next time.
func (s *Server) copySteps(ctx context.Context) {
	var all sync.WaitGroup
	for _, id := range s.neighbours(true) {
		all.Go(func() {
			h := s.Local.historyOf(uint64(id))
			resp, err := s.askHistory(ctx, id, &internalpb.HistoryRequest{AfterMs: h.newestMs()})
			if err == nil && len(resp.Recent) > 0 && h.extend(resp) == nil {
				s.Local.copies.put(uint64(id), h)
			}
		})
	}
	all.Wait()
}

// recoverPast adds the steps from before this process started, and reports whether there is nothing more to ask for.
func (s *Server) recoverPast(ctx context.Context, startMs int64) (done bool) {
	holders := s.neighbours(false)
	done = len(holders) > 0 // a node that joins does not know the members at once
	for _, id := range holders {
		resp, err := s.askHistory(ctx, id, &internalpb.HistoryRequest{CopyOf: uint64(s.Local.cfg.Node)})
		if err != nil {
			done = done && status.Code(err) == codes.Unimplemented
			continue
		}
		// The copy may already have steps of this process, the first of which began before startMs.
		resp.Recent = slices.DeleteFunc(resp.Recent, func(st *internalpb.StoredStep) bool { return st.StartMs+stepMs > startMs })
		if len(resp.Recent) > 0 && s.Local.history.prepend(resp) == nil {
			return true
		}
	}
	return done
}

// newestMs returns the start of the newest step, or 0.
func (h *history) newestMs() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.recent.steps); n > 0 {
		return h.recent.steps[n-1].startMs
	}
	return 0
}

// export returns the steps that start after a time, with only their busiest tenants.
func (h *history) export(afterMs int64) *internalpb.HistoryResponse {
	h.mu.Lock()
	defer h.mu.Unlock()
	between := func(steps []step, beforeMs int64) (out []*internalpb.StoredStep) {
		for _, s := range steps {
			if afterMs < s.startMs && s.startMs < beforeMs {
				out = append(out, &internalpb.StoredStep{StartMs: s.startMs, Tenants: s.busiest, Partial: s.partial || len(s.others) > 0,
					Node: &internalpb.FigureStep{MeasuredMs: s.measuredMs, Values: s.values, Tallies: s.latencies}})
			}
		}
		return out
	}
	resp := &internalpb.HistoryResponse{Values: h.values, Latencies: h.latencies, Recent: between(h.recent.steps, math.MaxInt64)}
	if len(resp.Recent) > 0 { // the receiver adds up the later minutes itself
		resp.Minutes = between(h.minutes.steps, resp.Recent[0].StartMs+1)
	}
	return resp
}

// extend appends exported steps.
func (h *history) extend(resp *internalpb.HistoryResponse) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, stored := range slices.Concat(resp.Minutes, resp.Recent) {
		s, err := h.decodeLocked(resp, stored)
		switch {
		case err != nil:
			return err
		case i < len(resp.Minutes):
			h.endMinuteLocked()
			h.minutes.push(s.compact(), windowMaxMs, minutesBytesMax)
		case len(resp.Minutes) > 0 && s.startMs < resp.Minutes[len(resp.Minutes)-1].StartMs+minuteMs: // its minute has it
			h.recent.push(s.compact(), recentWindowMs, recentBytesMax)
		default:
			h.addLocked(s)
		}
	}
	return nil
}

// prepend puts exported steps before those that the history has.
func (h *history) prepend(resp *internalpb.HistoryResponse) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := &history{values: h.values, latencies: slices.Clone(h.latencies)}
	if err := all.extend(resp); err != nil {
		return err
	}
	all.endMinuteLocked() // read adds up two steps of the same minute
	for _, s := range h.recent.steps {
		all.recent.push(s, recentWindowMs, recentBytesMax)
	}
	for _, s := range h.minutes.steps {
		all.minutes.push(s, windowMaxMs, minutesBytesMax)
	}
	h.latencies, h.recent, h.minutes = all.latencies, all.recent, all.minutes
	return nil
}

// decodeLocked converts a step of another process, which may have other values and other ids of latencies.
func (h *history) decodeLocked(resp *internalpb.HistoryResponse, stored *internalpb.StoredStep) (*sums, error) {
	if len(stored.Node.GetValues()) != len(resp.Values) {
		return nil, errMalformed
	}
	means := make([]float32, len(h.values))
	for i, name := range h.values {
		if means[i] = float32(math.NaN()); slices.Contains(resp.Values, name) {
			means[i] = stored.Node.Values[slices.Index(resp.Values, name)]
		}
	}
	s, named := newSums(stored.StartMs, len(means)), true
	s.addValues(means, stored.Node.GetMeasuredMs())
	s.partial = stored.Partial
	err := eachTally(stored.Node.GetTallies(), func(id uint32, t *tally) {
		if named = named && int(id) < len(resp.Latencies); named {
			s.latencies.of(h.latencyIDLocked(resp.Latencies[id])).add(t)
		}
	})
	if err != nil || !named {
		return nil, errMalformed
	}
	return s, eachTally(stored.Tenants, func(id uint32, t *tally) { s.tenants.of(id).add(t) })
}
