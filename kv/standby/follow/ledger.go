package follow

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/kv/tenant/spans"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	// positionsKey is the system tenant's key of the internalpb.StandbyPositions.
	positionsKey  = "standby/positions"
	ledgerTimeout = 5 * time.Second
)

var errOvertaken = errors.New("another node has changed the positions of the standbys; try again")

// position is an internalpb.StandbyPosition. The zero value is that of a tenant whose first copy has not begun.
type position struct {
	received, applied, safePoint, wholeAt proto.Timestamp
	opened                                bool
	pending                               *spans.Pending // the rows that the first copy has left; immutable; nil: none
	copiedBytes, totalBytes               uint64
}

func (p position) needsRows() bool { return p.received == 0 || p.pending != nil }

func (p position) consistent() bool { return !p.needsRows() && p.wholeAt == 0 }

// newest returns a timestamp at or above all writes that the standby may have.
func (p position) newest() proto.Timestamp { return max(p.received, p.wholeAt) }

// appliedTo returns the position after the entries up to a timestamp have been applied.
func (p position) appliedTo(at proto.Timestamp) position {
	if p.applied = max(p.applied, at); p.applied >= p.wholeAt && p.pending == nil {
		p.wholeAt, p.copiedBytes, p.totalBytes = 0, 0, 0
	}
	return p
}

type positions map[proto.TenantID]position

// encode stores equal positions once, so the record of many tenants that follow together stays small.
func (all positions) encode(step proto.Timestamp) ([]byte, error) {
	record := &internalpb.StandbyPositions{Step: uint64(step)}
	shared := map[position]*internalpb.StandbyPosition{}
	for _, t := range slices.Sorted(maps.Keys(all)) {
		p := all[t]
		s := shared[p]
		if s == nil {
			s = &internalpb.StandbyPosition{Received: uint64(p.received), Applied: uint64(p.applied), SafePoint: uint64(p.safePoint),
				WholeAt: uint64(p.wholeAt), Scanning: p.pending != nil, Opened: p.opened, CopiedBytes: p.copiedBytes, TotalBytes: p.totalBytes}
			if s.Scanning {
				s.NextRow, s.Pending = p.pending.Encode()
			}
			shared[p], record.Positions = s, append(record.Positions, s)
		}
		s.Tenants = append(s.Tenants, uint32(t))
	}
	return gproto.Marshal(record)
}

func decodePositions(value []byte) (positions, error) {
	var record internalpb.StandbyPositions
	if err := gproto.Unmarshal(value, &record); err != nil {
		return nil, fmt.Errorf("decode %s: %w", positionsKey, err)
	}
	all := positions{}
	for _, s := range record.Positions {
		var pending *spans.Pending
		if s.Scanning {
			pending = new(spans.Decode(s.NextRow, s.Pending))
		}
		for _, t := range s.Tenants {
			all[proto.TenantID(t)] = position{received: proto.Timestamp(s.Received), applied: proto.Timestamp(s.Applied),
				safePoint: proto.Timestamp(s.SafePoint), wholeAt: proto.Timestamp(s.WholeAt),
				pending: pending, opened: s.Opened, copiedBytes: s.CopiedBytes, totalBytes: s.TotalBytes}
		}
	}
	return all, nil
}

// ledger reads and replaces the record of the positions (I2).
type ledger struct {
	kv  tenant.SystemKV
	now func(context.Context) (proto.Timestamp, error)

	turn    chan struct{} // capacity 1; its holder owns current, and the version of each session
	current *session
}

// session is the time in which only this process changes the record. Once it is over, all its commits fail.
type session struct {
	*ledger
	version uint64

	mu      sync.Mutex
	stored  positions // replaced, never changed
	pending *commit
}

// commit has the changes that wait for the next replacement of the record.
type commit struct {
	changes positions
	// Guarded by ledger.turn.
	done bool
	step proto.Timestamp
	err  error
}

// open reads the record, and returns the session that knows it.
func (l *ledger) open(ctx context.Context) (*session, error) {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	value, version, _, err := l.kv.Get(ctx, positionsKey)
	if err != nil {
		return nil, fmt.Errorf("read the positions of the standbys: %w", err)
	}
	if l.current == nil || l.current.version != version {
		stored, err := decodePositions(value)
		if err != nil {
			return nil, err
		}
		l.current = &session{ledger: l, version: version, stored: stored}
	}
	return l.current, nil
}

// positions returns the stored positions, which the caller must not change.
func (s *session) positions() positions {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stored
}

// commit stores positions, deletes those that are zero, and returns a step that was taken during the call. Calls that wait
// together share one write.
func (s *session) commit(ctx context.Context, changes positions) (proto.Timestamp, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	s.mu.Lock()
	if s.pending == nil {
		s.pending = &commit{changes: positions{}}
	}
	c := s.pending
	maps.Copy(c.changes, changes)
	s.mu.Unlock()

	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if !c.done {
		s.mu.Lock()
		s.pending = nil
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ledgerTimeout) // others wait for it too
		defer cancel()
		if c.step, c.err = s.replace(ctx, c.changes); c.err != nil {
			c.err = fmt.Errorf("store the positions of the standbys: %w", c.err)
		}
		c.done = true
	}
	return c.step, c.err
}

func (s *session) replace(ctx context.Context, changes positions) (proto.Timestamp, error) {
	next := maps.Clone(s.positions())
	for t, p := range changes {
		if next[t] = p; p == (position{}) {
			delete(next, t)
		}
	}
	step, err := s.now(ctx)
	if err != nil {
		return 0, err
	}
	value, err := next.encode(step)
	if err != nil {
		return 0, err
	}
	commitErr := s.kv.Commit(ctx, []tenant.Condition{{Key: positionsKey, Version: s.version}}, []tenant.Mutation{{Key: positionsKey, Value: value}})
	// The step makes the value unique, so the read also decides an unknown outcome.
	found, version, _, err := s.kv.Get(ctx, positionsKey)
	switch {
	case err != nil || version == s.version:
		return 0, cmp.Or(commitErr, err, errOvertaken)
	case !bytes.Equal(found, value):
		return 0, errOvertaken
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version, s.stored = version, next
	return step, nil
}
