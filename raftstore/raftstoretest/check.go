package raftstoretest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/cespare/xxhash/v2"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Writer writes numbered values, one at a time, to a few keys in turn: number i goes to key i modulo Keys. So after any
// prefix of the log, each key holds the last number that the prefix has written to it.
type Writer struct {
	Name string // the prefix of the writer's keys
	Keys uint64 // the number of keys
	// Size is the length of values in bytes, at least 8.
	Size int

	mu    sync.Mutex
	acked []bool // acked[number] is true if the write was acknowledged; number 0 is never written
	stale int    // writes that were refused because of a stale epoch
}

// Key returns the key to which a number is written.
func (w *Writer) Key(number uint64) []byte { return Key(fmt.Sprintf("%s-%03d", w.Name, number%w.Keys)) }

// value returns the value for a number: the number in 8 bytes, followed by pseudo-random bytes derived from it.
func (w *Writer) value(number uint64) []byte {
	v := make([]byte, max(w.Size, 8))
	binary.BigEndian.PutUint64(v, number)
	x := number*0x9E3779B97F4A7C15 + 1 // the seed of a xorshift generator
	for i := 8; i < len(v); i++ {      // fill with incompressible bytes
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		v[i] = byte(x)
	}
	return v
}

// isIntact reports whether v is the value of a number that belongs to the key with the given index.
func (w *Writer) isIntact(key uint64, v []byte) bool {
	number := binary.BigEndian.Uint64(v)
	return number%w.Keys == key && bytes.Equal(v, w.value(number))
}

