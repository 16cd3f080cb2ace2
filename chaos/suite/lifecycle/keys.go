package lifecycle

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// The model knows the keys in [keysStart, keysEnd). Cursors and ballast lie outside.
const (
	keysStart, keysEnd = "k/", "k0"
	keyCount           = 12 // few, so that actions meet
	countersFrom       = 8  // keys from this one on mostly hold numbers
)

func keyName(i int) string { return fmt.Sprintf("%s%02d", keysStart, i) }

func (s *sequence) drawKey() string { return keyName(s.rand.IntN(keyCount)) }

// drawKeys draws up to n different keys, at least one.
func (s *sequence) drawKeys(n int) (keys []string) {
	for _, i := range s.rand.Perm(keyCount)[:1+s.rand.IntN(n)] {
		keys = append(keys, keyName(i))
	}
	return keys
}

// drawSpan draws an interval of keys that is not empty.
func (s *sequence) drawSpan() (start, end string) {
	first := s.rand.IntN(keyCount)
	return keyName(first), keyName(first + 1 + s.rand.IntN(keyCount-first))
}

// drawValue draws a new value or body. Some are long enough to be compressed.
func (s *sequence) drawValue() []byte {
	if s.oneIn(30) {
		return []byte(s.unique("long") + strings.Repeat(".", 600))
	}
	return []byte(s.unique("v"))
}

// drawTTL draws a time to live: mostly none, or one that ends within the sequence, or one that outlasts it.
func (s *sequence) drawTTL() time.Duration {
	return pick(s, 0, 0, 0, 0, s.between(time.Second, 2*history).Truncate(time.Millisecond), 24*time.Hour)
}

func (s *sequence) drawMutation(key string) client.Mutation {
	m := client.Mutation{Key: []byte(key), Value: s.drawValue(), TTL: s.drawTTL()}
	if key >= keyName(countersFrom) {
		m.Value = strconv.AppendInt(nil, s.rand.Int64N(100), 10)
	}
	return m
}

// drawCondition draws a condition that mostly holds.
func (s *sequence) drawCondition(t *tenant, key string) client.Condition {
	it, _ := pick(s, t.state, t.state, t.state, t.at(pick(s, s.marks...))).get(key, s.marks[len(s.marks)-1])
	return client.Condition{Key: []byte(key), Version: it.version}
}

// write calls send, which must carry out tx, and judges the answer. If the write has succeeded, it joins the model.
func (s *sequence) write(t *tenant, tx client.Transaction, send func() (client.Written, error)) bool {
	s.logf("%v %s", t, describe(tx))
	before := s.now()
	w, err := send()
	if err != nil { // a key may have expired during the call
		return s.expect(err, slices.Concat(t.outcomes(tx, before), t.outcomes(tx, s.now()))...)
	}
	s.remember(t)
	s.expect(nil, t.outcomes(tx, w.Version)...)
	if w.Version <= before {
		s.failf("the write has the version %d, but began after %d", w.Version, before)
	}
	for _, m := range tx.Mutations {
		if m.Delete {
			t.remove(string(m.Key), w.Version, w.Version)
		} else {
			t.put(string(m.Key), item{string(m.Value), w.Version, s.expiry(t, m, window{before, w.Version})})
		}
	}
	for _, n := range tx.Numbers {
		t.put(string(n.Key), t.counted(n, w.Version))
	}
	for i, a := range tx.Appends {
		s.appended(t, a, w.Appended[i])
	}
	s.settle(t, w.Version)
	return true
}

// settle ends a write whose version is known. The moments before and after it become marks.
func (s *sequence) settle(t *tenant, version uint64) {
	t.settle(version)
	s.marks = append(s.marks, version-1, version)
}

// expiry returns when a written value expires. Its time to live counts from some moment of the call.
func (s *sequence) expiry(t *tenant, m client.Mutation, call window) int64 {
	if m.TTL == 0 {
		return 0
	}
	stored, err := t.client.Versions(s.ctx, m.Key, call.last+1)
	s.must(err)
	if len(stored.Versions) == 0 || stored.Versions[0].Version != call.last { // its transaction has not yet unlocked it
		it, err := t.client.GetAt(s.ctx, m.Key, call.last)
		s.must(err)
		return s.checkExpiry(unixMs(it.Expires), m.TTL, call)
	}
	return s.checkExpiry(stored.Versions[0].ExpiresMs, m.TTL, call)
}

