package clienttest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type kvServer struct {
	vipkvpb.UnimplementedKVServer
	*node
}

func (n *kvServer) Get(ctx context.Context, r *vipkvpb.GetRequest) (res *vipkvpb.GetResponse, err error) {
	err = n.asTenant(ctx, func(_ *store, t *tenant) error {
		res = &vipkvpb.GetResponse{}
		if item := t.keys[string(r.Key)]; item != nil {
			res.Found, res.Value, res.Version, res.ExpiresMs = true, item.Value, item.Version, item.ExpiresMs
		}
		return nil
	})
	return res, err
}

func (n *kvServer) BatchGet(ctx context.Context, r *vipkvpb.BatchGetRequest) (
	res *vipkvpb.BatchGetResponse, err error,
) {
	err = n.asTenant(ctx, func(s *store, t *tenant) error {
		res = &vipkvpb.BatchGetResponse{At: s.version}
		for _, k := range r.Keys {
			if item := t.keys[string(k)]; item != nil {
				res.Items = append(res.Items, item)
			}
		}
		return nil
	})
	return res, err
}

func (n *kvServer) Scan(ctx context.Context, r *vipkvpb.ScanRequest) (res *vipkvpb.ScanResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) error {
		res = &vipkvpb.ScanResponse{At: s.version}
		all := t.span(r.Start, r.End)
		if r.Reverse {
			slices.Reverse(all)
		}
		for _, item := range all {
			// The resume token is the last key of the previous page. Skip the items that earlier pages returned.
			returned := bytes.Compare(item.Key, r.ResumeToken) <= 0
			if r.Reverse {
				returned = bytes.Compare(item.Key, r.ResumeToken) >= 0
			}
			if len(r.ResumeToken) > 0 && returned {
				continue
			}
			if r.Limit > 0 && len(res.Items) == int(r.Limit) {
				res.ResumeToken = res.Items[len(res.Items)-1].Key
				break
			}
			res.Items = append(res.Items, item)
		}
		return nil
	})
	return res, err
}

func (n *kvServer) Put(ctx context.Context, r *vipkvpb.PutRequest) (res *vipkvpb.PutResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.PutResponse, error) {
			have := t.versionOf(r.Key)
			if (r.IfAbsent && have != 0) || (r.IfVersion != 0 && r.IfVersion != have) {
				return nil, conditionFailed(0, have)
			}
			t.put(r.Key, r.Value, s.nextTimestamp())
			return &vipkvpb.PutResponse{Version: s.version}, nil
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func (n *kvServer) Delete(ctx context.Context, r *vipkvpb.DeleteRequest) (res *vipkvpb.DeleteResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.DeleteResponse, error) {
			if have := t.versionOf(r.Key); r.IfVersion != 0 && r.IfVersion != have {
				return nil, conditionFailed(0, have)
			}
			t.delete(r.Key, s.nextTimestamp())
			return &vipkvpb.DeleteResponse{Version: s.version}, nil
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

// deleteStep is the most keys that one DeleteRange RPC deletes. It is small, so that a client needs several RPCs even
// for a few keys.
const deleteStep = 2

func (n *kvServer) DeleteRange(ctx context.Context, r *vipkvpb.DeleteRangeRequest) (*vipkvpb.DeleteRangeResponse, error) {
	res := &vipkvpb.DeleteRangeResponse{}
	return res, n.asTenant(ctx, func(s *store, t *tenant) error {
		version := s.nextTimestamp()
		if r.At == 0 || r.At >= version {
			return rpcerr.Invalid("at", "must be a timestamp of the past")
		}
		for _, item := range t.span(r.Start, r.End) {
			if res.Deleted == deleteStep {
				res.ResumeKey = item.Key
				break
			}
			if item.Version <= r.At {
				t.delete(item.Key, version)
				res.Deleted++
			}
		}
		return nil
	})
}

func (n *kvServer) Begin(ctx context.Context, _ *vipkvpb.BeginRequest) (*vipkvpb.BeginResponse, error) {
	res := &vipkvpb.BeginResponse{}
	return res, n.asTenant(ctx, func(s *store, _ *tenant) error {
		res.At = s.nextTimestamp()
		return nil
	})
}

func (n *kvServer) Add(ctx context.Context, r *vipkvpb.AddRequest) (*vipkvpb.NumberResponse, error) {
	return updateNumber(ctx, n, r, r.Key, func(was int64) int64 { return was + r.By })
}

func (n *kvServer) SetMax(ctx context.Context, r *vipkvpb.SetMaxRequest) (*vipkvpb.NumberResponse, error) {
	return updateNumber(ctx, n, r, r.Key, func(was int64) int64 { return max(was, r.Value) })
}

// updateNumber implements Add and SetMax. It applies change to the number in key.
func updateNumber(
	ctx context.Context, n *kvServer, r writeWithID, key []byte, change func(int64) int64,
) (res *vipkvpb.NumberResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.NumberResponse, error) {
			was, err := t.number(key)
			if err != nil {
				return nil, err
			}
			result := change(was)
			t.put(key, strconv.AppendInt(nil, result, 10), s.nextTimestamp())
			return &vipkvpb.NumberResponse{Value: result, Version: s.version}, nil
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func (n *kvServer) Locate(ctx context.Context, _ *vipkvpb.LocateRequest) (res *vipkvpb.LocateResponse, err error) {
	err = n.asTenant(ctx, func(s *store, _ *tenant) error {
		res = &vipkvpb.LocateResponse{NowMs: s.nowMs(), Ranges: []*vipkvpb.RangeRoute{{
			RangeId: rangeID, EpochVersion: 1, LeaderEndpoint: n.c.addrs[n.c.mu.leader],
			ReplicaEndpoints: n.c.addrs,
		}}}
		return nil
	})
	return res, err
}

type streamsServer struct {
	vipkvpb.UnimplementedStreamsServer
	*node
}

func (n *streamsServer) Append(ctx context.Context, r *vipkvpb.AppendRequest) (res *vipkvpb.AppendResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.AppendResponse, error) {
			return appendRecords(s, t, r)
		})
		if dup {
			res.Duplicate = true
		}
		return err
	})
	return res, err
}

