package workloadtest

import (
	"context"
	"errors"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// errRefused reports a failure without effect.
var errRefused = errors.New("refused")

// version is one value of a key.
type version struct {
	ts      uint64
	value   []byte
	deleted bool
	expires int64 // milliseconds; 0: never
}

type stream struct {
	records []client.Record
	ids     map[string]uint64 // record number by client id
}

// tenant holds the data of one tenant. Cluster.mu guards its fields.
type tenant struct {
	c       *Cluster
	name    string
	keys    map[string][]version // oldest first
	streams map[string]*stream
}

// write calls do under the lock, in the manner that the faults require.
func (t *tenant) write(ctx context.Context, do func(how manner) error) error {
	c := t.c
	c.mu.Lock()
	f := c.faults
	c.mu.Unlock()
	c.travel()
	defer c.travel()
	if err := ctx.Err(); err != nil {
		return err
	}
	switch {
	case c.hit(f.Refused):
		return errRefused
	case c.hit(f.Lost):
		return t.locked(do, manner{dry: true})
	case c.hit(f.Late):
		// if a condition does not hold by then, the write has no effect
		c.later(func() { _ = do(manner{}) })
		return rpcerr.Ambiguous("not answered")
	}
	how := manner{unchecked: c.hit(f.Unchecked), torn: c.hit(f.Torn)}
	err := t.locked(do, how)
	if err != nil {
		return err
	}
	if c.hit(f.Twice) {
		c.later(func() { _ = do(manner{unchecked: true, again: true}) })
	}
	switch {
	case c.hit(f.LostAnswer):
		return rpcerr.Ambiguous("the answer was lost")
	case c.hit(f.Denied):
		return errRefused
	}
	return nil
}

// manner says how a write is applied.
type manner struct {
	dry       bool // not at all
	unchecked bool // regardless of its conditions
	torn      bool // only its first part
	again     bool // even if its id exists already
}

func (t *tenant) locked(do func(manner) error, how manner) error {
	t.c.mu.Lock()
	defer t.c.mu.Unlock()
	return do(how)
}

func (t *tenant) newestLocked(key []byte, at uint64) (version, bool) {
	versions := t.keys[string(key)]
	for i := len(versions) - 1; i >= 0; i-- {
		v := versions[i]
		if v.ts > at {
			continue
		}
		expired := v.expires != 0 && v.expires <= millisOf(at) && !t.c.hitLocked(t.c.faults.Immortal)
		return v, !v.deleted && !expired
	}
	return version{}, false
}

// holdsLocked checks condition number index of a transaction: at the timestamp now, key must have the version want.
func (t *tenant) holdsLocked(index int, key []byte, want, now uint64) error {
	v, ok := t.newestLocked(key, now)
	if !ok {
		v.ts = 0
	}
	if v.ts == want {
		return nil
	}
	return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
		Index: uint32(index), ActualVersion: v.ts}}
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
) (done client.Written, err error) {
	err = t.write(ctx, func(how manner) error {
		now := t.c.nextLocked()
		for i, c := range x.Conditions {
			if err := t.holdsLocked(i, c.Key, c.Version, now); err != nil && !how.unchecked {
				return err
			}
		}
		done = client.Written{Version: now}
		for _, a := range x.Appends {
			done.Appended = append(done.Appended, t.appendLocked(a.Stream, a.Records, now, how))
		}
		if how.dry {
			return nil
		}
		mutations := x.Mutations
		if how.torn && len(mutations) > 1 {
			mutations = mutations[:len(mutations)/2]
		}
		for _, m := range mutations {
			v := version{ts: now, value: append([]byte(nil), m.Value...), deleted: m.Delete}
			if m.TTL != 0 {
				v.expires = millisOf(now) + m.TTL.Milliseconds()
			}
			t.keys[string(m.Key)] = append(t.keys[string(m.Key)], v)
		}
		return nil
	})
	if err != nil {
		return client.Written{}, err
	}
	return done, nil
}

// Append implements workload.Store.
func (t *tenant) Append(
	ctx context.Context, name string, records []client.Record, _ client.AppendOptions,
) (done client.Appended, err error) {
	err = t.write(ctx, func(how manner) error {
		done = t.appendLocked(name, records, t.c.nextLocked(), how)
		return nil
	})
	if err != nil {
		return client.Appended{}, err
	}
	return done, nil
}

func (t *tenant) appendLocked(name string, records []client.Record, now uint64, how manner) (done client.Appended) {
	s := t.streams[name]
	if s == nil {
		s = &stream{ids: map[string]uint64{}}
		t.streams[name] = s
	}
	for _, r := range records {
		seq := s.ids[r.ClientID]
		if seq != 0 && !how.again && !t.c.hitLocked(t.c.faults.Forgetful) {
			done = client.Appended{FirstSeq: seq, LastSeq: seq, Duplicate: true,
				Version: s.records[seq-1].Version}
			continue
		}
		r.Seq, r.Version = uint64(len(s.records))+1, now
		done = client.Appended{FirstSeq: r.Seq, LastSeq: r.Seq, Version: now}
		if how.dry {
			continue
		}
		s.ids[r.ClientID] = r.Seq
		s.records = append(s.records, r)
		if n := len(s.records); n > 1 && t.c.hitLocked(t.c.faults.Swapped) {
			a, b := &s.records[n-2], &s.records[n-1]
			a.ClientID, a.Body, b.ClientID, b.Body = b.ClientID, b.Body, a.ClientID, a.Body
		}
	}
	return done
}

// staleAt returns an old timestamp for stale reads.
func staleAt() uint64 {
	return uint64(time.Now().Add(-staleBack).UnixMilli()) << proto.TimestampLogicalBits
}
