package mvcc_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const testTenant = proto.TenantID(7)

// baseMillis is the first time of the tests' timestamp oracle.
const baseMillis = 1_800_000_000_000

// cluster is a store split into ranges, with its own timestamp oracle. It counts every range's bytes by deltas.
type cluster struct {
	store   *txntest.Store
	splits  [][]byte // sorted; the first range starts at the empty key
	bytes   []int64  // by range
	now     proto.Timestamp
	drawn   uint64
	steps   int          // commands evaluated
	opened  int          // values decrypted
	deleted []storage.Op // range deletes

	windows map[string]*mvcc.Window // by stream; a third of them is dropped before each use

	lifecycle   bool // the gates Watches, Lifecycle and Users are open
	beforeUsers bool // but not Users
	corrections bool // the gate Corrections is open
	keys        keyring

	requests reqid.Window
	past     map[string]*internalpb.Past // by the start of the range
}

func newCluster() *cluster {
	return &cluster{store: txntest.NewStore(), bytes: []int64{0}, now: proto.MakeTimestamp(baseMillis, 0),
		windows: map[string]*mvcc.Window{}, past: map[string]*internalpb.Past{},
		requests: reqid.WindowWithin(reqid.HistoryMillis)}
}

// countingSealer counts the values that it opens.
type countingSealer struct {
	*keyring
	opened *int
}

func (s countingSealer) Open(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	*s.opened++
	return s.keyring.Open(dst, m, envelope)
}

func (c *cluster) safePoint(n int) proto.Timestamp {
	start, _ := c.span(n)
	return proto.Timestamp(c.past[string(start)].GetSafePoint())
}

func (c *cluster) tick(millis int64) proto.Timestamp {
	c.now = proto.MakeTimestamp(c.now.Physical()+millis, c.now.Logical()+1)
	return c.now
}

func (c *cluster) draw(b []byte) {
	for i := range b {
		c.drawn++
		b[i] = byte(c.drawn * 167)
	}
}

func (c *cluster) span(n int) (start, end []byte) {
	if n > 0 {
		start = c.splits[n-1]
	}
	if n < len(c.splits) {
		end = c.splits[n]
	}
	return start, end
}

// split splits a range at a key where SplitPoint allows it, and recounts both sides.
func (c *cluster) split(key []byte) bool {
	view := c.store.NewView()
	at, err := mvcc.SplitPoint(view, key)
	if err != nil {
		panic(err)
	}
	if at == nil {
		return false
	}
	n := sort.Search(len(c.splits), func(i int) bool { return bytes.Compare(c.splits[i], at) >= 0 })
	if n < len(c.splits) && bytes.Equal(c.splits[n], at) {
		return false
	}
	start, _ := c.span(n)
	c.past[string(at)] = c.past[string(start)]
	c.splits = append(c.splits[:n], append([][]byte{at}, c.splits[n:]...)...)
	left := c.store.Bytes(c.span(n))
	right := c.store.Bytes(c.span(n + 1))
	if left+right != c.bytes[n] {
		panic(fmt.Sprintf("range %d: %d bytes by deltas, %d by counting", n, c.bytes[n], left+right))
	}
	c.bytes = append(c.bytes[:n], append([]int64{left, right}, c.bytes[n+1:]...)...)
	return true
}

func (c *cluster) find(r mvcc.Route) int {
	if r.Before {
		return sort.Search(len(c.splits), func(i int) bool { return bytes.Compare(c.splits[i], r.Key) >= 0 })
	}
	return sort.Search(len(c.splits), func(i int) bool { return bytes.Compare(c.splits[i], r.Key) > 0 })
}

