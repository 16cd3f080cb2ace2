package mvcc_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// plainModel is the simple model of plain keys: all versions of each key, oldest first.
type plainModel map[string][]modelVersion

type modelVersion struct {
	ts      uint64
	deleted bool
	value   string
	expires int64
}

func (m plainModel) at(key string, ts proto.Timestamp) (modelVersion, bool) {
	versions := m[key]
	for i := len(versions) - 1; i >= 0; i-- {
		if v := versions[i]; v.ts <= uint64(ts) {
			return v, !v.deleted && (v.expires == 0 || v.expires > ts.Physical())
		}
	}
	return modelVersion{}, false
}

func (m plainModel) version(key string, ts proto.Timestamp) uint64 {
	if v, ok := m.at(key, ts); ok {
		return v.ts
	}
	return 0
}

// scan returns the expected items of a scan.
func (m plainModel) scan(r *vipkvpb.ScanRequest, ts proto.Timestamp) []string {
	var names []string
	for name := range m {
		inside := name >= string(r.Start) && (len(r.End) == 0 || name < string(r.End))
		if _, ok := m.at(name, ts); ok && inside {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if r.Reverse {
		slices.Reverse(names)
	}
	var out []string
	for _, name := range names {
		v, _ := m.at(name, ts)
		out = append(out, fmt.Sprintf("%q=%q@%d", name, v.value, v.ts))
	}
	return out
}

func show(items []*vipkvpb.Item) []string {
	var out []string
	for _, i := range items {
		out = append(out, fmt.Sprintf("%q=%q@%d", i.Key, i.Value, i.Version))
	}
	return out
}

var keyGen = rapid.SampledFrom([]string{"a", "a\x00", "a\x00\x09", "b", "b\xff", "c", "c\x00\x01", "d", "ddd"})

// plainRun is a rapid state machine: the cluster, its model, and the requests sent so far.
type plainRun struct {
	c     *cluster
	m     plainModel
	ids   uint64
	past  []pastCommit
	reads []proto.Timestamp
}

type pastCommit struct {
	req     *vipkvpb.CommitRequest
	version uint64
}

func (p *plainRun) commit(t *rapid.T) {
	req := &vipkvpb.CommitRequest{}
	for _, key := range rapid.SliceOfNDistinct(keyGen, 1, 3, rapid.ID).Draw(t, "keys") {
		mut := &vipkvpb.Mutation{Key: []byte(key), Delete: rapid.IntRange(0, 3).Draw(t, "delete") == 0}
		if !mut.Delete {
			mut.Value = []byte(rapid.StringN(0, 8, 8).Draw(t, "value"))
			mut.TtlMs = int64(rapid.SampledFrom([]int{0, 0, 1, 20, 400}).Draw(t, "ttl"))
		}
		req.Mutations = append(req.Mutations, mut)
	}
	hold := true
	if rapid.Bool().Draw(t, "conditional") {
		key := rapid.OneOf(keyGen, rapid.Just(string(req.Mutations[0].Key))).Draw(t, "condition")
		cond := &vipkvpb.Condition{Key: []byte(key)}
		next := proto.MakeTimestamp(p.c.now.Physical()+1, p.c.now.Logical()+1) // of the command below
		cond.Version = p.m.version(key, next)
		if hold = rapid.Bool().Draw(t, "holds"); !hold {
			cond.Version++
		}
		req.Conditions = append(req.Conditions, cond)
	}
	if rapid.Bool().Draw(t, "id") {
		p.ids++
		skew := int64(rapid.IntRange(-50, 50).Draw(t, "skew"))
		req.RequestId = requestID(p.ids, p.c.now.Physical()+skew)
	}
	if !p.oneRange(req) {
		return
	}
	resp, err := p.c.commit(req)
	if !hold {
		if !isA[*rpcerr.ConditionFailedError](err) {
			t.Fatalf("condition does not hold, got %v, %v", resp, err)
		}
		return
	}
	if err != nil || resp.Duplicate || resp.Version != uint64(p.c.now) {
		t.Fatalf("commit %v: %v, %v", req, resp, err)
	}
	p.past = append(p.past, pastCommit{req, resp.Version})
	p.reads = append(p.reads, p.c.now)
	for _, mut := range req.Mutations {
		v := modelVersion{ts: resp.Version, deleted: mut.Delete, value: string(mut.Value)}
		if mut.TtlMs != 0 {
			v.expires = p.c.now.Physical() + mut.TtlMs
		}
		p.m[string(mut.Key)] = append(p.m[string(mut.Key)], v)
	}
}

func (p *plainRun) oneRange(req *vipkvpb.CommitRequest) bool {
	n := -1
	for _, key := range append(commitKeys(req.Mutations), commitKeys(req.Conditions)...) {
		at := p.c.find(mvcc.Route{Key: keys.Plain(testTenant, key)})
		if n >= 0 && n != at {
			return false
		}
		n = at
	}
	return true
}

func commitKeys[K interface{ GetKey() []byte }](list []K) (out [][]byte) {
	for _, k := range list {
		out = append(out, k.GetKey())
	}
	return out
}

func (p *plainRun) retry(t *rapid.T) {
	if len(p.past) == 0 {
		t.Skip("nothing to send again")
	}
	old := rapid.SampledFrom(p.past).Draw(t, "past")
	if old.req.RequestId == nil || !p.oneRange(old.req) {
		t.Skip("no id")
	}
	resp, err := p.c.commit(old.req)
	if isA[*rpcerr.RequestOutsideWindowError](err) && p.maybeForgotten(old.req) {
		return
	}
	if err != nil || !resp.Duplicate || resp.Version != old.version {
		t.Fatalf("sent again: %v, %v, recorded %d", resp, err, old.version)
	}
	other := &vipkvpb.CommitRequest{
		Mutations: []*vipkvpb.Mutation{{Key: old.req.Mutations[0].Key, Value: []byte("another value")}},
		RequestId: old.req.RequestId,
	}
	if _, err := p.c.commit(other); !isA[*rpcerr.RequestReusedError](err) {
		t.Fatalf("another request under the same id: %v", err)
	}
}

func (p *plainRun) get(t *rapid.T) {
	key := keyGen.Draw(t, "key")
	at := proto.Timestamp(0)
	if len(p.reads) > 0 && rapid.Bool().Draw(t, "historic") {
		at = rapid.SampledFrom(p.reads).Draw(t, "at") + proto.Timestamp(rapid.IntRange(-1, 1).Draw(t, "off"))
	}
	resp, err := p.c.get(key, uint64(at))
	if err != nil {
		t.Fatal(err)
	}
	judge := at
	if at == 0 {
		judge = p.c.now
	}
	want, ok := p.m.at(key, judge)
	same := resp.Version == want.ts && string(resp.Value) == want.value && resp.ExpiresMs == want.expires
	if resp.Found != ok || (ok && !same) {
		t.Fatalf("get %q at %d: %v, want %v %v", key, at, resp, want, ok)
	}
}

func (p *plainRun) batchGet(t *rapid.T) {
	if len(p.reads) == 0 {
		t.Skip("nothing written")
	}
	at := rapid.SampledFrom(p.reads).Draw(t, "at")
	req := &mvcc.Request{Tenant: testTenant}
	names := rapid.SliceOfN(keyGen, 1, 4).Draw(t, "keys")
	batch := &vipkvpb.BatchGetRequest{}
	var want []string
	home := p.c.find(mvcc.Route{Key: keys.Plain(testTenant, []byte(names[0]))})
	for _, name := range names {
		if p.c.find(mvcc.Route{Key: keys.Plain(testTenant, []byte(name))}) != home {
			continue
		}
		batch.Keys = append(batch.Keys, []byte(name))
		if v, ok := p.m.at(name, at); ok {
			want = append(want, fmt.Sprintf("%q=%q@%d", name, v.value, v.ts))
		}
	}
	req.Message = batch
	resp, err := p.c.eval(home, at, req)
	if err != nil || mvcc.AnswerOf[*vipkvpb.BatchGetResponse](resp).At != uint64(at) {
		t.Fatalf("%v, %v", resp, err)
	}
	if got := show(mvcc.AnswerOf[*vipkvpb.BatchGetResponse](resp).Items); !slices.Equal(got, want) {
		t.Fatalf("batch %q at %d: %v, want %v", batch.Keys, at, got, want)
	}
}

func (p *plainRun) scan(t *rapid.T) {
	req := &vipkvpb.ScanRequest{
		Reverse: rapid.Bool().Draw(t, "reverse"), Limit: uint32(rapid.IntRange(0, 4).Draw(t, "limit")),
		MaxBytes: uint32(rapid.SampledFrom([]int{0, 1, 12, 40}).Draw(t, "max")),
	}
	bounds := rapid.OneOf(keyGen, rapid.Just(""))
	req.Start, req.End = []byte(bounds.Draw(t, "start")), []byte(bounds.Draw(t, "end"))
	if len(p.reads) > 0 && rapid.Bool().Draw(t, "historic") {
		req.At = uint64(rapid.SampledFrom(p.reads).Draw(t, "at"))
	}
	var got []string
	for pages := 0; ; pages++ {
		resp, err := p.c.scan(req)
		if err != nil {
			t.Fatal(err)
		}
		if req.Limit != 0 && len(resp.Items) > int(req.Limit) {
			t.Fatalf("%d items, limit %d", len(resp.Items), req.Limit)
		}
		size := 0
		for _, i := range resp.Items {
			size += len(i.Key) + len(i.Value)
		}
		if req.MaxBytes != 0 && size > int(req.MaxBytes) && len(resp.Items) > 1 {
			t.Fatalf("%d bytes in %d items, the limit is %d", size, len(resp.Items), req.MaxBytes)
		}
		got = append(got, show(resp.Items)...)
		if req.At == 0 {
			req.At = resp.At
		}
		if req.ResumeToken = resp.ResumeToken; len(resp.ResumeToken) == 0 {
			break
		}
		if pages > 100 {
			t.Fatalf("the scan does not end: %v", req)
		}
		if rapid.IntRange(0, 5).Draw(t, "splits") == 0 {
			p.split(t)
		}
	}
	if want := p.m.scan(req, proto.Timestamp(req.At)); !slices.Equal(got, want) {
		t.Fatalf("scan %v: %v, want %v", req, got, want)
	}
}

func (p *plainRun) split(t *rapid.T) {
	p.c.split(keys.Plain(testTenant, []byte(keyGen.Draw(t, "split"))))
}

func TestPlainKeysAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &plainRun{c: newCluster(), m: plainModel{}}
		p.c.requests = testWindow
		t.Repeat(map[string]func(*rapid.T){
			"commit": p.commit, "commit2": p.commit, "retry": p.retry, "get": p.get, "scan": p.scan,
			"split": p.split, "batchGet": p.batchGet, "collect": p.collect, "rotate": p.c.rotateAndCheck,
			"wait": func(t *rapid.T) { p.c.tick(int64(rapid.SampledFrom([]int{1, 19, 300, 900}).Draw(t, "millis"))) },
		})
	})
}

