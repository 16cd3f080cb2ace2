package client

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Item is a key with its value.
type Item struct {
	Key     []byte
	Value   []byte
	Version uint64    // the commit timestamp
	Expires time.Time // zero: never
}

// Written is the outcome of a write.
type Written struct {
	Version   uint64 // the commit timestamp
	Duplicate bool   // an earlier attempt had executed the request
	// Appended has the outcome of each append of a Commit or Txn, in their order.
	Appended []Appended
}

// PutOptions of a Put.
type PutOptions struct {
	TTL       time.Duration // 0: for ever; in whole milliseconds
	IfAbsent  bool          // write only if the key does not exist
	IfVersion uint64        // write only if the key has this version; 0: no condition
	RequestID RequestID     // zero: a new one
}

// DeleteOptions of a Delete.
type DeleteOptions struct {
	IfVersion uint64    // delete only if the key has this version; 0: no condition
	RequestID RequestID // zero: a new one
}

// Condition of a Transaction: the key's newest version must be Version. 0: the key must not exist.
type Condition struct {
	Key     []byte
	Version uint64
}

// Unchanged is a condition of a Transaction: no key in [Start, End) was written or deleted after Since, the timestamp
// of a Scan. An empty End is the end of all keys.
type Unchanged struct {
	Start, End []byte
	Since      uint64
}

// Mutation of a Transaction: a put, or a delete.
type Mutation struct {
	Key    []byte
	Value  []byte
	TTL    time.Duration // 0: for ever; in whole milliseconds
	Delete bool
}

// NumberChange is a mutation of a Transaction that adds N to the number in a key, or with SetMax raises the number to
// N, as Client.Add and Client.SetMax do. It needs no read, so other changes of the key do not make it fail.
type NumberChange struct {
	Key    []byte
	N      int64
	SetMax bool
}

// Transaction is a set of conditions, mutations and appends. Commit makes all changes atomically if all conditions
// hold.
type Transaction struct {
	Conditions []Condition
	Unchanged  []Unchanged    // at most 1,000
	Mutations  []Mutation     // no key twice; at most 100,000 and 16 MiB, of which 4 MiB keys
	Numbers    []NumberChange // they count as mutations
	Appends    []Append       // no stream twice; at most 128, with 10,000 records together
	RequestID  RequestID      // zero: a new one
}

// Get returns the newest value of key, or ErrNotFound.
func (c *Client) Get(ctx context.Context, key []byte) (Item, error) {
	return c.GetAt(ctx, key, 0)
}

