package mvcc

import (
	"bytes"
	"errors"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// maxLocksBytes limits the size of one page of the response to a LocksRequest.
const maxLocksBytes = 256 << 10

func (c *Command) versions(r *vipkvpb.VersionsRequest) error {
	key := keys.Plain(c.Tenant, r.Key)
	c.initRead(KindLatest, key)
	c.run = func(e *eval) (gproto.Message, error) {
		// If Before is 0, the subtraction wraps around and the page starts at the newest version.
		return e.versions(key, min(proto.Timestamp(r.Before-1), keys.NewestVersion))
	}
	return validKey("key", r.Key)
}

// versions describes the intent of a key, and a page of its versions at or below the timestamp newest.
func (e *eval) versions(key []byte, newest proto.Timestamp) (*vipkvpb.VersionsResponse, error) {
	if err := e.checkInRange(key); err != nil {
		return nil, err
	}
	resp := &vipkvpb.VersionsResponse{}
	_, err := e.lookup(key, 0)
	if locked, ok := errors.AsType[*LockedError](err); ok {
		// Setting txnStart makes the next lookup ignore the intent.
		resp.Lock, e.txnStart, err = e.describe(locked), locked.Start, nil
	}
	if err != nil || newest == 0 {
		return resp, err
	}
	f, err := e.lookup(key, newest)
	for readBytes, prefix := 0, keys.Data(key); err == nil && f.ts != 0; f, err = e.older(prefix) {
		if resp.More = len(resp.Versions) == maxListItems || readBytes >= maxScanBytes; resp.More {
			break
		}
		v := &vipkvpb.StoredVersion{Version: uint64(f.ts), Deleted: f.kind == kindTombstone,
			ExpiresMs: f.expiry, Bytes: uint32(f.size)}
		if f.start != f.ts {
			v.Transaction = uint64(f.start)
		}
		if f.hasID {
			v.RequestId = bytes.Clone(f.id[:])
		}
		resp.Versions, readBytes = append(resp.Versions, v), readBytes+f.size
	}
	return resp, err
}

// describe converts a LockedError into the description of an intent that clients see.
func (e *eval) describe(locked *LockedError) *vipkvpb.Lock {
	lockable := func(key []byte) *vipkvpb.Lockable {
		if prefix, _, ok := splitStreamKey(key); ok {
			return &vipkvpb.Lockable{Name: streamName(prefix), Stream: true}
		}
		if key[keys.TenantLength] == byte(keys.SpaceInternal) {
			user, list, stream := parseIndexKey(key)
			return &vipkvpb.Lockable{Name: stream, Stream: true, User: user, Left: list == keys.Left}
		}
		return &vipkvpb.Lockable{Name: key[keys.TenantLength+1:]}
	}
	return &vipkvpb.Lock{Transaction: uint64(locked.Start), UntilMs: locked.UntilMillis,
		On: lockable(locked.Key), Primary: lockable(keys.FromRouting(e.Tenant, locked.Primary))}
}

// LockedKey returns the replicated key of what a Lock names.
func LockedKey(tenant proto.TenantID, l *vipkvpb.Lockable) []byte {
	switch {
	case l.User != "":
		return keys.Index(tenant, listOf(l.Left).Entry(l.User, l.Name))
	case l.Stream:
		return keys.StreamHead(tenant, l.Name)
	}
	return keys.Plain(tenant, l.Name)
}

// locks parses a request to list the tenant's intents. The resume token is a key in routing form. The index has the lowest
// keys but is listed last, because nodes of all releases must agree on the range of the first page.
func (c *Command) locks(r *vipkvpb.LocksRequest) error {
	s := span{keys.Plain(c.Tenant, nil), keys.Replicated(c.Tenant, keys.SpaceStreams+1, nil)}
	inIndex := len(r.ResumeToken) > 0 && r.ResumeToken[0] == byte(keys.SpaceInternal)
	if inIndex {
		s = span{keys.Index(c.Tenant, nil), keys.Replicated(c.Tenant, keys.SpaceInternal+1, nil)}
	}
	if len(r.ResumeToken) > 0 {
		from := keys.FromRouting(c.Tenant, r.ResumeToken)
		if len(from) > 2*MaxKeyBytes || !keys.Within(from, s.lo, s.hi) {
			return rpcerr.Invalid("resume_token", "does not belong to a list of locks")
		}
		s.lo = from
	}
	c.Spans = []Span{{Start: s.lo, End: s.hi}}
	c.run = func(e *eval) (gproto.Message, error) {
		resp, err := e.locks(s)
		if err == nil && len(resp.ResumeToken) == 0 && !inIndex && e.Users {
			resp.ResumeToken = []byte{byte(keys.SpaceInternal)}
		}
		return resp, err
	}
	return nil
}

// intentIter returns an iterator over the engine keys from lower to upper, with a timestamp filter that no version passes.
// Intents pass every filter. So the storage engine reads only the disk blocks that contain intents.
func (e *eval) intentIter(lower, upper []byte) (storage.Iter, error) {
	it, err := e.Reader.NewIter(storage.IterOptions{Lower: lower, Upper: upper,
		MinTS: uint64(keys.NewestVersion), MaxTS: uint64(keys.NewestVersion)})
	if err != nil {
		return nil, fmt.Errorf("look for intents: %w", err)
	}
	return it, nil
}

// locks returns the first intents of a span.
func (e *eval) locks(s span) (resp *vipkvpb.LocksResponse, err error) {
	if err := e.checkInRange(s.lo); err != nil {
		return nil, err
	}
	next := e.clip(s.lo, s.hi).hi
	lower, upper := keys.DataSpan(s.lo, next)
	it, err := e.intentIter(lower, upper)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	resp = &vipkvpb.LocksResponse{}
	visits, readBytes, respBytes := 0, 0, 0
	for ok := it.SeekGE(lower); ok; ok = it.NextPrefix() {
		k, v := it.Item()
		key, _, err := keys.ParseData(k)
		if err != nil {
			return nil, rpcerr.Integrity(err.Error())
		}
		if visits == maxScanVisits || readBytes >= maxScanBytes || respBytes >= maxLocksBytes {
			next = key
			break
		}
		if visits, readBytes = visits+1, readBytes+len(k)+len(v); keys.Split(k) < len(k) {
			continue // the key has a timestamp, so it is not an intent
		}
		in, err := parseIntent(v)
		if err != nil {
			return nil, err
		}
		lock := e.describe(in.lockedError(key))
		resp.Locks, respBytes = append(resp.Locks, lock), respBytes+gproto.Size(lock)
	}
	if bytes.Compare(next, s.hi) < 0 {
		resp.ResumeToken = bytes.Clone(keys.Routing(next))
	}
	return resp, nil
}