func TestManyVersionsAreSteppedOver(t *testing.T) {
	c := newCluster()
	for range 50 {
		for _, key := range []string{"a", "b", "c"} {
			if _, err := c.put(put(key, key)); err != nil {
				t.Fatal(err)
			}
		}
	}
	at := c.now
	for range 50 {
		for _, key := range []string{"a", "b", "c"} {
			if _, err := c.put(put(key, "new")); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, reverse := range []bool{false, true} {
		resp, err := c.scan(&vipkvpb.ScanRequest{At: uint64(at), Reverse: reverse})
		if err != nil || len(resp.Items) != 3 {
			t.Fatalf("reverse %v: %v, %v", reverse, resp, err)
		}
		for _, i := range resp.Items {
			if !bytes.Equal(i.Key, i.Value) {
				t.Fatalf("reverse %v: %q is %q", reverse, i.Key, i.Value)
			}
		}
	}
}

func TestRequestIDs(t *testing.T) {
	c := newCluster()
	now := c.now.Physical()
	with := func(r *vipkvpb.PutRequest, id *vipkvpb.RequestId) *vipkvpb.PutRequest {
		r.RequestId = id
		return r
	}
	if _, err := c.put(with(put("k", "v"), requestID(1, now+4_000))); !isA[*rpcerr.RequestOutsideWindowError](err) {
		t.Fatalf("issued in the future: %v", err)
	}
	// The client's clock is nearly a second ahead, so the id seems to be younger than the versions that follow its own.
	ahead := requestID(2, now+900)
	first, err := c.put(with(put("k", "v"), ahead))
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		c.tick(50)
		if _, err := c.put(put("k", "w")); err != nil {
			t.Fatal(err)
		}
	}
	again, err := c.put(with(put("k", "v"), ahead))
	if err != nil || !again.Duplicate || again.Version != first.Version {
		t.Fatalf("sent again: %v, %v", again, err)
	}
	if _, err := c.put(with(put("k", "other"), ahead)); !isA[*rpcerr.RequestReusedError](err) {
		t.Fatalf("another value: %v", err)
	}
	gone := requestID(3, c.now.Physical())
	del := &vipkvpb.DeleteRequest{Key: []byte("absent"), RequestId: gone}
	d1, err := c.delete(del)
	if err != nil || d1.Duplicate {
		t.Fatalf("delete: %v, %v", d1, err)
	}
	if d2, err := c.delete(del); err != nil || !d2.Duplicate || d2.Version != d1.Version {
		t.Fatalf("delete again: %v, %v", d2, err)
	}
	c.tick(mvcc.RequestWindowMillis + 1)
	if _, err := c.delete(del); !isA[*rpcerr.RequestOutsideWindowError](err) {
		t.Fatalf("an old id: %v", err)
	}
}

func TestExpiryNeedsATimestamp(t *testing.T) {
	c := newCluster()
	r := put("k", "v")
	r.TtlMs = 5
	if _, err := c.put(r); err != nil {
		t.Fatal(err)
	}
	req := &mvcc.Request{Tenant: testTenant}
	req.Message = &vipkvpb.GetRequest{Key: []byte("k")}
	if _, err := c.eval(0, 0, req); !errors.Is(err, mvcc.ErrNeedTimestamp) {
		t.Fatalf("got %v", err)
	}
	if resp, err := c.eval(0, c.tick(3), req); err != nil || !mvcc.AnswerOf[*vipkvpb.GetResponse](resp).Found {
		t.Fatalf("before its end: %v, %v", resp, err)
	}
	if resp, err := c.eval(0, c.tick(2), req); err != nil || mvcc.AnswerOf[*vipkvpb.GetResponse](resp).Found {
		t.Fatalf("at its end: %v, %v", resp, err)
	}
}

func TestPlainRefusals(t *testing.T) {
	c := newCluster()
	if _, err := c.put(put("k", "v")); err != nil {
		t.Fatal(err)
	}
	c.split(keys.Plain(testTenant, []byte("m")))
	back := &mvcc.Request{Tenant: testTenant}
	back.Message = put("k", "v")
	if _, err := c.eval(0, c.now-1, back); !errors.Is(err, mvcc.ErrTimestampOrder) {
		t.Fatalf("a write below the newest version: %v", err)
	}
	if _, err := c.eval(1, c.tick(1), back); !isA[*rpcerr.StaleEpochError](err) {
		t.Fatalf("a key outside of the range: %v", err)
	}
	twice := &vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{Key: []byte("k")}, {Key: []byte("k"), Delete: true}}}
	if _, err := c.commit(twice); !isA[*rpcerr.InvalidArgumentError](err) {
		t.Fatalf("a key twice: %v", err)
	}
	both := put("k", "v")
	both.IfAbsent, both.IfVersion = true, 3
	if _, err := c.put(both); !isA[*rpcerr.InvalidArgumentError](err) {
		t.Fatalf("two conditions: %v", err)
	}
	for name, r := range map[string]*vipkvpb.PutRequest{
		"key":   {Key: make([]byte, mvcc.MaxKeyBytes+1)},
		"value": {Key: []byte("k"), Value: make([]byte, mvcc.MaxValueBytes+1)},
	} {
		if _, err := c.put(r); !isA[*rpcerr.TooLargeError](err) {
			t.Fatalf("%s: %v", name, err)
		}
	}
	token := &vipkvpb.ScanRequest{Start: []byte("b"), ResumeToken: append([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0, 1}, 'a')}
	if _, err := c.scan(token); !isA[*rpcerr.InvalidArgumentError](err) {
		t.Fatalf("a token from elsewhere: %v", err)
	}
}