// eval carries out a command on range n at a timestamp. It checks that the writes lie in the range and applies them.
func (c *cluster) eval(n int, ts proto.Timestamp, req *mvcc.Request) (*mvcc.Response, error) {
	c.steps++
	start, end := c.span(n)
	view := c.store.NewView()
	env := &mvcc.Env{
		Reader: view, Sealer: countingSealer{&c.keys, &c.opened}, Tenant: req.Tenant, Now: ts, Draw: c.draw,
		Start: start, End: end, SafePoint: safepoint.Of(c.past[string(start)], req.Tenant), RequestWindow: c.requests,
		StreamPast: c.lifecycle, Lifecycle: c.lifecycle, Users: c.lifecycle && !c.beforeUsers, Corrections: c.corrections,
	}
	cmd, err := mvcc.Parse(*req)
	if err != nil {
		return nil, err
	}
	if stream := string(cmd.Window); stream != "" {
		if c.windows[stream] == nil || c.steps%3 == 0 {
			c.windows[stream] = &mvcc.Window{}
		}
		env.Window = c.windows[stream]
	}
	res, err := mvcc.Evaluate(env, cmd)
	if err != nil {
		return nil, err
	}
	return res.Response, c.apply(n, res)
}

func (c *cluster) apply(n int, res *mvcc.Result) error {
	start, end := c.span(n)
	lower, upper := keys.DataSpan(start, end)
	for op := range res.Batch.Ops {
		if keys.Compare(op.Key, lower) < 0 || keys.Compare(op.Key, upper) >= 0 ||
			(op.Kind == storage.OpDeleteRange && keys.Compare(op.Value, upper) > 0) {
			return fmt.Errorf("the batch writes %x outside of its range", op.Key)
		}
		if key, _, _ := keys.ParseData(op.Key); op.Kind == storage.OpSet {
			if _, err := mvcc.KindOf(key); err != nil {
				return fmt.Errorf("the batch writes %q, which is not in the table of kinds.go", key)
			}
		}
		if op.Kind == storage.OpDeleteRange {
			c.deleted = append(c.deleted, storage.Op{Key: bytes.Clone(op.Key), Value: bytes.Clone(op.Value)})
		}
	}
	if err := c.store.Apply(res.Batch); err != nil {
		return err
	}
	c.bytes[n] += res.DeltaBytes
	if have := c.store.Bytes(start, end); have != c.bytes[n] {
		return fmt.Errorf("range %d: %d bytes by deltas, %d by counting", n, c.bytes[n], have)
	}
	return nil
}

// do routes one command and carries it out at a fresh timestamp.
func (c *cluster) do(req *mvcc.Request) (*mvcc.Response, error) {
	req.Tenant = testTenant
	return c.eval(c.find(routeOf(req)), c.tick(1), req)
}

func (c *cluster) step(cmd mvcc.Step) (*mvcc.Response, error) {
	scan, _ := cmd.Request.Message.(*vipkvpb.ScanRequest)
	ts := proto.Timestamp(scan.GetAt())
	if ts == 0 {
		ts = c.tick(1)
	}
	return c.eval(c.find(cmd.Route), ts, &cmd.Request)
}

// plan is the interface of ScanPlan, ReadPlan, TruncatePlan and ListPlan.
type plan interface {
	Next() (mvcc.Step, bool)
	Answer(*mvcc.Response) error
}

// run drives a plan; between its steps it calls between.
func (c *cluster) run(p plan, between func()) error {
	for {
		cmd, ok := p.Next()
		if !ok {
			return nil
		}
		resp, err := c.step(cmd)
		if err != nil {
			return err
		}
		if err := p.Answer(resp); err != nil {
			return err
		}
		if between != nil {
			between()
		}
	}
}

func requestID(n uint64, issued int64) *vipkvpb.RequestId {
	var random [reqid.Length]byte
	binary.BigEndian.PutUint64(random[8:], n)
	id := reqid.New(issued, random)
	return &vipkvpb.RequestId{Id: id[:]}
}

func issued(id *vipkvpb.RequestId) int64 { return reqid.ID(id.Id).Millis() }

func put(key, value string) *vipkvpb.PutRequest {
	return &vipkvpb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

func (c *cluster) put(r *vipkvpb.PutRequest) (*vipkvpb.PutResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.PutResponse](resp), err
}

