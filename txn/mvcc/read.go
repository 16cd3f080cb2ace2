package mvcc

import (
	"bytes"
	"cmp"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// foundVersion is a stored version.
type foundVersion struct {
	header
	ts   proto.Timestamp // timestamp of the version; 0 if no version was found
	rest []byte          // the bytes after the header; valid until the iterator moves
	size int             // of the stored value
}

// exists reports whether the version is a value that has not expired at the given time.
func (f *foundVersion) exists(millis int64) bool {
	return f.ts != 0 && f.kind != kindTombstone && (f.expiry == 0 || f.expiry > millis)
}

// lookup finds the newest version of a key at or below the timestamp at (0: the newest of all) and leaves the iterator
// on it. It fails with a *LockedError if the reader meets an intent that it may not ignore.
//
// The storage engine keeps deleted intents until a compaction, and a contended key has thousands. Calling Next on the
// key's current intent would step over all of them, so lookup seeks instead. Seeking to the intent of a key that has
// none is just as slow, so lookup records such a key in e.noIntent and does not repeat the seek.
func (e *eval) lookup(key []byte, at proto.Timestamp) (foundVersion, error) {
	it, err := e.iter()
	if err != nil {
		return foundVersion{}, err
	}
	newest := at
	if at == 0 {
		newest = keys.NewestVersion
	}
	noIntent := e.noIntent != nil && bytes.Equal(key, e.noIntent[1:len(e.noIntent)-1]) // before target overwrites it
	target := keys.AppendSuffix(keys.AppendData(e.seekRoom[:0], key, nil), newest)
	prefix := target[:keys.Split(target)]
	from := prefix
	if noIntent {
		from = target
	}
	e.noIntent = prefix // reset below if the key has an intent
	for ok := it.SeekPrefixGE(from); ok; ok = it.SeekPrefixGE(target) {
		k, v := it.Item()
		if len(k) == len(prefix) { // no timestamp: an intent
			e.noIntent = nil
			if err := e.checkIntent(key, v, at); err != nil {
				return foundVersion{}, err
			}
			continue
		}
		f, err := parseItem(k, v)
		if err != nil {
			return foundVersion{}, err
		}
		if f.ts <= newest {
			return f, nil
		}
	}
	return foundVersion{}, nil
}

// parseItem parses the engine key and the value of a stored version.
func parseItem(k, v []byte) (foundVersion, error) {
	_, ts, err := keys.ParseData(k)
	if err != nil {
		return foundVersion{}, rpcerr.Integrity(err.Error())
	}
	return parseStored(ts, v)
}

func parseStored(ts proto.Timestamp, v []byte) (f foundVersion, err error) {
	f.ts, f.size = ts, len(v)
	f.header, f.rest, err = parseVersion(v)
	return f, err
}

func (e *eval) get(r *vipkvpb.GetRequest) (*vipkvpb.GetResponse, error) {
	key := keys.Plain(e.Tenant, r.Key)
	if err := e.checkInRange(key); err != nil {
		return nil, err
	}
	readTime, at := cmp.Or(proto.Timestamp(r.At), e.Now), proto.Timestamp(0)
	if e.getsNewest = r.At == 0 && r.Follower == nil; !e.getsNewest {
		at = readTime
	}
	f, err := e.lookup(key, at)
	if err != nil {
		return nil, err
	}
	// Check expiry as of IntentCutoff, not at a later time. The read may have ignored the intent of a transaction that
	// replaced this version after IntentCutoff, before the version expired.
	if e.IntentCutoff != 0 {
		readTime = max(e.IntentCutoff, f.ts)
	}
	if f.expiry != 0 && readTime == 0 {
		return nil, ErrNeedTimestamp
	}
	resp := &vipkvpb.GetResponse{}
	if r.Follower != nil {
		resp.At = uint64(readTime)
	}
	if !f.exists(readTime.Physical()) {
		return resp, nil
	}
	_, value, err := e.open(&f.header, key, f.rest)
	if err != nil {
		return nil, err
	}
	resp.Found, resp.Value, resp.Version, resp.ExpiresMs = true, value, uint64(f.ts), f.expiry
	return resp, nil
}

func (e *eval) batchGet(r *vipkvpb.BatchGetRequest) (*vipkvpb.BatchGetResponse, error) {
	resp := &vipkvpb.BatchGetResponse{At: uint64(e.Now)}
	size := 0
	for _, userKey := range r.Keys {
		key := keys.Plain(e.Tenant, userKey)
		if err := e.checkInRange(key); err != nil {
			return nil, err
		}
		f, err := e.lookup(key, e.Now)
		if err != nil {
			return nil, err
		}
		if !f.exists(e.Now.Physical()) {
			continue
		}
		item, err := e.item(userKey, key, &f, false)
		if err != nil {
			return nil, err
		}
		if size += itemBytes(item); size > MaxPageBytes {
			return nil, rpcerr.TooLarge("answer of a BatchGet", size, MaxPageBytes)
		}
		resp.Items = append(resp.Items, item)
	}
	return resp, nil
}

// item converts a live version into an item of a response. userKey is the client's key, and key is the replicated key.
func (e *eval) item(userKey, key []byte, f *foundVersion, keyOnly bool) (*vipkvpb.Item, error) {
	userKey = append(e.alloc(len(userKey)), userKey...)
	item := &vipkvpb.Item{Key: userKey, Version: uint64(f.ts), ExpiresMs: f.expiry}
	if keyOnly {
		return item, nil
	}
	var err error
	_, item.Value, err = e.open(&f.header, key, f.rest)
	return item, err
}

func itemBytes(i *vipkvpb.Item) int { return len(i.Key) + len(i.Value) }
