package authz

import (
	"bytes"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// HideLock removes the name of a lock's primary key or stream, unless the policy permits reading it (I6). A nil policy
// hides nothing.
func (p *Policy) HideLock(lock *vipkvpb.Lock) {
	if p != nil && lock.GetPrimary() != nil && !p.permitted[read].contains(lock.Primary.Name) {
		lock.Primary = &vipkvpb.Lockable{Stream: lock.Primary.Stream}
	}
}

// HideWaits returns the waits of a deadlock without the keys that the policy does not permit to read (I6). The first
// wait is the caller's own, and stays. A nil policy hides nothing.
func (p *Policy) HideWaits(cycle []*vipkvpb.LockWait) []*vipkvpb.LockWait {
	if p == nil {
		return cycle
	}
	out := make([]*vipkvpb.LockWait, len(cycle))
	for i, w := range cycle {
		if out[i] = w; i > 0 && !p.permitted[read].contains(w.Key) {
			out[i] = &vipkvpb.LockWait{Owner: w.Owner}
		}
	}
	return out
}

// HideConsumers returns the consumers whose cursors the policy permits to read, without the targets that it does not
// permit to watch (I6). It modifies the list. A nil policy hides nothing.
func (p *Policy) HideConsumers(list []*vipkvpb.Consumer) []*vipkvpb.Consumer {
	if p == nil {
		return list
	}
	list = slices.DeleteFunc(list, func(c *vipkvpb.Consumer) bool { return !p.permitted[read].contains(c.Cursor) })
	for _, consumer := range list {
		c := checker{policy: p}
		if c.watch(consumer.Target); c.refused != "" {
			consumer.Target = nil
		}
	}
	return list
}

// HideBounds answers a Locate with the help of locate, without revealing names that the policy does not permit to read
// (I6). A nil policy hides nothing.
//
// Ranges are split at stored keys, so their bounds are data. A bound inside a gap of unreadable names moves to the end
// of that gap, which the role itself defines. The request's bounds move to the edges of their gaps too. Otherwise a
// caller could find a hidden bound by binary search. Routes stay exact for readable names. For other names they may
// point to the wrong node, which then forwards the call.
func (p *Policy) HideBounds(
	req *vipkvpb.LocateRequest, locate func(*vipkvpb.LocateRequest) ([]*vipkvpb.RangeRoute, error),
) ([]*vipkvpb.RangeRoute, error) {
	if p == nil || len(req.End) > 0 && bytes.Compare(req.Start, req.End) > 0 { // locate refuses such a request
		return locate(req)
	}
	readable := p.readableRoutingKeys()
	widened := &vipkvpb.LocateRequest{Start: readable.gapStart(req.Start), Limit: req.Limit}
	if len(req.End) > 0 {
		widened.End = readable.gapEnd(req.End)
	}
	routes, err := locate(widened)
	var out []*vipkvpb.RangeRoute
	for _, r := range routes {
		if len(r.Start) > 0 {
			if r.Start = readable.gapEnd(r.Start); r.Start == nil {
				continue
			}
		}
		if len(r.End) > 0 {
			r.End = readable.gapEnd(r.End)
		}
		if len(r.End) == 0 || bytes.Compare(r.Start, r.End) < 0 {
			out = append(out, r)
		}
	}
	return out, err
}

// readableRoutingKeys returns the routing keys (see package keys) of the readable keys and streams.
func (p *Policy) readableRoutingKeys() (set intervals) {
	names := p.permitted[read]
	for _, space := range []byte{byte(keys.SpacePlain), byte(keys.SpaceStreams)} {
		for _, name := range names {
			bound := append([]byte{space}, name...)
			if space == byte(keys.SpaceStreams) {
				bound = keys.AppendStream([]byte{space}, name)
				bound = bound[:len(bound)-2] // without the terminator
			}
			set = append(set, string(bound))
		}
		if len(names)%2 == 1 {
			set = append(set, string([]byte{space + 1}))
		}
	}
	return set
}

// gapStart returns name if it is in the set, and otherwise the start of the gap that contains it.
func (s intervals) gapStart(name []byte) []byte {
	switch i := s.rank(name); {
	case i%2 == 1:
		return name
	case i > 0:
		return []byte(s[i-1])
	}
	return nil
}

// gapEnd returns name if it is in the set, and otherwise the end of the gap that contains it; nil if the gap has no end.
func (s intervals) gapEnd(name []byte) []byte {
	switch i := s.rank(name); {
	case i%2 == 1:
		return name
	case i < len(s):
		return []byte(s[i])
	}
	return nil
}
