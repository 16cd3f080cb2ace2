package support

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// leaseUpperBoundNs is how long a restarted store waits for its old promises to expire, in nanoseconds. Other stores
// rely on a promise for at most four fifths of this time (leaseNs). It is a constant, so the wait is long enough even
// if the store's configuration has changed (I5).
const leaseUpperBoundNs = 800_000_000

// Config configures a Table.
type Config struct {
	Store proto.StoreID
	// Boot is a random number that distinguishes this process from the store's earlier and later processes.
	Boot uint64
	// Promise is how long this store supports another store after a heartbeat from it, in nanoseconds. It is also how
	// long this store waits for an answer before the other store counts as Silent. With a shorter time, failed leaders
	// are replaced sooner, but leaders that are merely busy are replaced more often. Stores may use different values.
	Promise int64
}

// Interval returns the time between two heartbeats to a store, in nanoseconds. The caller of Table.Advance should call
// it several times in each interval.
func (c *Config) Interval() int64 { return min(c.Promise, leaseUpperBoundNs) / 4 }

// leaseNs returns the time, in nanoseconds, for which the receiver of a promise may rely on it. That is four fifths of
// Promise or of leaseUpperBoundNs, whichever is smaller. The margin allows for clocks that run at different rates (I1).
func (c *Config) leaseNs() int64 { return min(c.Promise, leaseUpperBoundNs) / 5 * 4 }

// Table holds the support that one store gives and receives. All times are nanoseconds on a clock that never jumps, and
// that keeps running while the machine is suspended.
type Table struct {
	cfg   Config
	peers []*peer // sorted by store
	epoch Epoch   // the last epoch that this store has begun
	now   int64   // the time of the last call
	// uptime is the time since New, excluding periods in which this process was paused. Timeouts are measured against
	// it, so that a local pause is not mistaken for the silence of other stores. It never advances faster than the
	// clock, so a promise never ends early.
	uptime int64
}

// peer is the state of the support between this store and another, in both directions.
type peer struct {
	store proto.StoreID
	Pair

	// The support that this store gives.
	boot             uint64 // Config.Boot of the process that sent the newest heartbeat
	newestSentAt     int64  // SentAt of that heartbeat
	givenUntilUptime int64  // the value of Table.uptime at which Given ends

	// The support that this store receives.
	lastSent       int64 // SentAt of the last heartbeat
	ignoreUpTo     int64 // answers with a SentAt at or below this value are ignored
	getsAnswers    bool  // sent as GetsAnswers; set by an answer, cleared on becoming Silent
	silentAtUptime int64 // the value of Table.uptime at which the other store becomes Silent
	receivedUntil  int64 // the time up to which this store may rely on Received
}

// New returns the table of a process that has started at the given time.
func New(cfg Config, now int64) *Table {
	// Epochs count up from a random number, so a restarted store does not reuse one (I2). The number is halved so that
	// the counter cannot overflow to 0, which means no support.
	return &Table{cfg: cfg, epoch: Epoch(cfg.Boot >> 1), now: now}
}

// View returns the current state.
func (t *Table) View() *View {
	v := &View{
		Starting:      t.uptime < leaseUpperBoundNs,
		Pairs:         make(map[proto.StoreID]Pair, len(t.peers)),
		receivedUntil: make(map[proto.StoreID]int64, len(t.peers)),
	}
	for _, p := range t.peers {
		v.Pairs[p.store], v.receivedUntil[p.store] = p.Pair, p.receivedUntil
	}
	return v
}

// Request starts the heartbeats that ask the given store for its support. It returns the first heartbeat, or nil if the
// heartbeats have already started.
func (t *Table) Request(now int64, store proto.StoreID) []*internalpb.RaftMessage {
	t.setTime(now)
	p := t.peer(store)
	if p.Requested {
		return nil
	}
	p.Requested, p.silentAtUptime = true, t.uptime+t.cfg.Promise
	return []*internalpb.RaftMessage{t.heartbeat(p)}
}