// If the clear header of a stored version is changed on the disk, a read must fail instead of returning another kind of
// value.
func TestKindIsUnderTheSeal(t *testing.T) {
	c := newCluster()
	r := put("k", "value")
	r.RequestId = requestID(1, c.now.Physical())
	if _, err := c.put(r); err != nil {
		t.Fatal(err)
	}
	changed := txntest.NewStore()
	c.store.Each(func(key, value []byte) {
		if len(value) > 26 { // drop the request id and its flag, so that the digest looks like a part of the value
			value = append(append([]byte{value[0], 0}, value[2:10]...), value[26:]...)
		}
		changed.Set(key, value)
	})
	c.store = changed
	if resp, err := c.get("k", 0); !isA[*rpcerr.IntegrityError](err) {
		t.Fatalf("got %v, %v", resp, err)
	}
}

// countingReader counts the versions that its iterators visit, and the bytes of their values.
type countingReader struct {
	storage.Reader
	read *visits
}

type visits struct{ versions, bytes int }

func (r countingReader) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := r.Reader.NewIter(o)
	return countingIter{it, r.read}, err
}

type countingIter struct {
	storage.Iter
	read *visits
}

func (i countingIter) count(ok bool) bool {
	if ok {
		_, v := i.Item()
		i.read.versions++
		i.read.bytes += len(v)
	}
	return ok
}