// Write writes the next number. It retries while it is certain that the write had no effect. After an unknown outcome
// it returns the error, and the number is not written again.
func (w *Writer) Write(ctx context.Context, c *Cluster) error {
	w.mu.Lock()
	if len(w.acked) == 0 {
		w.acked = []bool{false}
	}
	number := uint64(len(w.acked))
	w.acked = append(w.acked, false)
	w.mu.Unlock()
	for {
		c.acks.RLock()
		crashes := c.acks.crashes
		c.acks.RUnlock()
		err := c.Put(ctx, w.Key(number), w.value(number))
		if err == nil {
			w.ack(c, number, crashes)
			// Let time advance: under testing/synctest, it advances only while all goroutines are blocked.
			_ = pause(ctx)
			return nil
		}
		w.countStale(err)
		if !HadNoEffect(err) || ctx.Err() != nil {
			return err
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// ack records an acknowledgement, unless a store has crashed since the write began. Crash copies the disk before it
// stops the store, so the store may still acknowledge a write that the copy lacks. crashes is the value of
// c.acks.crashes when the write began.
func (w *Writer) ack(c *Cluster, number uint64, crashes int) {
	c.acks.RLock()
	defer c.acks.RUnlock()
	if c.acks.crashes == crashes && c.acks.crashing == 0 {
		w.mu.Lock()
		w.acked[number] = true
		w.mu.Unlock()
	}
}

// Acked returns the last acknowledged number.
func (w *Writer) Acked() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := len(w.acked) - 1; i > 0; i-- {
		if w.acked[i] {
			return uint64(i)
		}
	}
	return 0
}

// WasAcked reports whether a number was acknowledged. A number that was not acknowledged may still have been written.
func (w *Writer) WasAcked(number uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return number < uint64(len(w.acked)) && w.acked[number]
}

// StartLoad runs all writers until stop is called. stop returns after their last writes.
func (c *Cluster) StartLoad(writers ...*Writer) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, w := range writers {
		wg.Add(1)
		go func() {
			defer wg.Done()
			for ctx.Err() == nil {
				if err := w.Write(ctx, c); err != nil {
					_ = pause(ctx) // do not spin on an error that persists
				}
			}
		}()
	}
	return sync.OnceFunc(func() { cancel(); wg.Wait() })
}

// CheckAcked reads every key through the leaders. It fails the test unless each holds its last acknowledged number or a
// later one.
func (c *Cluster) CheckAcked(writers ...*Writer) {
	c.T.Helper()
	for _, w := range writers {
		for k := range w.Keys {
			want := w.lastAcked(k)
			v, found := c.MustGet(w.Key(k))
			var got uint64
			if found {
				got = binary.BigEndian.Uint64(v)
			}
			if got < want {
				c.T.Fatalf("writer %s: key %d holds %d, but %d was acknowledged", w.Name, k, got, want)
			}
			if found && !w.isIntact(k, v) {
				c.T.Fatalf("writer %s: key %d holds a damaged value of %d", w.Name, k, got)
			}
		}
	}
}

// lastAcked returns the last acknowledged number that was written to the key with the given index, or 0.
func (w *Writer) lastAcked(key uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := len(w.acked) - 1; i > 0; i-- {
		if uint64(i)%w.Keys == key%w.Keys && w.acked[i] {
			return uint64(i)
		}
	}
	return 0
}

// CheckReplica returns an error if a replica has a write but lacks an earlier acknowledged write of the same writer.
func CheckReplica(r storage.Reader, d *internalpb.Descriptor, writers ...*Writer) error {
	for _, w := range writers {
		held := make([]uint64, w.Keys)
		var newest uint64
		for k := range w.Keys {
			if !Contains(d, w.Key(k)) {
				continue
			}
			v, err := r.Get(keys.Data(w.Key(k)))
			if errors.Is(err, storage.ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
			held[k] = binary.BigEndian.Uint64(v)
			if !w.isIntact(k, v) {
				return fmt.Errorf("range %d: writer %s: key %d holds a damaged value", d.RangeId, w.Name, k)
			}
			newest = max(newest, held[k])
		}
		if err := w.checkPrefix(d, held, newest); err != nil {
			return err
		}
	}
	return nil
}

// checkPrefix does the work of CheckReplica for one writer. held[k] is the number stored in key k, and newest is the
// greatest of these numbers.
func (w *Writer) checkPrefix(d *internalpb.Descriptor, held []uint64, newest uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := uint64(1); i <= newest && i < uint64(len(w.acked)); i++ {
		if w.acked[i] && held[i%w.Keys] < i && Contains(d, w.Key(i)) {
			return fmt.Errorf("range %d: writer %s: has write %d, but lacks acknowledged write %d (key holds %d)",
				d.RangeId, w.Name, newest, i, held[i%w.Keys])
		}
	}
	return nil
}

// CheckDisk checks an engine's records, which must not change meanwhile. Each range's log must have no hole after its
// truncated index, and the applied index must lie within the log. The spans of the ranges must not overlap, and all
// data must lie in one of these spans. Each range must pass CheckReplica.
func CheckDisk(r storage.Reader, writers ...*Writer) error {
	ids, err := replica.Ranges(r)
	if err != nil {
		return err
	}
	spans := replica.NewSpanTable()
	var descs []*internalpb.Descriptor
	for _, id := range ids {
		s, err := replica.ReadState(r, id)
		if err != nil {
			return err
		}
		if err := checkLog(r, id, s); err != nil {
			return fmt.Errorf("range %d: %w", id, err)
		}
		s.Desc.Start, s.Desc.End = replica.HeldSpan(s)
		if other, ok := spans.Claim(id, s.Desc.Start, s.Desc.End); !ok {
			return fmt.Errorf("ranges %d and %d overlap", id, other)
		}
		spans.Set(id, s.Desc.Start, s.Desc.End)
		if err := CheckReplica(r, s.Desc, writers...); err != nil {
			return err
		}
		descs = append(descs, s.Desc)
	}
	return checkStrays(r, descs)
}

// CheckDisk runs the package-level CheckDisk on a view of the running store's engine.
func (n *Node) CheckDisk(writers ...*Writer) error {
	view := n.Engine().NewView()
	return errors.Join(CheckDisk(view, writers...), view.Close())
}

func checkLog(r storage.Reader, id proto.RangeID, s *internalpb.RangeState) (err error) {
	t := &internalpb.TruncatedState{}
	v, err := r.Get(keys.Local(id, keys.KindTruncated))
	if err == nil {
		err = gproto.Unmarshal(v, t)
	}
	if err != nil {
		return fmt.Errorf("truncated state: %w", err)
	}
	it, err := r.NewIter(storage.IterOptions{Lower: keys.LogEntry(id, 0), Upper: keys.LogEntry(id, math.MaxUint64)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	last := t.Index
	for ok := it.SeekGE(keys.LogEntry(id, 0)); ok; ok = it.Next() {
		k, _ := it.Item()
		i, err := keys.LogIndex(k)
		if err != nil {
			return err
		}
		if i != last+1 {
			return fmt.Errorf("entry %d follows %d (truncated at %d)", i, last, t.Index)
		}
		last = i
	}
	if s.AppliedIndex < t.Index || s.AppliedIndex > last {
		return fmt.Errorf("applied index %d is outside of the log (%d, %d]", s.AppliedIndex, t.Index, last)
	}
	return nil
}

// checkStrays returns an error if r holds data outside the spans of all descriptors.
func checkStrays(r storage.Reader, descs []*internalpb.Descriptor) (err error) {
	lower, _ := keys.DataSpan(nil, nil)
	_, upper := keys.JournalSpan(nil, nil)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
next:
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, _ := it.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			key, _, err = keys.ParseJournal(k)
		}
		if err != nil {
			return err
		}
		for _, d := range descs {
			if Contains(d, key) {
				continue next
			}
		}
		return fmt.Errorf("key %q lies in no range", key)
	}
	return nil
}

// Ledger checks that all replicas of a range hold the same data at the same applied index. It records a hash of the
// data for each range and applied index that it sees.
type Ledger struct {
	mu       sync.Mutex
	hashes   map[rangeState]uint64
	compared map[proto.RangeID]bool // true once the range was seen twice at one applied index
}

// rangeState identifies the state of a range at an applied index.
type rangeState struct {
	id      proto.RangeID
	applied uint64
}

// Check compares the ranges in r with the hashes of earlier calls, and records the new ones.
func (l *Ledger) Check(r storage.Reader) error {
	ids, err := replica.Ranges(r)
	if err != nil {
		return err
	}
	for _, id := range ids {
		s, err := replica.ReadState(r, id)
		if err != nil {
			return err
		}
		if s = replica.Replicated(s); s == nil {
			continue
		}
		sum, err := hashSpan(r, s)
		if err != nil {
			return err
		}
		if err := l.note(rangeState{id, s.AppliedIndex}, sum); err != nil {
			return err
		}
	}
	return nil
}

func (l *Ledger) note(s rangeState, hash uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hashes == nil {
		l.hashes, l.compared = map[rangeState]uint64{}, map[proto.RangeID]bool{}
	}
	old, known := l.hashes[s]
	l.compared[s.id] = l.compared[s.id] || known
	if known && old != hash {
		return fmt.Errorf("range %d: the data at index %d differs from an earlier Check", s.id, s.applied)
	}
	l.hashes[s] = hash
	return nil
}

// Compared returns how many ranges Check has seen, and how many of them it was able to compare. A comparison requires
// seeing a range twice at the same applied index.
func (l *Ledger) Compared() (ranges, compared int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.compared {
		if c {
			compared++
		}
	}
	return len(l.compared), compared
}

// hashSpan returns a hash of a range's data, journal and state in r. s is a result of replica.Replicated.
func hashSpan(r storage.Reader, s *internalpb.RangeState) (sum uint64, err error) {
	state, err := gproto.MarshalOptions{Deterministic: true}.Marshal(s)
	if err != nil {
		return 0, err
	}
	h := xxhash.New()
	_, _ = h.Write(state)
	for lower, upper := range keys.EngineSpans(s.Desc.Start, s.Desc.End) {
		it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
		if err != nil {
			return 0, err
		}
		for ok := it.SeekGE(lower); ok; ok = it.Next() {
			k, v := it.Item()
			fmt.Fprintf(h, "%d %d\n", len(k), len(v))
			_, _ = h.Write(k) // a hash never fails
			_, _ = h.Write(v)
		}
		if err := it.Close(); err != nil {
			return 0, err
		}
	}
	return h.Sum64(), nil
}

// CheckReplicas waits until all replicas of every range are equal: they have applied the same index and hold the same
// data. There must be no writes meanwhile.
func (c *Cluster) CheckReplicas() {
	c.T.Helper()
	ids := map[proto.RangeID]bool{}
	for _, n := range c.nodes {
		if s := n.Store(); s != nil {
			s.Statuses(func(st *replica.Status) bool { ids[st.Range] = true; return true })
		}
	}
	for id := range ids {
		c.WaitNil(fmt.Sprintf("replicas of range %d are equal", id), func() error { return c.compare(id) })
	}
}

// compare returns an error unless all replicas of a range on running stores are equal.
func (c *Cluster) compare(id proto.RangeID) error {
	_, st := c.Leader(byID(id))
	if st == nil {
		return ErrNoLeader
	}
	var views []storage.View
	defer func() {
		for _, v := range views {
			_ = v.Close()
		}
	}()
	var states []*internalpb.RangeState
	for _, p := range st.Descriptor.Replicas {
		e := c.Node(proto.StoreID(p.StoreId)).Engine()
		if e == nil {
			continue
		}
		views = append(views, e.NewView())
		state, err := replica.ReadState(views[len(views)-1], id)
		if err != nil {
			return err
		}
		if state = replica.Replicated(state); state == nil {
			return fmt.Errorf("store %d has missed a split of range %d", p.StoreId, id)
		}
		states = append(states, state)
		if !gproto.Equal(states[0], state) {
			return fmt.Errorf("store %d has range state %v, but another store has %v",
				p.StoreId, state, states[0])
		}
	}
	var want uint64
	for i, view := range views { // hashing is slow, so it comes after the states have matched
		got, err := hashSpan(view, states[i])
		if err != nil {
			return err
		}
		if i > 0 && got != want {
			return fmt.Errorf("the replicas of range %d have different data", id)
		}
		want = got
	}
	return nil
}

// countStale counts err if it reports a stale epoch, and ignores other errors.
func (w *Writer) countStale(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isStale(err) {
		w.stale++
	}
}

// StaleEpochs returns the number of writes that were refused because of a stale epoch.
func (w *Writer) StaleEpochs() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stale
}