// Advance ends the support that has run out, and returns the heartbeats that are due. The caller must
// replace its old View with a new one before it sends them (I3).
func (t *Table) Advance(now int64) (out []*internalpb.RaftMessage) {
	t.setTime(now)
	for _, p := range t.peers {
		if p.Given != 0 && t.uptime >= p.givenUntilUptime {
			fault.Reached("support-ran-out")
			p.Given = 0
		}
		if !p.Requested {
			continue
		}
		givesUp := !p.Silent && t.uptime >= p.silentAtUptime
		if givesUp { // I3
			p.Silent, p.getsAnswers, p.Received = true, false, 0
			p.ignoreUpTo = p.lastSent
		}
		// A heartbeat is already due after 7/8 of the interval. Otherwise, if a call of Advance came slightly too
		// early, the heartbeat would be delayed until the next call.
		if givesUp || now-p.lastSent >= t.cfg.Interval()/8*7 {
			out = append(out, t.heartbeat(p))
		}
	}
	return out
}

// Receive handles a message whose Support field is set, and returns the messages to send.
func (t *Table) Receive(now int64, m *internalpb.RaftMessage) []*internalpb.RaftMessage {
	if proto.StoreID(m.ToStore) != t.cfg.Store {
		return nil
	}
	t.setTime(now)
	p := t.peer(proto.StoreID(m.FromStore))
	if m.Support.Answer != nil {
		return t.receiveAnswer(p, m.Support)
	}
	return t.receiveHeartbeat(p, m.Support)
}

func (t *Table) receiveHeartbeat(p *peer, h *internalpb.Support) []*internalpb.RaftMessage {
	if h.Boot == p.boot && h.SentAt <= p.newestSentAt {
		return nil // I4
	}
	if h.Boot != p.boot && p.Given != 0 {
		// The heartbeat comes from a different process of the same store. Boot ids are random and do not show which
		// process is newer, so ignore the heartbeat until the current promise has expired.
		return nil
	}
	p.boot, p.newestSentAt, p.givenUntilUptime = h.Boot, h.SentAt, t.uptime+t.cfg.Promise
	switch {
	case !h.GetsAnswers:
		fault.Sometimes("support-given-up", p.Given != 0)
		p.Given = 0
	case p.Given == 0:
		t.epoch++
		p.Given = t.epoch
	}
	return []*internalpb.RaftMessage{t.message(p, &internalpb.Support{Boot: h.Boot, SentAt: h.SentAt,
		Answer: &internalpb.SupportAnswer{Epoch: uint64(p.Given), LeaseNs: t.cfg.leaseNs()}})}
}

func (t *Table) receiveAnswer(p *peer, a *internalpb.Support) []*internalpb.RaftMessage {
	if a.Boot != t.cfg.Boot || a.SentAt <= p.ignoreUpTo {
		return nil // I4
	}
	p.ignoreUpTo, p.silentAtUptime, p.Silent = a.SentAt, t.uptime+t.cfg.Promise, false
	p.Received, p.receivedUntil = Epoch(a.Answer.Epoch), a.SentAt+a.Answer.LeaseNs
	if p.getsAnswers {
		return nil
	}
	p.getsAnswers = true
	return []*internalpb.RaftMessage{t.heartbeat(p)} // sent at once, so the epoch begins sooner
}

// heartbeat returns the next heartbeat for p. Its SentAt also serves as a sequence number (I4), so it increases even if
// the clock has not advanced.
func (t *Table) heartbeat(p *peer) *internalpb.RaftMessage {
	p.lastSent = max(t.now, p.lastSent+1)
	return t.message(p, &internalpb.Support{
		Boot: t.cfg.Boot, SentAt: p.lastSent, GetsAnswers: p.getsAnswers})
}

func (t *Table) message(p *peer, s *internalpb.Support) *internalpb.RaftMessage {
	return &internalpb.RaftMessage{
		FromStore: uint64(t.cfg.Store), ToStore: uint64(p.store), Support: s}
}

// setTime advances t.now and t.uptime. A gap of more than one Interval between two calls means that this process was
// paused, so t.uptime grows by at most one Interval.
func (t *Table) setTime(now int64) {
	if now > t.now {
		t.uptime += min(now-t.now, t.cfg.Interval())
		t.now = now
	}
}

// peer returns the state for a store, and adds it if necessary.
func (t *Table) peer(store proto.StoreID) *peer {
	i, found := slices.BinarySearchFunc(t.peers, store, func(p *peer, s proto.StoreID) int {
		return cmp.Compare(p.store, s)
	})
	if !found {
		t.peers = slices.Insert(t.peers, i, &peer{store: store})
	}
	return t.peers[i]
}