func (i countingIter) SeekGE(key []byte) bool { return i.count(i.Iter.SeekGE(key)) }
func (i countingIter) Next() bool             { return i.count(i.Iter.Next()) }
func (i countingIter) NextPrefix() bool       { return i.count(i.Iter.NextPrefix()) }

func (i countingIter) SeekPrefixGE(key []byte) bool { return i.count(i.Iter.SeekPrefixGE(key)) }

// A one-byte write with an old request id must not make the node read all versions since then.
func TestOldRequestIDReadsLittle(t *testing.T) {
	c := newCluster()
	old := requestID(1, c.now.Physical())
	large := string(make([]byte, mvcc.MaxValueBytes))
	for range 40 {
		if _, err := c.put(put("k", large)); err != nil {
			t.Fatal(err)
		}
	}
	var read visits
	env := &mvcc.Env{Reader: countingReader{c.store.NewView(), &read}, Sealer: txntest.Sealer{}, Tenant: testTenant,
		Now: c.tick(1000), Draw: c.draw, RequestWindow: c.requests}
	req := &mvcc.Request{Tenant: testTenant}
	req.Message = &vipkvpb.PutRequest{Key: []byte("k"), RequestId: old}
	_, err := evaluate(env, req)
	var outside *rpcerr.RequestOutsideWindowError
	if !isAs(err, &outside) || outside.AgeMaxMs >= mvcc.RequestWindowMillis {
		t.Errorf("got %v", err)
	}
	if read.bytes > 20<<20 {
		t.Errorf("%d bytes were read", read.bytes)
	}
}

