// Package routetest provides a fake route.Ranges, for testing a Router and code that uses one.
package routetest

import (
	"bytes"
	"context"
	"sync"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Ranges implements route.Ranges. Lookup answers from Locations, and Execute calls Run.
type Ranges struct {
	sync.Mutex // guards all fields while commands run

	Locations []*internalpb.RangeLocation // all ranges, in key order
	Lookups   int                         // the number of calls of Lookup
	// Run is called by each Execute. If it returns an error, Execute returns that error.
	Run func(store proto.StoreID, cmd *mvcc.Command) error
	// Answer is the response of Execute if Run succeeds. If it is nil, Execute returns an empty
	// response.
	Answer *mvcc.Response
	Asked  []proto.StoreID // the store of each Execute, in order
	IDs    [][]byte        // the request id of each Put passed to Execute, in order
}

// Lookup implements route.Ranges.
func (f *Ranges) Lookup(
	_ context.Context, key []byte, limit int,
) (out []*internalpb.RangeLocation, err error) {
	f.Lock()
	defer f.Unlock()
	f.Lookups++
	for _, r := range f.Locations {
		if len(out) < limit && (len(r.Desc.End) == 0 || bytes.Compare(key, r.Desc.End) < 0) {
			out = append(out, r)
		}
	}
	return out, nil
}

// Execute implements route.Ranges.
func (f *Ranges) Execute(
	_ context.Context, s proto.StoreID, cmd *mvcc.Command,
) (*mvcc.Response, error) {
	f.Lock()
	defer f.Unlock()
	f.Asked = append(f.Asked, s)
	if put, ok := cmd.Message.(*vipkvpb.PutRequest); ok {
		f.IDs = append(f.IDs, put.GetRequestId().GetId())
	}
	if err := f.Run(s, cmd); err != nil {
		return nil, err
	}
	if f.Answer != nil {
		return f.Answer, nil
	}
	return &mvcc.Response{}, nil
}

// Endpoint implements route.Ranges.
func (f *Ranges) Endpoint(proto.StoreID) string { return "" }

// Range returns a range with replicas on the stores 1 to 3. version is the range's Epoch.Version, and leader is the id
// of the leader's store.
func Range(id uint64, start, end string, version, leader uint64) *internalpb.RangeLocation {
	d := &internalpb.Descriptor{RangeId: id, Start: []byte(start), End: []byte(end),
		Epoch: &internalpb.Epoch{Version: version, Conf: 1}}
	for s := uint64(1); s <= 3; s++ {
		d.Replicas = append(d.Replicas, &internalpb.Replica{StoreId: s, ReplicaId: s})
	}
	return &internalpb.RangeLocation{Desc: d, LeaderStore: leader}
}
