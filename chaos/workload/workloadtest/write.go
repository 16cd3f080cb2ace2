package workloadtest

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// errRefused claims that a call had no effect. With the fault AppliedButFailed, the claim is false.
var errRefused = errors.New("refused")

// version is one value of a key.
type version struct {
	ts      uint64
	value   []byte
	deleted bool
	expires int64 // ms since 1970; 0: never
}

// tenant holds the data of one tenant. Cluster.mu guards its fields.
type tenant struct {
	c       *Cluster
	keys    map[string][]version // oldest first
	streams map[string][]client.Record
	members map[string]map[string]*client.Member // by stream and user
}

// mode says how a write is applied.
type mode struct {
	dryRun    bool // compute the result, but store nothing
	unchecked bool // ignore the conditions
	torn      bool // apply only the first half of the mutations
	duplicate bool // append a record even if the stream already has its id
}

// newestLocked returns the version of a key at a timestamp, or the zero version if the key does not exist then.
// With the fault Immortal it may return an expired version, even for the condition of a write.
func (t *tenant) newestLocked(key []byte, at uint64) version {
	for _, v := range slices.Backward(t.keys[string(key)]) {
		if v.ts > at {
			continue
		}
		expired := v.expires != 0 && v.expires <= millisOf(at) && !t.c.chanceLocked(t.c.faults.Immortal)
		if v.deleted || expired {
			break
		}
		return v
	}
	return version{}
}

// Put implements workload.Store.
func (t *tenant) Put(
	ctx context.Context, key, value []byte, o client.PutOptions,
) (client.Written, error) {
	x := client.Transaction{Mutations: []client.Mutation{{Key: key, Value: value, TTL: o.TTL}}}
	if o.IfAbsent || o.IfVersion != 0 {
		x.Conditions = []client.Condition{{Key: key, Version: o.IfVersion}}
	}
	return t.Commit(ctx, x)
}

// Commit implements workload.Store.
func (t *tenant) Commit(
	ctx context.Context, x client.Transaction,
) (client.Written, error) {
	return write(ctx, t.c, func(how mode) (client.Written, error) { return t.applyLocked(x, how) })
}

// write calls apply under the lock, as often and in the modes that the faults say.
func write[T any](ctx context.Context, c *Cluster, apply func(mode) (T, error)) (done T, err error) {
	f := &c.faults
	err = c.call(ctx, func() (err error) {
		lost := c.chanceLocked(f.AckedButLost)
		if c.chanceLocked(f.Late) { // if a condition does not hold by then, the write has no effect
			c.laterLocked(func() { _, _ = apply(mode{}) })
			return rpcerr.Ambiguous("not answered")
		}
		how := mode{dryRun: lost, unchecked: c.chanceLocked(f.Unchecked), torn: c.chanceLocked(f.Torn)}
		if done, err = apply(how); err != nil {
			return err
		}
		switch {
		case c.chanceLocked(f.Twice):
			c.laterLocked(func() { _, _ = apply(mode{unchecked: true, duplicate: true}) })
		case c.chanceLocked(f.LostAnswer):
			done, err = *new(T), rpcerr.Ambiguous("the answer was lost")
		case c.chanceLocked(f.AppliedButFailed):
			done, err = *new(T), errRefused
		}
		return err
	})
	return done, err
}

func (t *tenant) applyLocked(x client.Transaction, how mode) (done client.Written, err error) {
	now := t.c.nextLocked()
	for i, c := range x.Conditions {
		if v := t.newestLocked(c.Key, now); v.ts != c.Version && !how.unchecked {
			failed := &vipkvpb.ConditionFailed{Index: uint32(i), ActualVersion: v.ts}
			return done, &rpcerr.ConditionFailedError{ConditionFailed: failed}
		}
	}
	done.Version = now
	for _, a := range x.Appends {
		r := t.appendLocked(a.Stream, a.Records[0], now, how)
		for _, further := range a.Records[1:] {
			t.appendLocked(a.Stream, further, now, how)
		}
		done.Appended = append(done.Appended, client.Appended{FirstSeq: r.Seq, Version: r.Version})
	}
	if how.dryRun {
		return done, nil
	}
	if how.torn && len(x.Mutations) > 1 {
		x.Mutations = x.Mutations[:len(x.Mutations)/2]
	}
	for _, m := range x.Mutations {
		v := version{ts: now, value: bytes.Clone(m.Value), deleted: m.Delete}
		if m.TTL != 0 {
			v.expires = millisOf(now) + m.TTL.Milliseconds()
		}
		t.keys[string(m.Key)] = append(t.keys[string(m.Key)], v)
	}
	return done, nil
}

// Append implements workload.Store.
func (t *tenant) Append(
	ctx context.Context, name string, records []client.Record, _ client.AppendOptions,
) (client.Appended, error) {
	appends := []client.Append{{Stream: name, Records: records}}
	done, err := t.Commit(ctx, client.Transaction{Appends: appends})
	if err != nil {
		return client.Appended{}, err
	}
	return done.Appended[0], nil
}

// appendLocked appends r and returns it with its number. If the stream already has the id, it returns that record.
func (t *tenant) appendLocked(name string, r client.Record, now uint64, how mode) client.Record {
	if old, found := t.findLocked(name, r, how); found {
		return old
	}
	s := t.streams[name]
	r.Seq, r.Version = uint64(len(s))+1, now
	if how.dryRun {
		return r
	}
	s = append(s, r)
	if n := len(s); n > 1 && t.c.chanceLocked(t.c.faults.Swapped) {
		a, b := &s[n-2], &s[n-1]
		a.ClientID, a.Body, b.ClientID, b.Body = b.ClientID, b.Body, a.ClientID, a.Body
	}
	t.streams[name] = s
	return r
}

// findLocked returns the record that has the sender and the id of r, unless a fault hides it.
func (t *tenant) findLocked(name string, r client.Record, how mode) (_ client.Record, found bool) {
	s := t.streams[name]
	i := slices.IndexFunc(s, func(old client.Record) bool { return old.ClientID == r.ClientID && old.Sender == r.Sender })
	if i < 0 || r.ClientID == "" || how.duplicate || t.c.chanceLocked(t.c.faults.Forgetful) {
		return client.Record{}, false
	}
	return s[i], true
}

// staleAt returns an old timestamp for stale reads.
func staleAt() uint64 { return timestampOf(time.Now().Add(-staleAge)) }