// Each Put with an old request id read all versions of a busy key since then, again and again.
func TestRetriesOnABusyKeyReadItsVersionsOnce(t *testing.T) {
	const versions = 5000
	c := newCluster()
	made := c.now.Physical()
	window := &mvcc.Window{}
	write := func(id *vipkvpb.RequestId) (read visits) {
		req := put("k", "v")
		req.RequestId = id
		env := &mvcc.Env{Reader: countingReader{c.store.NewView(), &read}, Sealer: txntest.Sealer{},
			Tenant: testTenant, Now: c.tick(1), Draw: c.draw, Window: window, RequestWindow: c.requests}
		res, err := evaluate(env, &mvcc.Request{Tenant: testTenant,
			Message: req})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.store.Apply(res.Batch); err != nil {
			t.Fatal(err)
		}
		return read
	}
	for range versions {
		write(nil)
	}
	retry := func(n int) visits { return write(requestID(uint64(n), made-int64(n))) }
	if read := retry(0); read.versions < versions || read.versions > versions+10 {
		t.Errorf("the first one read %d versions", read.versions)
	}
	for n := range 10 {
		if read := retry(n + 1); read.versions > 10 {
			t.Errorf("a later one read %d versions", read.versions)
		}
	}
}

// A scan of keys only must not read all values of a range: the page ends early, and the next one continues.
func TestScanOfKeysReadsLittle(t *testing.T) {
	c := newCluster()
	large := string(make([]byte, mvcc.MaxValueBytes))
	for i := range 80 {
		if _, err := c.put(put(fmt.Sprintf("%02d", i), large)); err != nil {
			t.Fatal(err)
		}
	}
	var read visits
	env := &mvcc.Env{Reader: countingReader{c.store.NewView(), &read}, Sealer: txntest.Sealer{}, Tenant: testTenant,
		Now: c.tick(1000), Draw: c.draw, RequestWindow: c.requests}
	r := &vipkvpb.ScanRequest{KeysOnly: true}
	req := &mvcc.Request{Tenant: testTenant, Message: r}
	if _, err := evaluate(env, req); err != nil || read.bytes > 40<<20 {
		t.Errorf("%d bytes were read, %v", read.bytes, err)
	}
	pages, keys := 0, 0
	for more := true; more; pages++ {
		resp, err := c.scan(r)
		if err != nil {
			t.Fatal(err)
		}
		keys += len(resp.Items)
		r.ResumeToken, more = resp.ResumeToken, len(resp.ResumeToken) > 0
	}
	if pages != 3 || keys != 80 {
		t.Errorf("%d keys on %d pages", keys, pages)
	}
}