func (n *streamsServer) Read(ctx context.Context, r *vipkvpb.ReadRequest) (res *vipkvpb.ReadResponse, err error) {
	err = n.asTenant(ctx, func(_ *store, t *tenant) error {
		st := t.streams[string(r.Stream)]
		res = &vipkvpb.ReadResponse{Head: st.head()}
		if st == nil {
			return nil
		}
		if !r.Reverse && r.AfterSeq > 0 && r.AfterSeq < st.floor-1 {
			return belowFloor(st.floor)
		}
		res.Records, res.More = st.page(r, 0)
		return nil
	})
	return res, err
}

// page returns the records that a read selects, as far as their versions are above changedAfter.
func (s *stream) page(r *vipkvpb.ReadRequest, changedAfter uint64) (page []*vipkvpb.Record, more bool) {
	for _, rec := range s.records[s.floor-1:] {
		if rec.Seq > r.AfterSeq && (r.BeforeSeq == 0 || rec.Seq < r.BeforeSeq) && rec.Version > changedAfter {
			page = append(page, rec)
		}
	}
	if r.Reverse {
		slices.Reverse(page)
	}
	return cutPage(page, cmp.Or(r.Limit, 100), r.MaxBytes)
}

// cutPage returns the first items, up to a number and a size. It returns at least one, and maxBytes may be 0.
func cutPage[T gproto.Message](items []T, limit, maxBytes uint32) (page []T, more bool) {
	size := 0
	for i, item := range items {
		if size += gproto.Size(item); i == int(limit) || i > 0 && size > pageBytes(maxBytes) {
			return items[:i], true
		}
	}
	return items, false
}

// pageBytes returns the size of a page's items. It leaves room for the rest of the answer, which clients accept up to 4 MiB.
func pageBytes(maxBytes uint32) int { return int(min(cmp.Or(maxBytes, 3<<20), 3<<20)) }

func (n *streamsServer) Truncate(ctx context.Context, r *vipkvpb.TruncateRequest) (
	res *vipkvpb.TruncateResponse, err error,
) {
	err = n.asTenant(ctx, func(s *store, t *tenant) error {
		st := t.streams[string(r.Stream)]
		if st == nil {
			return status.Error(codes.NotFound, "no such stream")
		}
		if floor := min(r.BeforeSeq, uint64(len(st.records)+1)); floor > st.floor {
			st.floor, st.changedAt = floor, s.nextTimestamp()
			t.changes.add(st, &vipkvpb.Change{Kind: kindTruncate, Key: r.Stream, Version: s.version, FloorSeq: floor})
		}
		res = &vipkvpb.TruncateResponse{FloorSeq: st.floor}
		return nil
	})
	return res, err
}

func (n *streamsServer) Head(ctx context.Context, r *vipkvpb.HeadRequest) (res *vipkvpb.HeadResponse, err error) {
	err = n.asTenant(ctx, func(_ *store, t *tenant) error {
		res = t.streams[string(r.Stream)].head()
		return nil
	})
	return res, err
}

func (n *streamsServer) List(
	ctx context.Context, r *vipkvpb.ListRequest,
) (*vipkvpb.ListResponse, error) {
	res := &vipkvpb.ListResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		for _, name := range slices.Sorted(maps.Keys(t.streams)) {
			if !strings.HasPrefix(name, string(r.Prefix)) || name <= string(r.After) || name < string(r.Start) ||
				len(r.End) > 0 && name >= string(r.End) {
				continue
			}
			if res.More = len(res.Streams) == cmp.Or(int(r.Limit), 100); res.More {
				break
			}
			res.Streams = append(res.Streams,
				&vipkvpb.NamedHead{Stream: []byte(name), Head: t.streams[name].head()})
		}
		return nil
	})
}

func (n *streamsServer) BatchAppend(ctx context.Context, r *vipkvpb.BatchAppendRequest) (*vipkvpb.BatchAppendResponse, error) {
	n.c.mu.Lock()
	after := n.c.mu.afterAppend
	n.c.mu.Unlock()
	res := &vipkvpb.BatchAppendResponse{}
	for _, a := range r.Appends {
		a = gproto.CloneOf(a)
		a.RequestId = r.RequestId
		appended, err := n.Append(ctx, a)
		if after != nil {
			err = cmp.Or(after(string(a.Stream)), err)
		}
		outcome := &vipkvpb.AppendOutcome{Appended: appended}
		var refusal rpcerr.Error
		if errors.As(err, &refusal) {
			outcome = &vipkvpb.AppendOutcome{Error: refusal.Detail()}
		} else if err != nil {
			return nil, err
		}
		res.Outcomes = append(res.Outcomes, outcome)
	}
	return res, nil
}

func (n *streamsServer) BatchHead(ctx context.Context, r *vipkvpb.BatchHeadRequest) (*vipkvpb.BatchHeadResponse, error) {
	res := &vipkvpb.BatchHeadResponse{}
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		for _, name := range r.Streams {
			res.Heads = append(res.Heads, t.streams[string(name)].head())
		}
		return nil
	})
}