func (s *sequence) checkExpiry(expiresMs int64, ttl time.Duration, call window) int64 {
	if from := expiresMs - ttl.Milliseconds(); from < millis(call.first) || from > millis(call.last) {
		s.failf("a time to live of %v counts from %d, outside the call (%d to %d)", ttl, from, millis(call.first), millis(call.last))
	}
	return expiresMs
}

// describe returns a write as text for the log.
func describe(tx client.Transaction) string {
	var parts []string
	for _, c := range tx.Conditions {
		parts = append(parts, fmt.Sprintf("if %s has version %d", c.Key, c.Version))
	}
	for _, u := range tx.Unchanged {
		parts = append(parts, fmt.Sprintf("if [%s, %s) is as at %d", u.Start, u.End, u.Since))
	}
	for _, m := range tx.Mutations {
		if m.Delete {
			parts = append(parts, fmt.Sprintf("delete %s", m.Key))
		} else {
			parts = append(parts, fmt.Sprintf("%s = %.12s, ttl %v", m.Key, m.Value, m.TTL))
		}
	}
	for _, n := range tx.Numbers {
		parts = append(parts, fmt.Sprintf("%s by %d (as a maximum: %t)", n.Key, n.N, n.SetMax))
	}
	for _, a := range tx.Appends {
		text := fmt.Sprintf("%d records to %s, from %.12s (client id %q)", len(a.Records), a.Stream, a.Records[0].Body, a.Records[0].ClientID)
		if a.ExpectLastSeq != nil {
			text += fmt.Sprintf(" after %d", *a.ExpectLastSeq)
		}
		if a.ExpectEpoch != nil {
			text += fmt.Sprintf(" in epoch %x", a.ExpectEpoch)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

func (s *sequence) put() bool {
	t, key := s.drawActive(), s.drawKey()
	m := s.drawMutation(key)
	tx, o := client.Transaction{Mutations: []client.Mutation{m}}, client.PutOptions{TTL: m.TTL}
	if s.oneIn(3) {
		c := s.drawCondition(t, key)
		tx.Conditions, o.IfVersion, o.IfAbsent = []client.Condition{c}, c.Version, c.Version == 0
	}
	return s.write(t, tx, func() (client.Written, error) { return t.client.Put(s.ctx, m.Key, m.Value, o) })
}

func (s *sequence) deleteKey() bool {
	t, key := s.drawActive(), s.drawKey()
	tx, o := client.Transaction{Mutations: []client.Mutation{{Key: []byte(key), Delete: true}}}, client.DeleteOptions{}
	if c := s.drawCondition(t, key); c.Version != 0 && s.oneIn(2) {
		tx.Conditions, o.IfVersion = []client.Condition{c}, c.Version
	}
	return s.write(t, tx, func() (client.Written, error) { return t.client.Delete(s.ctx, []byte(key), o) })
}

func (s *sequence) drawNumberChange(key string) client.NumberChange {
	return client.NumberChange{Key: []byte(key), N: pick[int64](s, -7, 1, 2, 50), SetMax: s.oneIn(3)}
}

// drawCounter draws a key that mostly holds a number.
func (s *sequence) drawCounter() string {
	return keyName(countersFrom - 1 + s.rand.IntN(keyCount-countersFrom+1))
}

func (s *sequence) count() bool {
	t, c := s.drawActive(), s.drawNumberChange(s.drawCounter())
	call := t.client.Add
	if c.SetMax {
		call = t.client.SetMax
	}
	var n int64
	ok := s.write(t, client.Transaction{Numbers: []client.NumberChange{c}}, func() (w client.Written, err error) {
		n, w, err = call(s.ctx, c.Key, c.N, client.NumberOptions{})
		return w, err
	})
	if ok {
		equal(s, "the new number", strconv.FormatInt(n, 10), t.keys[string(c.Key)].value)
	}
	return ok
}

func (s *sequence) countExpiring() bool {
	t, key := s.drawActive(), s.drawCounter()
	c := client.NumberChange{Key: []byte(key), N: 1}
	o := client.NumberOptions{TTL: s.between(time.Second, history).Truncate(time.Millisecond), RenewTTL: s.oneIn(2)}
	s.logf("%v %s, ttl %v, renew %t", t, key, o.TTL, o.RenewTTL)
	tx, before := client.Transaction{Numbers: []client.NumberChange{c}}, s.now()
	n, w, err := t.client.Add(s.ctx, c.Key, c.N, o)
	if err != nil {
		return s.expect(err, t.outcomes(tx, before)...)
	}
	s.remember(t)
	s.expect(nil, t.outcomes(tx, w.Version)...)
	it := t.counted(c, w.Version)
	if it.expiresMs == 0 || o.RenewTTL {
		it.expiresMs = millis(w.Version) + o.TTL.Milliseconds()
	}
	equal(s, "the new number", strconv.FormatInt(n, 10), it.value)
	t.put(key, it)
	s.settle(t, w.Version)
	return true
}

// drawRecent draws a mark that is well within the tenant's history.
func (s *sequence) drawRecent(t *tenant) uint64 {
	newest := s.marks[len(s.marks)-1]
	return pick(s, s.marksIn(window{max(t.past[0].from, t.since, minus(newest, history/3)), newest})...)
}

func (s *sequence) deleteRange() bool {
	t := s.drawActive()
	start, end := s.drawSpan()
	at := pick(s, s.now(), s.drawRecent(t))
	s.logf("%v [%s, %s) as at %d", t, start, end, at)
	s.outwaitExpiry(t)
	d, err := t.client.DeleteRange(s.ctx, []byte(start), []byte(end), client.DeleteRangeOptions{At: at})
	s.must(err)
	after := s.now()
	keys := filter(t.scan(start, end, after), func(key string) bool { return t.keys[key].version <= at })
	for _, key := range keys {
		t.remove(key, 0, after)
	}
	if t.settle(after); d.Keys > uint64(len(keys)) { // it may count too few
		s.failf("%d keys were deleted, want %v", d.Keys, keys)
	}
	return len(keys) > 0
}

// outwaitExpiry waits until no key of a tenant is about to expire. It precedes calls whose timestamp stays unknown.
func (s *sequence) outwaitExpiry(t *tenant) {
	const margin = 3 * time.Second
	for now := s.now(); len(t.scan(keysStart, keysEnd, now)) != len(t.scan(keysStart, keysEnd, minus(now, -margin))); now = s.now() {
		time.Sleep(margin)
	}
}

func (s *sequence) commit() bool {
	t := s.drawActive()
	var tx client.Transaction
	for _, key := range s.drawKeys(4) {
		switch {
		case s.oneIn(5):
			tx.Mutations = append(tx.Mutations, client.Mutation{Key: []byte(key), Delete: true})
		case key >= keyName(countersFrom) && s.oneIn(2):
			tx.Numbers = append(tx.Numbers, s.drawNumberChange(key))
		default:
			tx.Mutations = append(tx.Mutations, s.drawMutation(key))
		}
	}
	if s.oneIn(2) {
		if tx.Appends = s.drawAppends(t, 2); s.oneIn(3) {
			tx.Mutations, tx.Numbers = nil, nil
		}
	}
	if s.oneIn(3) {
		tx.Conditions = []client.Condition{s.drawCondition(t, s.drawKey())}
	}
	if s.oneIn(5) {
		start, end := s.drawSpan()
		tx.Unchanged = []client.Unchanged{{Start: []byte(start), End: []byte(end), Since: s.drawRecent(t)}}
	}
	return s.write(t, tx, func() (client.Written, error) { return t.client.Commit(s.ctx, tx) })
}

// transact runs a transaction of the SDK that locks a key, reads it, and writes others.
func (s *sequence) transact() bool {
	t, read := s.drawActive(), []byte(s.drawKey())
	var writes client.Transaction
	for _, key := range s.drawKeys(3) {
		writes.Mutations = append(writes.Mutations, s.drawMutation(key))
	}
	var items []client.Item
	var at uint64
	locks := [][]byte{read}
	for i := 0; len(writes.Mutations) > 1 && i < 8; i++ { // so many locks become a turn
		locks = append(locks, append(slices.Clip(read), byte(i)))
	}
	s.write(t, writes, func() (client.Written, error) {
		return t.client.TxnWith(s.ctx, client.TxnOptions{Lock: locks}, func(tx *client.Tx) (err error) {
			if items, err = tx.BatchGet(s.ctx, [][]byte{read}); err != nil {
				return err
			}
			for _, m := range writes.Mutations {
				tx.Write(m)
			}
			at, err = tx.Timestamp(s.ctx)
			return err
		})
	})
	s.judgeItems(t, items, []string{string(read)}, at)
	s.await(patience, "the end of all locks", func() error {
		var locked []string
		for lock, err := range t.client.Locks(s.ctx) {
			s.must(err)
			locked = append(locked, string(lock.On.Name))
		}
		return unless(len(locked) == 0, locked)
	})
	return true
}