// GetAt returns the value that key had at a timestamp. 0: now.
func (c *Client) GetAt(ctx context.Context, key []byte, at uint64) (Item, error) {
	var res *vipkvpb.GetResponse
	req := &vipkvpb.GetRequest{Key: key, At: at}
	err := c.do(ctx, call{name: "get", key: routeOfKey(key),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Get(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return Item{}, err
	}
	if !res.Found {
		return Item{}, ErrNotFound
	}
	return Item{Key: key, Value: res.Value, Version: res.Version, Expires: fromMillis(res.ExpiresMs)}, nil
}

// BatchGet returns the items of those keys that exist, in the order of keys. It accepts at most 1,000 keys. All are
// read at one timestamp, which is returned: at, or the current one if at is 0.
func (c *Client) BatchGet(ctx context.Context, keys [][]byte, at uint64) ([]Item, uint64, error) {
	if len(keys) == 0 {
		return nil, at, nil
	}
	var res *vipkvpb.BatchGetResponse
	req := &vipkvpb.BatchGetRequest{Keys: keys, At: at, Follower: c.follower}
	err := c.do(ctx, call{name: "batch get", key: routeOfKey(keys[0]),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).BatchGet(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return nil, 0, err
	}
	return items(res.Items), res.At, nil
}

// Put sets key to value.
func (c *Client) Put(ctx context.Context, key, value []byte, o PutOptions) (Written, error) {
	ttl, err := millis(o.TTL)
	if err != nil {
		return Written{}, err
	}
	var res *vipkvpb.PutResponse
	req := &vipkvpb.PutRequest{
		Key: key, Value: value, TtlMs: ttl, IfAbsent: o.IfAbsent, IfVersion: o.IfVersion,
		RequestId: requestID(o.RequestID),
	}
	err = c.do(ctx, call{name: "put", key: routeOfKey(key), writes: true, sent: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Put(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return Written{}, err
	}
	return c.clock.written(res), nil
}

// Delete removes key. It also succeeds if the key does not exist, unless o.IfVersion is set.
func (c *Client) Delete(ctx context.Context, key []byte, o DeleteOptions) (Written, error) {
	var res *vipkvpb.DeleteResponse
	id := requestID(o.RequestID)
	req := &vipkvpb.DeleteRequest{Key: key, IfVersion: o.IfVersion, RequestId: id}
	err := c.do(ctx, call{name: "delete", key: routeOfKey(key), writes: true, sent: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Delete(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return Written{}, err
	}
	return c.clock.written(res), nil
}

// NumberOptions of an Add or SetMax.
type NumberOptions struct {
	RequestID RequestID // zero: a new one
}

// Add adds by to the value of key, which must be a whole number in decimal digits, and returns the result. A key that
// does not exist counts as 0.
func (c *Client) Add(
	ctx context.Context, key []byte, by int64, o NumberOptions,
) (int64, Written, error) {
	req := &vipkvpb.AddRequest{Key: key, By: by, RequestId: requestID(o.RequestID)}
	return c.number(ctx, "add", key, req, func(ctx context.Context, kv vipkvpb.KVClient,
		opts ...grpc.CallOption) (*vipkvpb.NumberResponse, error) {
		return kv.Add(ctx, req, opts...)
	})
}

// SetMax raises the value of key to n, if it is smaller, and returns the value. Otherwise it is like Add.
func (c *Client) SetMax(
	ctx context.Context, key []byte, n int64, o NumberOptions,
) (int64, Written, error) {
	req := &vipkvpb.SetMaxRequest{Key: key, Value: n, RequestId: requestID(o.RequestID)}
	return c.number(ctx, "set max", key, req, func(ctx context.Context, kv vipkvpb.KVClient,
		opts ...grpc.CallOption) (*vipkvpb.NumberResponse, error) {
		return kv.SetMax(ctx, req, opts...)
	})
}

func (c *Client) number(
	ctx context.Context, name string, key []byte, req identified,
	send func(context.Context, vipkvpb.KVClient, ...grpc.CallOption) (*vipkvpb.NumberResponse, error),
) (int64, Written, error) {
	var res *vipkvpb.NumberResponse
	err := c.do(ctx, call{name: name, key: routeOfKey(key), writes: true, sent: req,
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = send(ctx, vipkvpb.NewKVClient(conn), opts...)
			return err
		}})
	if err != nil {
		return 0, Written{}, err
	}
	return res.Value, c.clock.written(res), nil
}

// Commit executes t as a whole or not at all.
//
// If a stream already contains records with the client ids of t's append, nothing is written. Commit then succeeds with
// Written.Duplicate set if an earlier attempt with the same request id was executed, or if t has no mutations and the
// records of all its appends are already stored. Otherwise the error is a *rpcerr.StreamConflictError, whose
// DuplicateSeq is the sequence number of the first of these stored records.
func (c *Client) Commit(ctx context.Context, t Transaction) (Written, error) {
	req := &vipkvpb.CommitRequest{RequestId: requestID(t.RequestID)}
	for _, x := range t.Conditions {
		req.Conditions = append(req.Conditions, &vipkvpb.Condition{Key: x.Key, Version: x.Version})
	}
	for _, u := range t.Unchanged {
		req.Unchanged = append(req.Unchanged,
			&vipkvpb.Unchanged{Start: u.Start, End: u.End, Since: u.Since})
	}
	for _, m := range t.Mutations {
		ttl, err := millis(m.TTL)
		if err != nil {
			return Written{}, err
		}
		req.Mutations = append(req.Mutations,
			&vipkvpb.Mutation{Key: m.Key, Value: m.Value, TtlMs: ttl, Delete: m.Delete})
	}
	for _, n := range t.Numbers {
		m := &vipkvpb.Mutation{Key: n.Key, Number: &vipkvpb.Mutation_Add{Add: n.N}}
		if n.SetMax {
			m.Number = &vipkvpb.Mutation_SetMax{SetMax: n.N}
		}
		req.Mutations = append(req.Mutations, m)
	}
	for _, a := range t.Appends {
		req.Appends = append(req.Appends, a.request())
	}
	var route []byte
	switch {
	case len(req.Mutations) > 0:
		route = routeOfKey(req.Mutations[0].Key)
	case len(t.Appends) > 0:
		route = routeOfStream(t.Appends[0].Stream)
	case len(t.Conditions) > 0:
		route = routeOfKey(t.Conditions[0].Key)
	case len(t.Unchanged) > 0:
		route = routeOfKey(t.Unchanged[0].Start)
	}
	var res *vipkvpb.CommitResponse
	err := c.do(ctx, call{name: "commit", key: route, writes: true, sent: req, extra: t.extraTime(),
		invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
			res, err = vipkvpb.NewKVClient(conn).Commit(ctx, req, opts...)
			return err
		}})
	if err != nil {
		return Written{}, err
	}
	w := c.clock.written(res)
	for _, a := range res.Appended {
		w.Appended = append(w.Appended, appended(a))
	}
	return w, nil
}

// extraTime returns the time that a large Commit gets in addition (see Options.Timeout). An attempt that times out is
// aborted, and the next one starts from the beginning.
func (t *Transaction) extraTime() time.Duration {
	bytes := 0
	for _, m := range t.Mutations {
		bytes += len(m.Key) + len(m.Value)
	}
	return time.Duration(bytes>>20+(len(t.Mutations)+len(t.Numbers))>>12) * time.Second
}

// ScanOptions of a Scan. The zero value reads all keys forward.
type ScanOptions struct {
	Start       []byte // inclusive; empty: from the first key
	End         []byte // exclusive; empty: to the last key
	Reverse     bool
	Limit       int    // items in all; 0: no limit
	PageItems   int    // items per page; 0: 1,000; at most 10,000
	PageBytes   int    // bytes per page; 0: 4 MiB, which is also the maximum
	At          uint64 // timestamp of the read, for all pages; 0: now
	KeysOnly    bool
	ResumeToken []byte // from the previous page; it contains the read's timestamp
}

// ScanPage is one page of a Scan.
type ScanPage struct {
	Items       []Item
	ResumeToken []byte // empty: no more
	At          uint64 // timestamp of the read
}

// Scan reads the keys of a span in order, page by page, all at one timestamp. It ends after the first error.
func (c *Client) Scan(ctx context.Context, o ScanOptions) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		left := o.Limit
		o := o
		for {
			if o.Limit > 0 {
				o.Limit = left
			}
			page, err := c.ScanPage(ctx, o)
			if err != nil {
				yield(Item{}, err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			left -= len(page.Items)
			if len(page.ResumeToken) == 0 || (o.Limit > 0 && left <= 0) {
				return
			}
			o.ResumeToken = page.ResumeToken
		}
	}
}

// ScanPage reads one page of at most PageItems items, and at most Limit. To read the next page, set ResumeToken.
func (c *Client) ScanPage(ctx context.Context, o ScanOptions) (ScanPage, error) {
	if o.Limit < 0 || o.PageItems < 0 || o.PageBytes < 0 {
		return ScanPage{}, rpcerr.Invalid("limit", "is negative")
	}
	limit := o.PageItems
	if limit == 0 {
		limit = 1000
	}
	if o.Limit > 0 {
		limit = min(limit, o.Limit)
	}
	req := &vipkvpb.ScanRequest{
		Start: o.Start, End: o.End, Reverse: o.Reverse, Limit: uint32(limit), MaxBytes: uint32(o.PageBytes),
		ResumeToken: o.ResumeToken, At: o.At, KeysOnly: o.KeysOnly, Follower: c.follower,
	}
	op := call{name: "scan", key: routeOfKey(o.Start)}
	if c.follower == nil && (o.Reverse || len(o.ResumeToken) > 0) {
		op.key = nil // only the server knows the next key
	}
	var res *vipkvpb.ScanResponse
	op.invoke = func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
		res, err = vipkvpb.NewKVClient(conn).Scan(ctx, req, opts...)
		return err
	}
	if err := c.do(ctx, op); err != nil {
		return ScanPage{}, err
	}
	return ScanPage{Items: items(res.Items), ResumeToken: res.ResumeToken, At: res.At}, nil
}

// PrefixEnd returns the end of the span of all keys with a prefix, or nil if the span has no end.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xFF {
			end := append([]byte(nil), prefix[:i+1]...)
			end[i]++
			return end
		}
	}
	return nil
}

func items(pb []*vipkvpb.Item) []Item {
	out := make([]Item, len(pb))
	for i, x := range pb {
		out[i] = Item{Key: x.Key, Value: x.Value, Version: x.Version, Expires: fromMillis(x.ExpiresMs)}
	}
	return out
}

func fromMillis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

func millis(ttl time.Duration) (int64, error) {
	if ttl < 0 || ttl%time.Millisecond != 0 {
		return 0, rpcerr.Invalid("ttl", "is not a positive number of whole milliseconds")
	}
	return ttl.Milliseconds(), nil
}

// wholeMs rounds a duration up to milliseconds, so that a short one does not become 0, which has a special meaning in
// requests.
func wholeMs(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }
