package mvcc

import (
	"strconv"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// numberBytes is the maximum length of an int64 in decimal notation.
const numberBytes = len("-9223372036854775808")

// numberChange describes an Add or SetMax on a key whose value is a decimal integer. A key without a value counts as 0.
type numberChange struct {
	key    []byte
	id     **vipkvpb.RequestId
	digest []byte
	// change returns the new number. ok is false if it does not fit into 64 bits.
	change func(was int64) (next int64, ok bool)
	// isSetMax is true for a SetMax. Its request id is recorded even if the number stays the same; see eval.number.
	isSetMax bool
	// ttlMs, if not 0, is the time to live for a key that has none. If renew is true, it also replaces an existing one.
	ttlMs int64
	renew bool
}

func numberDigest(op byte, key []byte, operand int64) []byte {
	d := newDigester(op)
	d.bytes(key)
	d.number(uint64(operand))
	return d.sum()
}

// adding returns the function for numberChange.change that implements an Add.
func adding(by int64) func(int64) (int64, bool) {
	return func(was int64) (next int64, ok bool) {
		next = was + by
		return next, (next >= was) == (by >= 0)
	}
}

// raising returns the function for numberChange.change that implements a SetMax.
func raising(to int64) func(int64) (int64, bool) {
	return func(was int64) (next int64, ok bool) { return max(was, to), true }
}

func (c *Command) add(r *vipkvpb.AddRequest) error {
	return c.number(&numberChange{key: r.Key, id: &r.RequestId,
		digest: numberDigest('a', r.Key, r.By), change: adding(r.By)})
}

func (c *Command) addExpiring(r *vipkvpb.AddExpiringRequest) error {
	if r.TtlMs <= 0 || r.TtlMs > maxTTLMillis {
		return rpcerr.Invalid("ttl_ms", "must be between 1 ms and 100 years")
	}
	op := byte('t')
	if r.Renew {
		op = 'r'
	}
	d := newDigester(op)
	d.bytes(r.Key)
	d.number(uint64(r.By))
	d.number(uint64(r.TtlMs))
	return c.number(&numberChange{key: r.Key, id: &r.RequestId,
		digest: d.sum(), change: adding(r.By), ttlMs: r.TtlMs, renew: r.Renew})
}

func (c *Command) setMax(r *vipkvpb.SetMaxRequest) error {
	return c.number(&numberChange{key: r.Key, id: &r.RequestId,
		digest: numberDigest('m', r.Key, r.Value), change: raising(r.Value), isSetMax: true})
}

func (c *Command) number(n *numberChange) error {
	if err := validKey("key", n.key); err != nil {
		return err
	}
	if err := validRequestID(*n.id); err != nil {
		return err
	}
	c.initWrite(c.Message, n.id, keys.Plain(c.Tenant, n.key))
	c.AddsData, c.Window = true, c.Spans[0].Start
	c.Price = len(n.key) + numberBytes + versionOverhead
	c.run = func(e *eval) (gproto.Message, error) { return e.number(n) }
	return nil
}

// number applies n to its key. If an earlier attempt of the request applied it, number returns that attempt's result.
//
// If the number stays the same, nothing is written, except by a SetMax with a request id. Its id must be recorded.
// Otherwise a delayed copy of the request could raise the number after another write has lowered it. An Add with a
// time to live is always written, for the same reason.
func (e *eval) number(n *numberChange) (*vipkvpb.NumberResponse, error) {
	key := keys.Plain(e.Tenant, n.key)
	ch := change{mutations: []*vipkvpb.Mutation{{Key: n.key}}, id: *n.id}
	ts, err := e.findDuplicate(&ch, n.digest)
	if err != nil {
		return nil, err
	}
	last, err := e.lookup(key, ts)
	if err != nil {
		return nil, err
	}
	resp := &vipkvpb.NumberResponse{Duplicate: ts != 0}
	exists := resp.Duplicate || last.exists(e.Now.Physical())
	if exists {
		if resp.Value, err = e.numberIn(key, &last); err != nil {
			return nil, err
		}
		resp.Version = uint64(last.ts)
	}
	next, ok := n.change(resp.Value)
	switch {
	case resp.Duplicate || next == resp.Value && n.ttlMs == 0 && (!n.isSetMax || *n.id == nil):
		return resp, nil
	case !ok:
		return nil, errOverflow()
	}
	h := header{kind: kindPut, start: e.Now}
	if exists {
		h.expiry = last.expiry
	}
	if n.ttlMs != 0 && (h.expiry == 0 || n.renew) {
		h.expiry = e.Now.Physical() + n.ttlMs
	}
	if *n.id != nil {
		h.hasID, h.id = true, reqid.ID((*n.id).Id)
	}
	resp.Value, resp.Version = next, uint64(e.Now)
	return resp, e.write(key, &last, &h, n.digest, strconv.AppendInt(nil, next, 10))
}

// numberIn returns the number in a version of a key.
func (e *eval) numberIn(key []byte, f *foundVersion) (int64, error) {
	_, value, err := e.open(&f.header, key, f.rest)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil || len(value) > numberBytes { // the price of a Commit assumes short values
		return 0, errNotNumber("the value of the key is not a whole number")
	}
	return n, nil
}

// numberAfter returns the value and the expiry of a key after m, which is an Add or SetMax mutation. last is the key's
// newest version.
func (e *eval) numberAfter(
	m *vipkvpb.Mutation, key []byte, last *foundVersion,
) (value []byte, expiry int64, err error) {
	was, change := int64(0), adding(m.GetAdd())
	if to, ok := m.Number.(*vipkvpb.Mutation_SetMax); ok {
		change = raising(to.SetMax)
	}
	if last.exists(e.Now.Physical()) {
		if was, err = e.numberIn(key, last); err != nil {
			return nil, 0, err
		}
		expiry = last.expiry
	}
	next, ok := change(was)
	if !ok {
		return nil, 0, errOverflow()
	}
	return strconv.AppendInt(nil, next, 10), expiry, nil
}

func errOverflow() error { return errNotNumber("the result does not fit into 64 bits") }

func errNotNumber(reason string) error {
	return &rpcerr.NotNumberError{NotNumber: &vipkvpb.NotNumber{Reason: reason}}
}