func (c *cluster) delete(r *vipkvpb.DeleteRequest) (*vipkvpb.DeleteResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.DeleteResponse](resp), err
}

func (c *cluster) commit(r *vipkvpb.CommitRequest) (*vipkvpb.CommitResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.CommitResponse](resp), err
}

func (c *cluster) get(key string, at uint64) (*vipkvpb.GetResponse, error) {
	r := &vipkvpb.GetRequest{Key: []byte(key), At: at}
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.GetResponse](resp), err
}

func (c *cluster) append(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.AppendResponse](resp), err
}

func (c *cluster) head(stream string) (*vipkvpb.HeadResponse, error) {
	r := &vipkvpb.HeadRequest{Stream: []byte(stream)}
	resp, err := c.do(&mvcc.Request{Message: r})
	return mvcc.AnswerOf[*vipkvpb.HeadResponse](resp), err
}

// amend sends a Replace or Redact to the range of its record.
func (c *cluster) amend(stream string, seq uint64, req *mvcc.Request) (*mvcc.Response, error) {
	req.Tenant = testTenant
	key := keys.StreamRecord(testTenant, []byte(stream), seq)
	return c.eval(c.find(mvcc.Route{Key: key}), c.tick(1), req)
}

func (c *cluster) replace(r *vipkvpb.ReplaceRequest) (*vipkvpb.ReplaceResponse, error) {
	resp, err := c.amend(string(r.Stream), r.Seq, &mvcc.Request{
		Message: r})
	return mvcc.AnswerOf[*vipkvpb.ReplaceResponse](resp), err
}

func (c *cluster) redact(r *vipkvpb.RedactRequest) (*vipkvpb.RedactResponse, error) {
	resp, err := c.amend(string(r.Stream), r.Seq, &mvcc.Request{
		Message: r})
	return mvcc.AnswerOf[*vipkvpb.RedactResponse](resp), err
}

func (c *cluster) list(r *vipkvpb.ListRequest) (*vipkvpb.ListResponse, error) {
	p, err := mvcc.NewListPlan(testTenant, r)
	if err != nil {
		return nil, err
	}
	if err := c.run(p, nil); err != nil {
		return nil, err
	}
	return p.Response(), nil
}

func (c *cluster) scan(r *vipkvpb.ScanRequest) (*vipkvpb.ScanResponse, error) {
	p, err := mvcc.NewScanPlan(testTenant, r)
	if err != nil {
		return nil, err
	}
	if err := c.run(p, nil); err != nil {
		return nil, err
	}
	return p.Response(), nil
}

func (c *cluster) read(r *vipkvpb.ReadRequest, between func()) (*vipkvpb.ReadResponse, error) {
	p, err := mvcc.NewReadPlan(testTenant, r)
	if err != nil {
		return nil, err
	}
	if err := c.run(p, between); err != nil {
		return nil, err
	}
	return p.Response(), nil
}

func (c *cluster) truncate(r *vipkvpb.TruncateRequest) (*vipkvpb.TruncateResponse, error) {
	p, err := mvcc.NewTruncatePlan(testTenant, r)
	if err != nil {
		return nil, err
	}
	if err := c.run(p, nil); err != nil {
		return nil, err
	}
	return p.Response(), nil
}

func isA[E rpcerr.Error](err error) bool {
	var e E
	return errors.As(err, &e)
}

func isAs[E rpcerr.Error](err error, e *E) bool { return errors.As(err, e) }

// routeOf returns the route of a request, or none if the request is not valid.
func routeOf(req *mvcc.Request) mvcc.Route {
	if cmd, err := mvcc.Parse(*req); err == nil {
		return cmd.Route
	}
	return mvcc.Route{}
}

func evaluate(env *mvcc.Env, req *mvcc.Request) (*mvcc.Result, error) {
	cmd, err := mvcc.Parse(*req)
	if err != nil {
		return nil, err
	}
	return mvcc.Evaluate(env, cmd)
}