// Many callers write large values to one key and wait for each other. All writes succeed, although other callers have
// meanwhile written more to the key than one request may read.
func TestWritesThatWaitForABusyKeyAreTaken(t *testing.T) {
	c := newCluster()
	made, large := c.now.Physical(), string(make([]byte, mvcc.MaxValueBytes))
	var versions []uint64
	send := func(n int, value string) (*vipkvpb.PutResponse, error) {
		c.steps = 0 // keeps the window
		req := put("k", value)
		req.RequestId = requestID(uint64(n), made)
		return c.put(req)
	}
	for n := range 40 {
		resp, err := send(n, large)
		if err != nil || resp.Duplicate {
			t.Fatalf("write %d: %v, %v", n, resp, err)
		}
		versions = append(versions, resp.Version)
	}
	for _, n := range []int{39, 0, 17} {
		if resp, err := send(n, large); err != nil || !resp.Duplicate || resp.Version != versions[n] {
			t.Errorf("write %d, sent again: %v, %v", n, resp, err)
		}
	}
	if _, err := send(17, "another value"); !isA[*rpcerr.RequestReusedError](err) {
		t.Errorf("another request with the same id: %v", err)
	}
	if resp, err := c.put(put("k", "without an id")); err != nil || resp.Duplicate {
		t.Fatal(resp, err)
	}
	c.tick(1000)
	made = c.now.Physical()
	if resp, err := send(41, "v"); err != nil || resp.Duplicate {
		t.Errorf("after a write without an id: %v, %v", resp, err)
	}
}

// Two requests with the same id and different contents must have different digests. Here, the value of the first request
// has the bytes that the digest of the second one reads as its span and its mutation.
func TestSpansCountInTheDigest(t *testing.T) {
	c := newCluster()
	id := requestID(1, c.now.Physical())
	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	const since, spanBytes = 7, 256
	rest := slices.Concat(number(since), number(1), number(1), []byte{0}, number(0))
	value := append(make([]byte, spanBytes-8), rest...)
	first := &vipkvpb.CommitRequest{RequestId: id, Mutations: []*vipkvpb.Mutation{{Key: []byte{0}, Value: value}}}
	if _, err := c.commit(first); err != nil {
		t.Fatal(err)
	}
	end := append(number(uint64(len(value))), make([]byte, spanBytes-8)...)
	second := &vipkvpb.CommitRequest{RequestId: id, Mutations: []*vipkvpb.Mutation{{Key: []byte{0}}},
		Unchanged: []*vipkvpb.Unchanged{{Start: []byte{0}, End: end, Since: since}}}
	if got, err := c.commit(second); !isA[*rpcerr.RequestReusedError](err) {
		t.Errorf("another request with the same id: %v, %v", got, err)
	}
}
